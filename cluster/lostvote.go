package cluster

import (
	"context"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/internal/async"
)

// watchLostVote makes this node a candidate when only it has the entry that takes its vote
// away. The others still need that vote, and their logs are too short to get it. Raft's rules
// have such a node campaign without counting itself, commit the entry, and step down (Ongaro's
// thesis, 4.2.2). hashicorp/raft does all of that except beginning the campaign.
func (c *Cluster) watchLostVote(ctx context.Context) {
	for blocked := false; async.Sleep(ctx, c.cfg.Timing.Patience); {
		before := blocked // the others get time to do without this node
		if blocked = c.blocksElection(c.trans.candidate.Swap(nil)); !blocked || !before {
			continue
		}
		c.log.Warn("the leader died while it took this node's vote away; running for leader to finish that")
		if err := c.trans.runNow(ctx, c.cfg.Name); err != nil && ctx.Err() == nil {
			c.log.Warn("running for leader failed", "error", err)
		}
	}
}

// blocksElection reports whether a candidate has asked for a vote that this node has lost by an
// uncommitted entry, which the candidate lacks.
func (c *Cluster) blocksElection(candidate *raft.RequestPreVoteRequest) bool {
	if candidate == nil || c.hasLeader() || c.raft.State() != raft.Follower || slices.Contains(c.voters(), c.cfg.Name) {
		return false
	}
	for index := c.raft.LastIndex(); index > max(c.raft.CommitIndex(), c.apply.position()); index-- {
		var l raft.Log
		if c.logs.GetLog(index, &l) != nil {
			return false
		}
		if l.Type == raft.LogConfiguration {
			return candidate.LastLogTerm < l.Term || candidate.LastLogTerm == l.Term && candidate.LastLogIndex < index
		}
	}
	return false
}
