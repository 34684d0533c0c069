package replica

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/keytree"
	"github.com/pacelinehq/paceline/sharding/logged"
)

// Journal notes changes, so that they survive a crash. It returns the place of the note;
// [Replica.Synced] is told when that is on the disk. The place 0 stands for changes that need no disk.
type Journal interface {
	Note(shard ID, c Change) (place uint64)
	// Keeps reports whether a value stays in the log alone.
	Keeps(key string, length int) bool
	// LastRecord returns the record that has the change which was just noted or read, and its length so far.
	LastRecord() (record uint64, length int)
}

// Replica is what one store has of a shard, and does for it: it leads, or follows. It has no
// clock, no lock and no goroutine.
type Replica struct {
	id      ID
	store   uint64 // its own number
	journal Journal
	limits  Limits
	content

	row      fsm.Replicas
	targets  []uint64    // the stores that should have the shard
	lead     *leadership // nil for a follower
	follower follower
	check    check
	events   Events
	cleaner  *cleaner // nil unless the shard is being written anew
	// noted are the notes that are not on the disk yet, with what the table had then.
	noted []noted
	sure  Number // what is on the disk
	// keeps is the number above which committed entries stay in order, if keepsHistory; see [Replica.KeepHistory].
	keeps        Number
	keepsHistory bool
	// hasDiffered is the result of the last comparison of digests. It outlasts leaders, so a difference is saved only once.
	hasDiffered bool
	// gone is set when the shard was split: others have what it had.
	gone bool
}

type noted struct {
	place uint64
	high  Number
}

// follower is how far a store has come that does not lead.
type follower struct {
	copy, piece uint64 // the copy that it takes, and the next piece of that
	ready       bool   // the copy counts
	base        Number // up to here an unfinished copy is whole; 0 for none
	isFull      bool   // its first round began with nothing
	leap        Leap   // of the leader that sends the copy
}

// New returns an empty replica of a shard.
func New(id ID, j Journal, l Limits) *Replica {
	return &Replica{id: id, journal: j, limits: l, table: newTable()}
}

// Replay makes a change that the journal has had, before the replica sees any row. It returns false
// for one that does not count any more.
func (r *Replica) Replay(c Change) (made bool) {
	made = r.replay(c)
	if made {
		r.shelve(c)
	}
	return made
}

// change makes a change and notes it.
func (r *Replica) change(c Change) {
	r.apply(c)
	place := r.journal.Note(r.id, c)
	if place != 0 {
		r.shelve(c)
	}
	switch c.kind {
	case begin, add, follow: // they are no part of the table yet
		return
	case count, drop: // nothing of this table is known to be on the disk
		r.noted, r.sure = nil, 0
	case lead: // until this note is on the disk, a crash leaves the table ranked below others that lack its entries
		r.noted = nil
		r.sure = 0
	}
	r.noted = append(r.noted, noted{place, r.table.high()})
	if place == 0 {
		r.Synced(0)
	}
}

// Synced says that the notes up to a place are on the disk.
func (r *Replica) Synced(place uint64) {
	n := 0
	for n < len(r.noted) && r.noted[n].place <= place {
		r.sure = r.noted[n].high
		n++
	}
	r.noted = slices.Delete(r.noted, 0, n)
	if r.lead != nil {
		r.lead.commit()
	}
}

// See takes the shard's row as a newer state has it. store is the own number, and targets are the stores
// of the nodes that should have the shard. A replica that nobody wants any more is deleted; nobody may
// hear of that state before.
func (r *Replica) See(row fsm.Replicas, store uint64, targets []uint64) {
	changed, again := row.Version != r.row.Version, row.Epoch != r.row.Epoch
	r.row, r.store, r.targets = row, store, targets
	if again {
		r.Resign()
		r.follower, r.next, r.cleaner = follower{}, nil, nil
	}
	if r.lead != nil && changed {
		r.lead.joining, r.lead.holds = 0, false // it is decided, one way or the other
	}
	if r.check.isStale && slices.Contains(row.InSync, store) { // a recovery has appointed this store, and counted it as empty
		r.discard()
	}
	if r.isUnwanted() {
		r.Resign()
		r.follower, r.cleaner = follower{}, nil
		if !r.check.retained && r.check.aside == nil {
			r.discard()
		}
		return
	}
	if row.Leader == r.store && r.lead == nil {
		r.accept()
	}
	if r.lead != nil {
		r.lead.forget()
		r.lead.commit()
	}
}

// isUnwanted reports whether others have the shard, and this store should not.
func (r *Replica) isUnwanted() bool { return len(r.row.InSync) > 0 && !r.concerns(r.store) }

// discard deletes the content. An empty table goes too, or a recovery would take it for the shard's.
func (r *Replica) discard() {
	r.check, r.follower, r.cleaner = check{}, follower{}, nil
	if r.table.standing() != (standing{}) || r.next != nil {
		r.change(Change{kind: drop})
	}
}

// concerns reports whether a store has the shard, or should have it.
func (r *Replica) concerns(store uint64) bool {
	return slices.Contains(r.row.InSync, store) || slices.Contains(r.targets, store)
}

// Resign ends the leadership. Nobody here can say what becomes of the writes that wait.
func (r *Replica) Resign() {
	if r.lead != nil {
		r.lead.end()
		r.lead = nil
	}
}

// Receive takes a leader's message, and returns the answer. seen is the revision of the state up
// to which the store has seen all rows.
func (r *Replica) Receive(m *Message, seen uint64) *Message {
	f := &r.follower
	switch {
	case m.to != r.store || r.row.Epoch != m.epoch || r.row.Leader != m.from || r.lead != nil:
		return m.answer(refused, seen)
	case m.kind == hello && (m.copy < f.copy || m.copy == f.copy && (f.ready || f.piece > 0)):
		return m.answer(refused, seen) // late
	case m.kind == hello && !r.judge(m):
		return m.answer(refused, seen)
	case m.kind == hello:
		*f = follower{copy: m.copy, base: f.base, isFull: f.isFull && f.base != 0, leap: m.leap()}
		a := m.answer(ready, seen)
		a.upTo = r.begins()
		return a
	case m.copy != f.copy, m.kind == extend && !f.ready, m.piece > f.piece,
		m.kind == piece && m.piece == 0 && !f.ready && m.since > r.begins():
		return m.answer(lost, seen)
	case m.kind == extend:
		r.extend(m)
	case m.piece == f.piece && !f.ready:
		if !r.build(m) {
			return m.answer(lost, seen)
		}
	}
	if !f.ready {
		a := m.answer(taken, seen)
		a.upTo = r.next.high()
		return a
	}
	r.verify(m)
	a := m.answer(acked, seen)
	a.upTo, a.commit, a.at = r.table.high(), r.sure, r.table.known
	return a
}

// Confirm puts into an answer what has come to the disk since it was made.
func (r *Replica) Confirm(answer *Message) {
	if answer.kind == acked && answer.epoch == r.row.Epoch && answer.copy == r.follower.copy {
		answer.commit = r.sure
	}
}

// begins returns what a new copy can be built on: all that is known to be committed, or what
// an unfinished copy has.
func (r *Replica) begins() Number {
	if r.follower.base != 0 || r.check.isSuperseded {
		return r.follower.base
	}
	return r.table.known
}

// extend adds entries to the table that counts.
func (r *Replica) extend(m *Message) {
	have := r.table.high()
	if m.since > have {
		return
	}
	list := slices.DeleteFunc(m.entries, func(e *Entry) bool { return e.Number <= have })
	known := min(m.commit, max(have, m.upTo))
	if len(list) > 0 {
		r.change(Change{kind: put, entries: list, known: known})
	} else {
		r.table.commit(known)
	}
	r.trim(r.table.known)
}

// trim forgets the order of entries that nobody needs any more.
func (r *Replica) trim(to Number) {
	if r.keepsHistory {
		to = min(to, r.keeps)
	}
	if r.cleaner != nil {
		to = min(to, r.cleaner.upTo)
	}
	if r.cleaner != nil || r.keepsHistory {
		r.table.trim(to, r.table.recentBytes)
		return
	}
	r.table.trim(to, r.limits.Kept)
}

// build takes a part of a copy. The table that counts stays as it is until one change puts the
// copy in its place. It returns false if the copy is rejected.
func (r *Replica) build(m *Message) (isTaken bool) {
	f := &r.follower
	if m.piece == 0 {
		c := Change{kind: begin, known: m.since, origin: ownTable}
		switch {
		case m.since == 0:
			c.origin, f.isFull = nothing, true
			r.dropStaleBase()
		case f.base != 0:
			c.origin = lastCopy
		}
		f.base, r.cleaner = 0, nil
		r.change(c)
	}
	f.piece++
	if m.kind == piece {
		c := Change{kind: add, entries: m.entries, forgot: m.forgot}
		if m.last {
			c.known = max(m.at, m.since)
			f.base = c.known
		}
		r.change(c)
		return true
	}
	r.change(Change{kind: follow, entries: m.entries})
	if !m.last {
		return true
	}

	if f.isFull && !r.check.isSuperseded && r.table.hasWritesMissingIn(r.next) {
		r.follower, r.next = follower{}, nil
		r.setAside(cause{isProven: true})
		return false
	}
	if !r.mayCount(m) {
		r.rejectCopy()
		return false
	}
	r.change(Change{kind: count, epoch: m.epoch})
	f.ready, f.base = true, 0
	r.check = check{leap: f.leap}
	return true
}

// Leads reports whether this store leads the shard, as far as it knows.
func (r *Replica) Leads() bool { return r.lead != nil }

// Settled reports whether a leader may answer reads: everything is committed that was there when
// it took over.
func (r *Replica) Settled() bool { return r.lead.committed >= r.lead.held }

// WaitSettled has done told true as soon as a leader is settled, and an entry is committed that was read;
// see [Replica.Wait].
func (r *Replica) WaitSettled(read Number, done chan<- bool) {
	r.lead.wait(max(read, r.lead.held), done)
}

// Row is the shard's row that was seen last.
func (r *Replica) Row() fsm.Replicas { return r.row }

// Targets are the stores that should have the shard, the leader first.
func (r *Replica) Targets() []uint64 { return r.targets }

// Bytes is [Size.Bytes] of [Replica.Size].
func (r *Replica) Bytes() int { return r.table.nominal.bytes }

// Values is how many there are, with those that have expired since.
func (r *Replica) Values() int { return r.table.values }

// Received is how many values have arrived: those of the copy that is being built, if there is one.
func (r *Replica) Received() int {
	if r.next != nil && r.cleaner == nil {
		return r.next.values
	}
	return r.table.values
}

// Expiring reports whether any value will expire.
func (r *Replica) Expiring() bool { return r.table.expiring > 0 }

// Write adds entries to a shard that this store leads, and gives them their numbers. They are kept
// together, or not at all. Each has another key.
func (r *Replica) Write(list ...*Entry) { r.lead.write(list) }

// IsCommitted reports whether a leader's entry is committed.
func (r *Replica) IsCommitted(n Number) bool { return n <= r.lead.committed }

// Wait has done told true when an entry is committed, and false when nobody here can say any more
// whether it will be. There must be room in done.
func (r *Replica) Wait(n Number, done chan<- bool) { r.lead.wait(n, done) }

// Pending is how many bytes of a leader's entries are not committed.
func (r *Replica) Pending() (bytes int) { return r.table.pending }

// CountNewest returns the number of values from a key up to a later one, which is left out. They need not be committed, and
// may have expired.
func (r *Replica) CountNewest(from, to string) int { return r.table.keys.Count(from, to) }

// MeasureResident is [Replica.MeasureNewest] without the values that only the journal has.
func (r *Replica) MeasureResident(from, to string) int { return r.table.keys.Measure(from, to) }

// MeasureNewest returns about how much memory the values would take that [Replica.CountNewest] counts.
func (r *Replica) MeasureNewest(from, to string) int {
	bytes := r.MeasureResident(from, to)
	if r.table.oldestSpot == 0 {
		return bytes
	}

	left := r.CountNewest(from, to)
	r.table.keys.AscendValues(from, func(ref keytree.Ref) bool {
		if left--; left >= 0 {
			s := summaryOf(ref)
			bytes += s.length - s.resident
		}
		return left > 0
	})
	return bytes
}

// FirstWrite returns the number of a leader's first entry in its epoch, and whether it has written that. Once it is
// committed, no replica in sync has an entry of an earlier leader that this one lacks.
func (r *Replica) FirstWrite() (first Number, isWritten bool) {
	return firstOf(r.row.Epoch) + 1, r.lead.count > 0
}

// Has returns the newest epoch in which the replica led, or got a whole copy, and the highest
// number that it has. After the rows were lost, that tells which replica has most.
func (r *Replica) Has() (epoch uint64, high Number) { return r.table.epoch, r.table.high() }

// Message returns what a leader has for a store next, also when that is nothing new. It returns nil while reads lacks a value.
func (r *Replica) Message(to uint64, reads *logged.Reads) *Message {
	return r.lead.message(to, reads)
}

// Lacks reports whether a store that the shard concerns lacks entries of the leader.
func (r *Replica) Lacks(store uint64) bool {
	if !r.supplies(store) {
		return false
	}
	p := r.lead.follower(store)
	return p.stage != streaming || p.sure < r.table.high()
}

// Owes reports whether a leader has anything to tell a store, if only that something was committed.
func (r *Replica) Owes(store uint64) bool {
	if r.Lacks(store) {
		return true
	}
	if !r.supplies(store) {
		return false
	}
	p := r.lead.follower(store)
	return p.told < r.lead.committed || p.seen < r.row.Version && !slices.Contains(r.row.InSync, store)
}

// Told returns up to where a follower must know that everything is committed to have all that was acknowledged before the
// call, and up to where it knows that.
func (r *Replica) Told(store uint64) (due, told Number) {
	if due = max(r.lead.committed, r.lead.held); store == r.store {
		return due, r.lead.committed
	}
	return due, r.lead.follower(store).told
}

// Streams reports whether a store gets new entries as they come, and needs no copy first.
func (r *Replica) Streams(store uint64) bool {
	return r.lead != nil && r.lead.follower(store).stage == streaming
}

// Outruns reports whether writes have come faster than the copy to a store has carried them.
func (r *Replica) Outruns(store uint64) bool { return r.lead != nil && r.lead.follower(store).outrun }

// Waits reports whether a leader has entries that are not committed.
func (r *Replica) Waits() bool { return r.lead != nil && r.lead.committed < r.table.high() }

// Awaited returns the stores for which the next entry waits, this one included; nil if all entries are
// committed.
func (r *Replica) Awaited() []uint64 {
	if !r.Waits() {
		return nil
	}
	return r.lead.awaited()
}

// Hear takes a follower's answer.
func (r *Replica) Hear(m *Message) {
	if r.lead != nil && m.epoch == r.row.Epoch {
		r.lead.hear(m)
	}
}

// Restarted says that a store was opened again: what is known of it does not count any more.
func (r *Replica) Restarted(store uint64) {
	if r.lead != nil {
		delete(r.lead.followers, store)
	}
}

// MayJoin reports whether [Replica.Join] would accept a store, and begins no join.
func (r *Replica) MayJoin(store uint64) bool { return r.lead != nil && r.lead.mayJoin(store) }

// Join returns the change by which a store joins those in sync, if it may. From then on, writes wait for that store.
func (r *Replica) Join(store uint64) (fsm.ReplicaChange, bool) {
	if !r.MayJoin(store) {
		return fsm.ReplicaChange{}, false
	}
	return r.lead.join(store), true
}

// Joining reports whether a proposal to join has an unknown outcome. A change that names no store
// settles it.
func (r *Replica) Joining() bool { return r.lead != nil && r.lead.joining != 0 }

// Exhausted reports whether the epoch has few numbers left. The leader then needs a new one.
func (r *Replica) Exhausted() bool { return r.lead != nil && r.lead.count > 1<<countBits-1<<20 }
