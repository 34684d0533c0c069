package cluster

// A node that was told to campaign stays a candidate until its election times out, even if another node wins the term.
// hashicorp/raft names the winner as its leader meanwhile, and only a follower ever gives up on a leader. If the winner
// falls silent before that timeout, the candidate would name it for good, and refuse all other candidates for its sake.

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/internal/async"
)

// concede makes a candidate that names a leader a follower, by repeating that leader's heartbeat until Raft obeys it.
// It returns at once on any other node.
//
// Raft keeps the name when the candidate goes on to the next term, so the heartbeat may be of a term that its sender
// has never led. It has neither entries nor a commit index, so that costs one election at most.
func (c *consensus) concede(ctx context.Context) {
	r := c.raft.Load()
	for ctx.Err() == nil {
		_, winner := r.LeaderWithID()
		if winner == "" || r.State() != raft.Candidate {
			return
		}

		heartbeat := &raft.AppendEntriesRequest{RPCHeader: header(string(winner)), Term: r.CurrentTerm()}
		if _, err := c.trans.inject(ctx, heartbeat); err != nil {
			return // the node is stopping or has withdrawn
		}
		async.Sleep(ctx, c.cfg.Timing.Heartbeat/4)
	}
}
