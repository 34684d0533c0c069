package cluster

// A node that was told to campaign stays a candidate until its election times out, even if another node wins the term.
// hashicorp/raft names the winner as its leader meanwhile, and only a follower ever gives up on a leader. If the winner
// falls silent before that timeout, the candidate would name it for good, and refuse all other candidates for its sake.

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/internal/async"
)

// concede makes a candidate that knows a leader a follower. It repeats that leader's heartbeat, as a network may, until
// Raft obeys it or the term ends. It returns at once on any other node.
func (c *consensus) concede(ctx context.Context) {
	r := c.raft.Load()
	term := r.CurrentTerm()
	_, winner := r.LeaderWithID()
	hasLost := func() bool { return r.State() == raft.Candidate && r.CurrentTerm() == term }

	for winner != "" && hasLost() {
		if _, err := c.trans.inject(ctx, &raft.AppendEntriesRequest{RPCHeader: header(string(winner)), Term: term}); err != nil {
			return // the node is stopping or has withdrawn
		}
		async.Sleep(ctx, c.cfg.Timing.Heartbeat/4)
	}
}
