package cluster

import (
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/internal/async"
)

// raftView is what this node's Raft knows. Before Raft starts, it knows nothing.
type raftView interface {
	// leader returns "" for none, and a channel that closes when the leader may have changed.
	leader() (name string, changed <-chan struct{})
	// leaderTerm returns the term in which this node acts as the leader and has applied all
	// entries of earlier terms, or 0.
	leaderTerm() uint64
	status() raftStatus
	lastEntry() logEnd
	servers() servers
}

// raftState is the [raftView] of hashicorp/raft.
type raftState struct {
	raft  atomic.Pointer[raft.Raft]
	moved async.Signal  // fires when the leader may have changed
	ready atomic.Uint64 // see leaderTerm
	// successor is nil unless this node's disk is stuck, and it has given up leadership or missed an election.
	// Its Raft then hears nothing, and this is the leader that other nodes have named.
	successor atomic.Pointer[string]
	// withdrawn is nil unless the disk has failed; see [withdrawal].
	withdrawn atomic.Pointer[withdrawn]
	// isMirrored says that the state comes from the [mirror].
	isMirrored atomic.Bool
	// yielded is the last term in which this node has begun to transfer its leadership.
	yielded atomic.Uint64
	// isAside says that this node has given way; see [failover.watchReach].
	isAside atomic.Bool
}

// withdrawn is why a node has withdrawn from Raft, and the leader that it has found since.
type withdrawn struct {
	cause  error
	leader string
}

func (s *raftState) leader() (string, <-chan struct{}) {
	changed := s.moved.Wait()
	if now := s.withdrawn.Load(); now != nil {
		return now.leader, changed
	}
	if name := s.successor.Load(); name != nil {
		return *name, changed
	}
	var id raft.ServerID
	if r := s.raft.Load(); r != nil {
		_, id = r.LeaderWithID()
	}
	return string(id), changed
}

func (s *raftState) leaderTerm() uint64 {
	if term, now := s.ready.Load(), s.status(); now.leads() && now.term == term {
		return term
	}
	return 0
}

func (s *raftState) status() (now raftStatus) {
	if r := s.raft.Load(); r != nil {
		now = raftStatus{
			started: true, state: r.State(), commit: r.CommitIndex(), last: r.LastIndex(), term: r.CurrentTerm(),
			stalled: s.successor.Load() != nil, diskFailure: s.diskFailure(), isMirrored: s.isMirrored.Load(),
		}
		now.isAside = s.isAside.Load()
		now.isYielded = s.yielded.Load() == now.term
	}
	return now
}

func (s *raftState) servers() servers {
	if r := s.raft.Load(); r != nil {
		return r.GetConfiguration().Configuration().Servers
	}
	return nil
}

// lastEntry returns the end of the log as Raft names it in elections, which is the snapshot's if that is further.
func (s *raftState) lastEntry() logEnd {
	r := s.raft.Load()
	if r == nil {
		return logEnd{}
	}

	stats := r.Stats()
	endOf := func(part string) (e logEnd) {
		e.term, _ = strconv.ParseUint(stats["last_"+part+"_term"], 10, 64)
		e.index, _ = strconv.ParseUint(stats["last_"+part+"_index"], 10, 64)
		return e
	}
	log, snapshot := endOf("log"), endOf("snapshot")
	if log.index < snapshot.index {
		return snapshot
	}
	return log
}

// setLeaderTerm sets the term in which this node is ready to lead, and returns the former one.
func (s *raftState) setLeaderTerm(term uint64) uint64 {
	defer s.moved.Fire()
	return s.ready.Swap(term)
}

// yieldTerm notes that this node is about to ask another one to end its term.
func (s *raftState) yieldTerm() { s.yielded.Store(s.status().term) }

// setSuccessor names the leader while this node is stalled.
func (s *raftState) setSuccessor(name string) {
	if was := s.successor.Swap(&name); was == nil || *was != name {
		s.moved.Fire()
	}
}

// diskFailure returns why the node has withdrawn, or nil.
func (s *raftState) diskFailure() error {
	if now := s.withdrawn.Load(); now != nil {
		return now.cause
	}
	return nil
}

// follow names the leader that other nodes know, or "", while this node's Raft cannot learn of one.
func (s *raftState) follow(leader string) {
	if known, _ := s.leader(); known == leader {
		return
	}

	if was := s.withdrawn.Load(); was != nil {
		s.withdrawn.Store(&withdrawn{cause: was.cause, leader: leader})
		s.moved.Fire()
	} else if leader != "" && !s.status().leads() {
		s.setSuccessor(leader)
	}
}

// hasLeader reports whether this node knows a leader.
func hasLeader(r raftView) bool {
	name, _ := r.leader()
	return name != ""
}

// raftStatus is a reading of Raft's state. The term is read last.
type raftStatus struct {
	started            bool
	state              raft.RaftState
	commit, last, term uint64
	// stalled says that the node's disk is stuck, and it has given up leadership or missed an election.
	stalled bool
	// diskFailure is why the node has withdrawn from Raft, or nil.
	diskFailure error
	isMirrored  bool
	// isYielded says that the node has begun to transfer its leadership in this term.
	isYielded bool
	// isAside says that the node neither campaigns nor sends appends, because most voters cannot call it.
	isAside bool
}

func (s raftStatus) isWithdrawn() bool { return s.diskFailure != nil }

// leads reports whether Raft sees this node as the leader and its disk lets it act as one.
func (s raftStatus) leads() bool { return s.state == raft.Leader && !s.stalled && !s.isWithdrawn() }

// servers is Raft's configuration.
type servers []raft.Server

// names lists all nodes, including this one.
func (s servers) names() (list []string) {
	for _, server := range s {
		list = append(list, string(server.ID))
	}
	return list
}

// voters lists the nodes that vote.
func (s servers) voters() (list []string) {
	for _, server := range s {
		if server.Suffrage == raft.Voter {
			list = append(list, string(server.ID))
		}
	}
	return list
}

// isVoter reports whether a node votes.
func (s servers) isVoter(name string) bool {
	return slices.ContainsFunc(s, func(server raft.Server) bool { return server.Suffrage == raft.Voter && string(server.ID) == name })
}

// addr returns the address of a node, "" when it has none or has lost it to another node.
func (s servers) addr(name string) string {
	for _, server := range s {
		if addr := string(server.Address); string(server.ID) == name && !strings.HasPrefix(addr, addressMark) {
			return addr
		}
	}
	return ""
}
