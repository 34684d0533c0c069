package cluster_test

import (
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster"
)

// slowTerms is a disk on which the write of a term waits for its gate.
type slowTerms struct {
	raft.StableStore
	gates map[uint64]chan struct{}
}

func (s slowTerms) SetUint64(key []byte, term uint64) error {
	if gate := s.gates[term]; gate != nil {
		<-gate
	}
	return s.StableStore.SetUint64(key, term)
}

// A heartbeat of term 5 arrives while the node writes down term 6 for its vote. A node that went
// back to term 5 would acknowledge entries that the leader of term 6 does not have.
func TestHeartbeatNeverLowersTheTerm(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		f.Set(func(*cluster.World) {})
		disk := slowTerms{raft.NewInmemStore(), map[uint64]chan struct{}{5: make(chan struct{}), 6: make(chan struct{}), 7: make(chan struct{})}}
		r, other, _ := f.RunRaft(t, disk)
		from := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, Addr: []byte("n2")}
		var vote raft.RequestVoteResponse
		var old, current raft.AppendEntriesResponse
		send := func(call func() error) {
			go func() { _ = call() }()
			synctest.Wait()
		}
		send(func() error {
			return other.RequestVote("n1", "n1", &raft.RequestVoteRequest{RPCHeader: from, Term: 6}, &vote)
		})
		send(func() error {
			return other.AppendEntries("n1", "n1", &raft.AppendEntriesRequest{RPCHeader: from, Term: 5}, &old)
		})
		close(disk.gates[6])
		synctest.Wait()
		close(disk.gates[5])
		synctest.Wait()
		if !vote.Granted || old.Success || r.CurrentTerm() != 6 {
			t.Errorf("voted in term 6: %t; followed term 5: %t; the term is %d", vote.Granted, old.Success, r.CurrentTerm())
		}

		// A follower whose disk is busy still answers its leader.
		send(func() error {
			return other.AppendEntries("n1", "n1", &raft.AppendEntriesRequest{RPCHeader: from, Term: 7, LeaderCommitIndex: 1}, &old)
		})
		send(func() error {
			return other.AppendEntries("n1", "n1", &raft.AppendEntriesRequest{RPCHeader: from, Term: 6}, &current)
		})
		if !current.Success {
			t.Error("a heartbeat waits for the disk")
		}
		close(disk.gates[7])
		synctest.Wait()
	})
}

// A node whose Raft is busy has not seen the new leader yet. It must not depose that leader afterwards.
func TestBusyNodeDoesNotCampaignAgainstANewLeader(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		f.Set(func(*cluster.World) {})
		disk := slowTerms{raft.NewInmemStore(), map[uint64]chan struct{}{6: make(chan struct{})}}
		r, other, campaign := f.RunRaft(t, disk)
		beat := &raft.AppendEntriesRequest{ProtocolVersion: raft.ProtocolVersionMax, Addr: []byte("n2"), Term: 6}
		go func() { _ = other.AppendEntries("n1", "n1", beat, new(raft.AppendEntriesResponse)) }()
		synctest.Wait()
		go func() { _ = campaign(t.Context()) }()
		synctest.Wait()
		close(disk.gates[6])
		synctest.Wait()
		if r.CurrentTerm() != 6 {
			t.Errorf("it has gone on to term %d", r.CurrentTerm())
		}
		must(t, campaign(t.Context()))
		if synctest.Wait(); r.State() != raft.Candidate {
			t.Errorf("with nothing new it is a %s", r.State())
		}
	})
}
