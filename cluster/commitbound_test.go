package cluster_test

import (
	"io"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster"
)

// A follower has entries 1 to 3 of an old term. The new leader's append covers only the first two.
func TestFollowerCommitsOnlyProvenEntries(t *testing.T) {
	entries := []*raft.Log{{Index: 1, Term: 1}, {Index: 2, Term: 1}, {Index: 3, Term: 1}}
	store := raft.NewInmemStore()
	must(t, store.StoreLogs(entries))

	_, leader := raft.NewInmemTransportWithTimeout("leader", patience)
	_, follower := raft.NewInmemTransport("follower")
	leader.Connect("follower", follower)

	cfg := raft.DefaultConfig()
	cfg.LocalID = "follower"
	cfg.LogOutput = io.Discard
	r, err := raft.NewRaft(cfg, &raft.MockFSM{}, store, store, raft.NewInmemSnapshotStore(), follower)
	must(t, err)
	defer func() { must(t, r.Shutdown().Error()) }()

	req := &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax},
		Term:      2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: entries[1:2], LeaderCommitIndex: 9,
	}
	commitAfter := func(command any) uint64 {
		must(t, leader.AppendEntries("follower", "follower", command.(*raft.AppendEntriesRequest), new(raft.AppendEntriesResponse)))
		return r.CommitIndex()
	}

	if got := commitAfter(cluster.BoundCommit(req)); got != 2 {
		t.Errorf("the follower committed up to %d, want 2", got)
	}
	if got := commitAfter(req); got != 3 {
		t.Errorf("without the bound it committed up to %d; if the library is fixed, delete boundCommit", got)
	}
}

// The same holds behind a node's own transport.
func TestTransportBoundsTheCommitIndex(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		f.Set(func(*cluster.World) {})
		r, leader, _ := f.RunRaft(t, raft.NewInmemStore())
		from := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, Addr: []byte("n2")}
		entries := []*raft.Log{{Index: 1, Term: 1}, {Index: 2, Term: 1}, {Index: 3, Term: 1}}

		for _, req := range []*raft.AppendEntriesRequest{
			{RPCHeader: from, Term: 1, Entries: entries},
			{RPCHeader: from, Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: entries[1:2], LeaderCommitIndex: 9},
		} {
			must(t, leader.AppendEntries("n1", "n1", req, new(raft.AppendEntriesResponse)))
		}

		synctest.Wait()
		if last, committed := r.LastIndex(), r.CommitIndex(); last != 3 || committed != 2 {
			t.Errorf("the follower has %d entries and committed %d, want 3 and 2", last, committed)
		}
	})
}
