package cluster

import (
	"time"

	"github.com/hashicorp/raft"
)

// RequestVote implements [raft.Transport].
func (t *raftTransport) RequestVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if !t.node.self.role().votes() {
		return errAbstains
	}
	if !t.allowsVote(req) || t.forks.yields(req.LeadershipTransfer) || t.raft.status().isAside {
		return nil // not granted
	}
	err := t.askVoter(func() error { return t.NetworkTransport.RequestVote(id, to, req, resp) })
	if err == nil && !t.believes(resp.Term) {
		return errTerm
	}
	return err
}

// RequestPreVote implements [raft.WithPreVote].
func (t *raftTransport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if !t.node.self.role().votes() {
		return errAbstains
	}
	if !t.allowsVote(req) || t.forks.yields(false) || t.raft.status().isAside {
		return nil // not granted
	}
	err := t.askVoter(func() error { return t.NetworkTransport.RequestPreVote(id, to, req, resp) })
	if err == nil && !t.believes(resp.Term) {
		return errTerm
	}
	return err
}

// allowsVote reports whether this node may send or grant a request for a vote now. It is true for any other message.
func (t *raftTransport) allowsVote(command any) bool {
	var candidate logEnd
	switch req := command.(type) {
	case *raft.RequestVoteRequest:
		candidate = logEnd{req.LastLogTerm, req.LastLogIndex}
	case *raft.RequestPreVoteRequest:
		candidate = logEnd{req.LastLogTerm, req.LastLogIndex}
	default:
		return true
	}
	return t.coldStart.allows(candidate) && t.node.self.identity().mayElect(candidate)
}

// mayElect reports whether a log is new enough for the vote of a node that has begun again with an empty one. Raft's own
// check is too weak while that node catches up: it replays old configurations, in which such nodes may be a majority.
func (id identity) mayElect(candidate logEnd) bool {
	hasAdmission := !candidate.isBehind(logEnd{id.Admission.Term, id.Admission.Index})
	return hasAdmission && id.Discarded.allows(candidate)
}

// mayElectItself reports whether this node may vote for its own log.
func (c *consensus) mayElectItself() bool {
	return c.self.role().votes() && c.self.identity().mayElect(c.lastEntry())
}

// checkVote returns an error for a vote that Raft must not store. A node that is the only voter of its configuration sends no
// request that the transport could hold back.
func (c *consensus) checkVote(candidate raft.ServerAddress) error {
	if candidate == raftAddress(c.cfg.Name) && !c.mayElectItself() {
		return errAbstains
	}
	return nil
}

// askVoter sends a request of an election, and repeats it after an early failure.
//
// The transport keeps idle streams from this node's last term or campaign, and does not notice when the voter's
// process ends. Each such stream fails one request. Raft repeats appends, but asks for a vote only once, and then
// waits for a whole election timeout. Repeating is safe: a voter has one vote in a term, however often it is asked.
func (t *raftTransport) askVoter(send func() error) error {
	began := time.Now()
	err := send()
	for range maxIdleStreams {
		isLate := time.Since(began) >= t.node.cfg.Timing.Election
		if err == nil || isLate {
			break
		}
		err = send()
	}
	return err
}
