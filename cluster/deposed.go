package cluster

// A leader's goroutines of replication can outlive its term, for example while a stream is blocked. They then read the
// log that the next leader has changed, and would send its entries under the old term. A follower would store entries of
// a term that it has not reached, and take its log for damaged at the next start. So each message is checked once it is
// complete: if the term is still the same, no other leader has changed the log.

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"
)

var errDeposed = errors.New("this node's term as the leader has ended")

// checkTerm returns an error if the node has left the term of a message that it is about to send.
func (t *raftTransport) checkTerm(term uint64) error {
	if term < t.raft.status().term {
		return errDeposed
	}
	return nil
}

// InstallSnapshot implements [raft.Transport].
func (t *raftTransport) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if err := t.checkTerm(req.Term); err != nil {
		return err
	}
	return t.NetworkTransport.InstallSnapshot(id, to, req, resp, data)
}

// termPipeline is a pipeline that sends nothing after its term.
type termPipeline struct {
	raft.AppendPipeline
	trans *raftTransport
}

// AppendEntries implements [raft.AppendPipeline].
func (p termPipeline) AppendEntries(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if err := p.trans.checkTerm(req.Term); err != nil {
		return nil, err
	}
	return p.AppendPipeline.AppendEntries(req, resp)
}
