package cluster

import (
	"bytes"
	"context"
	"errors"
	"io"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/fsm"
)

// MajorityDigest returns the digest that counts as correct.
var MajorityDigest = majorityDigest

// Leads reports whether the node's Raft leads, and its term.
func (c *Cluster) Leads() (term uint64, leads bool) {
	s := c.consensus.status()
	return s.term, s.leads()
}

// AppendEmpty gives the leader's Raft entries without commands, and does not wait for their commit.
func (c *Cluster) AppendEmpty(count int) {
	for range count {
		c.consensus.raft.Load().Apply((&fsm.Entry{}).Encode(), 0)
	}
}

// CommittedEntries returns the entries that Raft can read, up to the last one that the node has applied.
func (c *Cluster) CommittedEntries() (entries []*raft.Log) {
	for index := range c.ownPosition() {
		if l := new(raft.Log); c.consensus.files.logs.GetLog(index+1, l) == nil {
			entries = append(entries, l)
		}
	}
	return entries
}

// FirstStoredIndex returns where the log begins on the disk, including hidden entries.
func (c *Cluster) FirstStoredIndex() (uint64, error) { return c.consensus.files.Log.FirstIndex() }

// CommitIndex returns how far the node's Raft knows its log to be committed.
func (c *Cluster) CommitIndex() uint64 { return c.consensus.status().commit }

// ReceiveAppend gives the node a leader's append, and reports whether it is accepted.
func (c *Cluster) ReceiveAppend(ctx context.Context, leader string, req raft.AppendEntriesRequest) bool {
	req.RPCHeader = header(leader)
	response, is := c.receive(ctx, raft.RPC{Command: &req}).(*raft.AppendEntriesResponse)
	return is && response.Success
}

// ReceiveSnapshot gives the node a leader's snapshot of a state, and reports whether it is accepted.
func (c *Cluster) ReceiveSnapshot(ctx context.Context, leader string, term uint64, s *fsm.State) bool {
	var b bytes.Buffer
	if writePositioned(&b, s) != nil {
		return false
	}

	req := &raft.InstallSnapshotRequest{
		RPCHeader: header(leader), SnapshotVersion: raft.SnapshotVersionMax, Term: term, LastLogIndex: s.Index(), LastLogTerm: s.Term(),
		Configuration: raft.EncodeConfiguration(raft.Configuration{Servers: c.consensus.servers()}), ConfigurationIndex: 1, Size: int64(b.Len()),
	}
	response, is := c.receive(ctx, raft.RPC{Command: req, Reader: io.Reader(&b)}).(*raft.InstallSnapshotResponse)
	return is && response.Success
}

func (c *Cluster) receive(ctx context.Context, rpc raft.RPC) any {
	responses := make(chan raft.RPCResponse, 1)
	rpc.RespChan = responses
	c.consensus.trans.receive(rpc)

	select {
	case r := <-responses:
		return r.Response
	case <-ctx.Done():
		return nil
	}
}

// ErrDeposed refuses a message of an earlier term.
var ErrDeposed = errDeposed

// SendUnderTerm sends each kind of a leader's message to a node, as Raft does, and returns the errors.
func (c *Cluster) SendUnderTerm(term uint64, to string) map[string]error {
	trans, id, address := c.consensus.trans, raft.ServerID(to), raftAddress(to)
	req := &raft.AppendEntriesRequest{RPCHeader: header(c.cfg.Name), Term: term, LeaderCommitIndex: 1}
	snapshot := &raft.InstallSnapshotRequest{RPCHeader: header(c.cfg.Name), Term: term}

	pipeline, err := trans.AppendEntriesPipeline(id, address)
	if err == nil {
		defer pipeline.Close()
		_, err = pipeline.AppendEntries(req, new(raft.AppendEntriesResponse))
	}
	return map[string]error{
		"pipeline": err,
		"append":   trans.AppendEntries(id, address, req, new(raft.AppendEntriesResponse)),
		"snapshot": trans.InstallSnapshot(id, address, snapshot, new(raft.InstallSnapshotResponse), new(bytes.Buffer)),
	}
}

// CopySnapshot gives a stopped node the newest snapshot of another, as if it had crashed while it installed that.
func CopySnapshot(to, from Config) error {
	source, err := NewDirStorage(from.DataDir, from.LogStore, from.Logger).Open()
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := NewDirStorage(to.DataDir, to.LogStore, to.Logger).Open()
	if err != nil {
		return err
	}
	defer target.Close()

	list, err := source.Snapshots.List()
	if err != nil {
		return err
	}
	meta, content, err := source.Snapshots.Open(list[0].ID)
	if err != nil {
		return err
	}
	defer content.Close()

	_, trans := raft.NewInmemTransport("")
	sink, err := target.Snapshots.Create(meta.Version, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, trans)
	if err != nil {
		return err
	}
	_, err = io.Copy(sink, content)
	return errors.Join(err, sink.Close(), target.Stable.SetUint64(keyCurrentTerm, meta.Term))
}
