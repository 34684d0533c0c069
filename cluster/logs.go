package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// logStore wraps the real log store. It
//
//   - refuses entries that were damaged on their way;
//   - hides the entries that may conflict with a snapshot; see [logFloor];
//   - measures how long appends take;
//   - keeps the newest entries in memory for replication. The cache is limited
//     in bytes. raft.LogCache counts entries, whose size varies a thousandfold
//     with group commit;
//   - has Raft restarted when an append fails after the entries that it replaces
//     were deleted. Raft would otherwise continue as if they were still there,
//     acknowledge what follows them, and leave a hole in the log;
//   - remembers across a restart how far the log is committed, which Raft does
//     not. Without it, a node that starts would know of no committed entry until
//     it hears a leader.
//
// For the last point, the Extensions of the last entry in each append say how far
// the entries before it are known to be committed. Leaders replicate this with
// the entry, and a follower adds what it knows itself.
type logStore struct {
	raft.LogStore
	snaps    raft.SnapshotStore
	observer logObserver
	watch    stopwatch
	// arrived is the newest index that was given to the store. coming wakes those
	// who wait for it.
	arrived atomic.Uint64
	coming  async.Signal
	// committed is the newest entry of this log that is known to be committed.
	committed atomic.Uint64
	// failing says that the last append failed because of the disk or its sender;
	// see fromOutside.
	failing atomic.Bool

	// hidesNothing plants the bug that the floor prevents, for tests.
	hidesNothing bool

	mu    sync.RWMutex
	floor logFloor
	cut   bool // entries were deleted, and their replacements are not there yet
	ring  [maxCachedLogs]*raft.Log
	bytes int
	low   uint64 // the oldest index that may be in the ring
	high  uint64
}

// logObserver is told what happens to the log.
type logObserver interface {
	appended(took time.Duration)
	// diskFailed says that the disk is read-only or broken.
	diskFailed(err error)
	// lostPlace says that Raft has to be restarted: it and the store disagree about the log.
	lostPlace(err error)
	// replaces names the entries that Raft deletes to replace them. isInSnapshot says that a snapshot
	// covers the first. An error prevents the deletion.
	replaces(from, to uint64, isInSnapshot bool) error
}

func newLogStore(store raft.LogStore, snaps raft.SnapshotStore, o logObserver) *logStore {
	return &logStore{LogStore: store, snaps: snaps, observer: o}
}

// newestSnapshot returns the last entry of the newest snapshot, or zero if there is none.
func (s *logStore) newestSnapshot() (logEnd, error) {
	list, err := s.snaps.List()
	if err != nil || len(list) == 0 {
		return logEnd{}, err
	}
	return logEnd{term: list[0].Term, index: list[0].Index}, nil // newest first
}

// covered returns the index up to which the newest snapshot replaces the log.
func (s *logStore) covered() (uint64, error) {
	newest, err := s.newestSnapshot()
	return newest.index, err
}

// StoreLog implements [raft.LogStore].
func (s *logStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements [raft.LogStore].
func (s *logStore) StoreLogs(logs []*raft.Log) error {
	logs = s.stamp(logs)
	err := s.store(logs)
	s.failing.Store(fromOutside(err))
	s.mu.Lock()
	lost := err != nil && (s.cut || errors.Is(err, errHole))
	if err == nil {
		s.cut = false
		for _, l := range logs {
			s.keep(l)
		}
	}
	s.mu.Unlock()
	if lost {
		s.observer.lostPlace(err)
	} else if isDiskFailure(err) {
		s.observer.diskFailed(err)
	}
	return err
}

// store checks entries and appends them to the real store.
func (s *logStore) store(logs []*raft.Log) error {
	for _, l := range logs {
		if l.Type == raft.LogCommand {
			if err := fsm.CheckEntry(l.Data); err != nil {
				return err
			}
		}
	}
	last, err := s.LastIndex()
	if err != nil {
		return err
	}
	if err := s.follows(logs[0].Index, last); err != nil {
		return err
	}
	if err := s.dropHidden(last); err != nil {
		return err
	}
	s.arrived.Store(logs[len(logs)-1].Index)
	s.coming.Fire()
	start := time.Now()
	s.watch.begin(start)
	err = s.LogStore.StoreLogs(logs)
	s.watch.end()
	s.observer.appended(time.Since(start))
	return err
}

// fromOutside reports whether an append failed because of the disk or the sender,
// and not because entries are missing in this log.
func fromOutside(err error) bool {
	var disk syscall.Errno
	var corrupt *fsm.CorruptError
	return errors.As(err, &disk) || errors.As(err, &corrupt)
}

// errHole is the error for an entry that would leave a hole in the log.
var errHole = errors.New("gap in the log")

// follows returns an error when an entry would leave a hole in the log. A gap
// that a snapshot covers is no hole; Raft leaves one when it installs a snapshot.
func (s *logStore) follows(index, last uint64) error {
	if index <= last+1 {
		return nil
	}
	covered, err := s.covered()
	if err == nil && index > covered+1 {
		err = fmt.Errorf("%w: entry %d would follow %d, and the latest snapshot ends at %d", errHole, index, last, covered)
	}
	return err
}

// keep adds an entry to the cache and drops the oldest ones beyond the limits.
func (s *logStore) keep(l *raft.Log) {
	if l.Index != s.high+1 {
		s.reset()
		s.low = l.Index
	}
	slot := &s.ring[l.Index%maxCachedLogs]
	if *slot != nil {
		s.bytes -= len((*slot).Data)
		s.low = (*slot).Index + 1
	}
	// Keep a copy: on the leader the entry is part of Raft's future, which would
	// keep all results of its commands in memory.
	kept := *l
	*slot, s.high = &kept, l.Index
	s.bytes += len(l.Data)
	for s.bytes > maxCachedLogBytes && s.low < s.high {
		old := &s.ring[s.low%maxCachedLogs]
		if *old != nil {
			s.bytes -= len((*old).Data)
			*old = nil
		}
		s.low++
	}
}

// reset empties the cache.
func (s *logStore) reset() {
	clear(s.ring[:])
	s.bytes, s.low, s.high = 0, 0, 0
}

// GetLog implements [raft.LogStore]. It returns no entry up to the floor, and no damaged one that a
// snapshot covers: no node needs it, and a follower that lacks it gets the snapshot.
func (s *logStore) GetLog(index uint64, out *raft.Log) error {
	s.mu.RLock()
	l, floor := s.ring[index%maxCachedLogs], s.floor.index
	s.mu.RUnlock()
	if index <= floor {
		return raft.ErrLogNotFound
	}
	if l != nil && l.Index == index {
		*out = *l
		return nil
	}
	err := s.LogStore.GetLog(index, out)
	if err == nil && out.Type == raft.LogCommand && fsm.CheckEntry(out.Data) != nil {
		if covered, listErr := s.covered(); listErr == nil && index <= covered {
			return raft.ErrLogNotFound
		}
	}
	return err
}

// DeleteRange implements [raft.LogStore]. Raft deletes old entries while it
// appends new ones, and deletes new entries between appends.
func (s *logStore) DeleteRange(from, to uint64) error {
	last, err := s.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	if to >= last {
		if err := s.announceCut(from, to); err != nil {
			return err
		}
	}
	s.mu.Lock()
	s.reset()
	s.mu.Unlock()
	if err := s.LogStore.DeleteRange(from, to); err != nil {
		if isDiskFailure(err) {
			s.observer.diskFailed(err)
		}
		return err
	}
	if to < last {
		return nil // old entries, which a snapshot covers
	}
	s.mu.Lock()
	s.cut = true
	s.mu.Unlock()
	if from <= s.committed.Load() {
		s.committed.Store(from - 1) // the replacements may be uncommitted
	}
	return nil
}

// announceCut tells the observer of a deletion that reaches the end of the log, unless it only shortens the log after a snapshot.
func (s *logStore) announceCut(from, to uint64) error {
	first, err := s.FirstIndex()
	if err != nil {
		return err
	}
	covered, err := s.covered()
	if err != nil || (from <= first && to <= covered) {
		return err
	}
	return s.observer.replaces(from, to, from <= covered)
}

// commit records that the log is committed up to an index.
func (s *logStore) commit(index uint64) {
	for known := s.committed.Load(); index > known; known = s.committed.Load() {
		if s.committed.CompareAndSwap(known, index) {
			return
		}
	}
}

// stamp returns entries whose last one says how far the log is known to be
// committed. It copies them, because other goroutines read Raft's entries.
func (s *logStore) stamp(logs []*raft.Log) []*raft.Log {
	for _, l := range logs {
		s.commit(committedBefore(l)) // as the leader knew
	}
	last := *logs[len(logs)-1]
	last.Extensions = binary.BigEndian.AppendUint64(nil, min(s.committed.Load(), last.Index-1))
	logs = slices.Clone(logs)
	logs[len(logs)-1] = &last
	return logs
}

// committedBefore returns how far the log was known to be committed when an entry
// was appended, 0 when the entry does not say.
func committedBefore(l *raft.Log) uint64 {
	if len(l.Extensions) != 8 {
		return 0
	}
	index := binary.BigEndian.Uint64(l.Extensions)
	if index >= l.Index {
		return 0 // another program wrote this extension
	}
	return index
}

// recall returns how far the log was known to be committed when it was last
// written. It returns 0 for a log that cannot be read, which Raft will report.
func (s *logStore) recall() uint64 {
	var l raft.Log
	if last, err := s.LastIndex(); err == nil && last > 0 && s.GetLog(last, &l) == nil {
		s.commit(committedBefore(&l))
	}
	return s.committed.Load()
}

// stopwatch measures an operation while it is still running.
type stopwatch struct {
	since atomic.Int64 // unix ns, 0 when nothing runs
}

func (w *stopwatch) begin(now time.Time) { w.since.Store(now.UnixNano()) }
func (w *stopwatch) end()                { w.since.Store(0) }

// running returns how long the operation has been running, 0 when none is.
func (w *stopwatch) running() time.Duration {
	since := w.since.Load()
	if since == 0 {
		return 0
	}
	return time.Since(time.Unix(0, since))
}
