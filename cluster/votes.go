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
	if !t.allowsVote(req) || t.forks.yields() {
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
	if !t.allowsVote(req) || t.forks.yields() {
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
	return t.coldStart.allows(candidate) && t.node.self.identity().Discarded.allows(candidate)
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
