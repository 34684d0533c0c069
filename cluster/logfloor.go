package cluster

// hashicorp/raft keeps its log when it installs a leader's snapshot, although the log may end in entries that were never
// committed. If the node led later, Raft would send them as committed ones. So each log has a floor: the entries up to it
// are hidden, and the snapshot stands for them. The floor is derived whenever a snapshot is restored, as at each start,
// so no crash can lose it. See ADR 141.

import (
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// errOlderSnapshot refuses a snapshot from below the floor.
var errOlderSnapshot = errors.New("the snapshot is older than this node's own")

// logFloor says which entries a snapshot has replaced. The zero value hides none.
type logFloor struct {
	// index is that of the newest hidden entry. It is at most the snapshot's.
	index    uint64
	snapshot logEnd
}

// currentFloor returns the floor of the log.
func (s *logStore) currentFloor() logFloor {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.floor
}

// raiseFloor hides the entries up to a snapshot, except those that this node has itself applied to reach its state.
// applied are the spans of that state. Followers that are a little behind need those entries.
func (s *logStore) raiseFloor(snapshot logEnd, applied []termSpan) {
	if s.hidesNothing {
		return
	}

	index := snapshot.index
	if len(applied) > 0 && s.has(snapshot.index, snapshot.term) {
		index = min(index, applied[0].First-1)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if index > s.floor.index {
		s.floor = logFloor{index, snapshot}
	}
}

// has reports whether the log holds an entry of a term at an index.
func (s *logStore) has(index, term uint64) bool {
	var l raft.Log
	return s.GetLog(index, &l) == nil && l.Term == term
}

// dropHidden empties the log if its last entry is hidden. So the entries that follow a snapshot never follow
// conflicting ones on the disk, where an older snapshot or an older release would read them.
func (s *logStore) dropHidden(last uint64) error {
	if last == 0 || last > s.currentFloor().index {
		return nil
	}

	first, err := s.FirstIndex()
	if err != nil {
		return err
	}
	return s.LogStore.DeleteRange(first, last)
}

// followSnapshot returns an append as Raft has to see it, if its previous entry is in a snapshot and not in the log.
// hashicorp/raft looks only in the log, so it would refuse the append and get the snapshot again, for ever (its
// issue 697). It still replaces the entries that conflict with the appended ones.
func (s *logStore) followSnapshot(command any, applied uint64) any {
	req, isAppend := command.(*raft.AppendEntriesRequest)
	if !isAppend || isHeartbeat(req) || req.PrevLogEntry > applied { // a snapshot is stored before it is applied
		return command
	}

	if floor := s.currentFloor(); floor.index > 0 && req.PrevLogEntry <= floor.index {
		return skipSnapshot(req, floor.snapshot)
	}
	if req.PrevLogEntry == 0 || s.has(req.PrevLogEntry, req.PrevLogTerm) {
		return command
	}

	newest, err := s.newestSnapshot()
	if err != nil || newest.index != req.PrevLogEntry {
		return command
	}
	return skipSnapshot(req, newest)
}

// skipSnapshot removes from an append the entries that a snapshot holds, and its previous entry, which must be one of
// them. They are committed, so every later leader has the same. An append that contradicts the snapshot is of
// another history; it stays as it is, and Raft refuses it.
func skipSnapshot(req *raft.AppendEntriesRequest, snapshot logEnd) *raft.AppendEntriesRequest {
	held := min(snapshot.index-req.PrevLogEntry, uint64(len(req.Entries)))
	lastHeld := logEnd{term: req.PrevLogTerm, index: req.PrevLogEntry}
	if held > 0 {
		lastHeld = logEnd{term: req.Entries[held-1].Term, index: req.Entries[held-1].Index}
	}
	if !mayPrecede(lastHeld, snapshot) {
		return req
	}

	rest := *req
	rest.PrevLogEntry, rest.PrevLogTerm = 0, 0
	rest.Entries = slices.Clip(req.Entries[held:])
	return &rest
}

// mayPrecede reports whether an entry can be among those that a snapshot holds.
func mayPrecede(entry, snapshot logEnd) bool {
	return entry == snapshot || (entry.index < snapshot.index && entry.term <= snapshot.term)
}

// holdsSnapshot reports whether a leader's snapshot ends below the floor, so that the node has all of it already.
func (s *logStore) holdsSnapshot(req *raft.InstallSnapshotRequest) bool {
	floor := s.currentFloor()
	return req.LastLogIndex < floor.index && mayPrecede(logEnd{term: req.LastLogTerm, index: req.LastLogIndex}, floor.snapshot)
}

// dropConflictingTail deletes the entries after a snapshot if they belong to the log that the snapshot has replaced. A
// running Raft replaces them at its next append; one that starts would read their configuration, and a recovery would
// apply them. It takes two entries to prove that, because one may have a damaged term, which is an error.
// A conflict at the snapshot's own index proves nothing, because release 0.8.0 has appended valid entries after one.
func dropConflictingTail(log raft.LogStore, snapshot logEnd) error {
	lastIndex, err := log.LastIndex()
	if err != nil {
		return err
	}
	at, next, last := termAt(log, snapshot.index), termAt(log, snapshot.index+1), termAt(log, lastIndex)
	if next == 0 || at == snapshot.term { // the caller finds any damage
		return nil
	}

	endsInOlderTerm := lastIndex > snapshot.index+1 && last < snapshot.term
	switch {
	case next < snapshot.term && (at > 0 || endsInOlderTerm):
		return log.DeleteRange(snapshot.index+1, lastIndex)
	case next < snapshot.term, next == at:
		return fmt.Errorf("entry %d of term %d cannot follow the snapshot of term %d", snapshot.index+1, next, snapshot.term)
	}
	return nil
}

// termAt returns the term of an entry, or 0 if the entry cannot be read.
func termAt(log raft.LogStore, index uint64) uint64 {
	var l raft.Log
	if readEntry(log, index, &l) != nil {
		return 0
	}
	return l.Term
}
