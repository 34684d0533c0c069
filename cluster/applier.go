package cluster

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/fsm"
)

// applied is the result of one entry, as Raft's future returns it.
type applied struct {
	index, term uint64
	outcome     fsm.Outcome
	err         error
}

// settler is given each outcome before the replica's position moves past it.
type settler interface {
	settle(o *fsm.Outcome, data []byte)
}

// applyObserver is told, under the applier's lock, that applying has stopped, or that a command
// has replaced the state by a snapshot.
type applyObserver interface {
	halted(why stopReason)
	restored(index uint64)
	// installing is called without the lock, before a Raft snapshot replaces the state. An error prevents that.
	installing(s *fsm.State) error
}

// applier applies committed entries to the replica and wakes those who wait for
// them. Raft uses it as its FSM through raftFSM.
type applier struct {
	*replica
	trail    Trail
	settler  settler
	observer applyObserver
	// isCopy says that the state was copied by the [mirror], and is ahead of the log.
	isCopy atomic.Bool

	mu        sync.Mutex // apply, restore and heal exclude each other
	held      []fsm.LogEntry
	heldBytes int
	heldFrom  uint64 // a healing state must have at least this index
	heldPos   uint64
}

// apply applies entries in order and returns one result for each.
func (a *applier) apply(logs []*raft.Log) []any {
	defer a.watch.end()
	a.mu.Lock()
	defer a.mu.Unlock()
	entries := make([]fsm.LogEntry, 0, len(logs))
	for _, l := range logs {
		if l.Type == raft.LogCommand {
			entries = append(entries, fsm.LogEntry{Index: l.Index, Term: l.Term, Data: l.Data})
		}
	}
	before := a.machine.State()
	outcomes, err := a.applyEntries(entries)
	results := make([]any, len(logs))
	k := 0
	for i, l := range logs {
		r := &applied{index: l.Index, term: l.Term}
		if l.Type == raft.LogCommand {
			if k < len(outcomes) {
				r.outcome = outcomes[k]
				a.recent.add(r)
			} else {
				r.err = err
			}
			k++
		}
		results[i] = r
	}
	if last := logs[len(logs)-1].Index; err == nil {
		a.extendSpans(before, logs, results)
		a.advance(last)
		if last >= a.machine.State().Index() {
			a.isCopy.Store(false)
		}
	} else {
		a.heldPos = max(a.heldPos, last)
	}
	return results
}

// extendSpans records the entries that were applied to a state.
func (a *applier) extendSpans(before *fsm.State, logs []*raft.Log, results []any) {
	now := nanoseconds(before.Time())
	for k, result := range results {
		r := result.(*applied)
		if r.index <= before.Index() {
			continue
		}

		now = max(now, nanoseconds(r.outcome.Time))
		until := now
		if r.outcome.Duplicate { // the state ignores its time, but a node that has not applied it cannot know that
			until = max(now, timeOf(logs[k]))
		}
		a.spans.add(termSpan{Term: r.term, First: r.index, Last: r.index, From: now, Until: until})
	}
}

// replay applies the entries of a log from this node's position up to an index.
// It may run at the same time as Raft, which delivers the same entries again: the
// machine skips entries that it has.
func (a *applier) replay(log raft.LogStore, to uint64) error {
	for next := a.position() + 1; next <= to; {
		batch := make([]*raft.Log, 0, maxAppendEntries)
		for ; next <= to && len(batch) < maxAppendEntries; next++ {
			l := &raft.Log{}
			if err := log.GetLog(next, l); err != nil {
				return fmt.Errorf("reading entry %d: %w", next, err)
			}
			batch = append(batch, l)
		}
		a.apply(batch)
		if why := a.stop.Load(); why != nil {
			return why.err
		}
	}
	return nil
}

// applyEntries applies entries, or holds them back while the node is stopped.
func (a *applier) applyEntries(entries []fsm.LogEntry) ([]fsm.Outcome, error) {
	if why := a.stop.Load(); why != nil {
		a.hold(entries)
		return nil, why.err
	}
	outcomes := make([]fsm.Outcome, 0, len(entries))
	for len(entries) > 0 {
		// In portions, so that watchDisk sees progress in a long backlog, and
		// waiters need not wait for all of it.
		n := portion(entries)
		a.watch.begin(time.Now())
		some, err := a.machine.Apply(entries[:n])
		a.publish(entries, some)
		outcomes = append(outcomes, some...)
		if err != nil {
			a.halt(stopReason{err: err, heals: healable(err)})
			a.heldFrom = entries[len(some)].Index
			a.hold(entries[len(some)+1:])
			return outcomes, err
		}
		entries = entries[n:]
	}
	return outcomes, nil
}

// portion returns the number of entries to apply at once: about 256 KiB of them.
func portion(entries []fsm.LogEntry) int {
	size := 0
	for i, e := range entries {
		if size += len(e.Data); size >= 256<<10 {
			return i + 1
		}
	}
	return len(entries)
}

// publish passes outcomes to the waiting writers and the watchers.
func (a *applier) publish(entries []fsm.LogEntry, outcomes []fsm.Outcome) {
	sets := make([]fsm.ChangeSet, 0, len(outcomes))
	for i := range outcomes {
		o := &outcomes[i]
		if !o.Skipped {
			a.trail.Applied(o.Index, o.Audit)
		}
		if len(o.Changes) > 0 || o.Reset {
			sets = append(sets, fsm.ChangeSet{Index: o.Index, Time: o.Time, Changes: o.Changes, Reset: o.Reset})
		}
		if o.Reset {
			a.observer.restored(o.Index)
		}
		a.clock.applied(o.Time)
		a.settler.settle(o, entries[i].Data)
	}
	a.changes.add(sets)
}

// healable reports whether another node's state can replace the effect of a
// failed entry. It can when the entry is damaged, but not when this version is
// too old for it.
func healable(err error) bool {
	var corrupt *fsm.CorruptError
	return errors.As(err, &corrupt)
}

// halt stops applying and records the reason.
func (a *applier) halt(why stopReason) {
	if a.stop.CompareAndSwap(nil, &why) {
		a.heldFrom, a.held, a.heldBytes = a.machine.State().Index(), nil, 0
		a.heldPos = a.pos.Load()
		a.spans.set(nil)
		a.moved.Fire()
		a.observer.halted(why)
	}
}

// diverged stops applying because the state differs from that of the majority.
func (a *applier) diverged(majority []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.halt(stopReason{err: errDiverged, heals: true, majority: majority})
}

// suspend stops applying because of a fork, which no other node's state repairs.
func (a *applier) suspend() {
	a.mu.Lock()
	defer a.mu.Unlock()

	spans := a.spans.get() // they still describe the state
	a.halt(stopReason{err: errForked})
	a.spans.set(spans)
}

// resume undoes suspend. It reports false if entries have arrived meanwhile, which only a restart applies.
func (a *applier) resume() bool {
	a.mu.Lock()
	defer a.mu.Unlock()

	if why := a.stop.Load(); why == nil || !errors.Is(why.err, errForked) {
		return true
	}
	if a.heldPos > a.position() {
		return false
	}
	a.stop.Store(nil)
	a.moved.Fire()
	return true
}

// hold keeps entries until the node has healed. Beyond its limit it drops them,
// and the healing state has to be newer.
func (a *applier) hold(entries []fsm.LogEntry) {
	for _, e := range entries {
		if e.Index <= a.heldPos {
			continue // Raft delivers entries again that were replayed at the start
		}
		if a.heldBytes += len(e.Data); a.heldBytes > maxHeldTail {
			a.held, a.heldBytes, a.heldFrom = nil, 0, e.Index
			continue
		}
		a.held = append(a.held, e)
	}
}

// heal replaces the state by that of a peer and then applies the held entries. It
// reports false when the peer's state is too old.
func (a *applier) heal(s *fsm.State) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.stop.Load() == nil || s.Index() < a.heldFrom {
		return false
	}
	held, to := a.held, max(a.heldPos, s.Index())
	a.held, a.heldBytes = nil, 0
	a.install(s)
	a.stop.Store(nil)
	entries := held[:0:0]
	for _, e := range held {
		if e.Index > s.Index() {
			entries = append(entries, e)
		}
	}
	if _, err := a.applyEntries(entries); err != nil {
		return false
	}
	a.advance(to)
	return true
}

// catchUpWith installs a leader's state, unless this node's is as new. applied is what that leader had applied before the copy.
func (a *applier) catchUpWith(s *fsm.State, applied notice) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.stop.Load() != nil { // that is for the healer
		return
	}

	if s.Index() > a.machine.State().Index() {
		a.isCopy.Store(true)
		a.replace(s)
		a.advanceCopy(s.Index())
	}
	if s.Term() >= applied.term { // the position also counts Raft's own entries
		a.advanceCopy(applied.index)
	}
}

// install replaces the state and moves the position to its index.
func (a *applier) install(s *fsm.State) {
	a.replace(s)
	a.advance(s.Index())
}

func (a *applier) replace(s *fsm.State) {
	a.machine.Replace(s)
	a.spans.endAt(lastApplied(s))
	a.changes.reset(s)
	a.clock.applied(s.Time())
	a.trail.Jumped(s.Index())
}

// restore installs a snapshot from Raft, at the position that Raft gave it.
func (a *applier) restore(r io.Reader, index, term uint64) error {
	s, err := fsm.ReadSnapshot(r)
	if err != nil {
		return err
	}
	if err := a.observer.installing(s); err != nil {
		return err
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	if a.isCopy.Load() && a.stop.Load() == nil && a.machine.State().Index() > max(index, s.Index()) {
		a.advance(index)
		return nil // what has been read from the copy must not be rolled back
	}

	a.isCopy.Store(false)
	a.held, a.heldBytes = nil, 0
	// After healing or a replay, the state may be newer than the snapshot's position. It
	// must not move back, or the entries in between would be applied twice.
	if s.Index() < index {
		s = s.At(index, term)
	}
	a.install(s)
	a.stop.Store(nil)
	return nil
}

// notServing returns the error of a node whose state must not be read.
func notServing(err error) error {
	return fsm.Errorf(fsm.Unavailable, "", "", "the node has stopped applying the log: %v", err).
		WithHint("use another node; see this node's /readyz and log for details")
}

// raftFSM makes an applier Raft's FSM. What Raft applies is committed, which
// the log remembers.
type raftFSM struct {
	*applier
	logs *logStore // nil where the log is only read
	// beforeSnapshot is called before a snapshot is written, after which the log is shortened. It may be nil.
	beforeSnapshot func()
}

var _ raft.BatchingFSM = raftFSM{}

// Apply implements [raft.FSM].
func (f raftFSM) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements [raft.BatchingFSM].
func (f raftFSM) ApplyBatch(logs []*raft.Log) []any {
	if f.logs != nil {
		f.logs.commit(logs[len(logs)-1].Index)
	}
	return f.apply(logs)
}

// Restore implements [raft.FSM].
func (f raftFSM) Restore(r io.ReadCloser) error {
	defer closeQuietly(r)
	index, term, err := readPosition(r)
	if err != nil {
		return err
	}
	if f.logs == nil {
		return f.restore(r, index, term)
	}

	if index < f.logs.currentFloor().index {
		return f.restartWith(r)
	}
	if err := f.restore(r, index, term); err != nil {
		return err
	}
	f.logs.raiseFloor(logEnd{term: term, index: index}, f.spans.get())
	return nil
}

// restartWith refuses a snapshot from below the floor, after which Raft would read hidden entries. It is of another
// history, or it has raced with a newer one. The node restarts, and then takes the snapshot with the newer term.
func (f raftFSM) restartWith(snapshot io.Reader) error {
	s, err := fsm.ReadSnapshot(snapshot)
	if err != nil {
		return err
	}
	if err := f.observer.installing(s); err != nil {
		return err
	}

	f.logs.observer.lostPlace(errOlderSnapshot)
	return errOlderSnapshot
}

// Snapshot implements [raft.FSM]. It fails while the node has stopped applying,
// because Raft would then delete entries that are still needed.
func (f raftFSM) Snapshot() (raft.FSMSnapshot, error) {
	if why := f.stop.Load(); why != nil {
		return nil, why.err
	}
	s := f.machine.State()
	if f.isCopy.Load() {
		return nil, errAheadOfLog
	}
	return raftSnapshot{s, f.trail, f.beforeSnapshot}, nil
}

// raftSnapshot writes an immutable state while later entries are applied.
type raftSnapshot struct {
	state  *fsm.State
	trail  Trail
	before func()
}

// Persist implements [raft.FSMSnapshot].
func (s raftSnapshot) Persist(sink raft.SnapshotSink) error {
	s.trail.Sync()
	if s.before != nil {
		s.before()
	}
	err := writePositioned(sink, s.state)
	if err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// Release implements [raft.FSMSnapshot].
func (raftSnapshot) Release() {}

// writePositioned writes a state with its position, as Raft snapshots store it.
func writePositioned(w io.Writer, s *fsm.State) error {
	if _, err := w.Write(encodePosition(s.Index(), s.Term())); err != nil {
		return err
	}
	return s.WriteSnapshot(w)
}
