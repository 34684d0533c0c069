package replica

import (
	"math"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/aside"
)

// A disk may lose writes that it has reported as synced, and its log then looks like a shorter, valid one. So a
// replica that was read from a disk is unchecked, and changes nothing before it was compared with another one.
//
//	Distrust ─► unchecked ── a whole copy from a leader ───────────────────────────► checked
//	               └─ appointed ─► awaits ─┬─ Compare: not behind ─────────────────► checked, leads
//	                                 │     └─ Compare: behind ─► the other replica is appointed
//	                           LeadUnchecked       ▲
//	                                 └─► provisional: reads only ─ a write or a copy ─► leads; better copies are set aside

// standing orders the replicas of a shard. One that stands at or above an acknowledged write has that write.
type standing struct {
	epoch uint64 // in which the replica led last, or got a whole copy
	high  Number
}

// isAhead reports whether a replica may have acknowledged writes that another one lacks. The same highest
// number means the same entries, whatever the epochs.
func (s standing) isAhead(of standing) bool {
	if s.high == 0 || s.high == of.high {
		return false
	}
	return s.epoch > of.epoch || (s.epoch == of.epoch && s.high > of.high)
}

func (t *table) standing() standing { return standing{t.epoch, t.high()} }

// Leap records that a replica from a disk began to lead, without having heard of every other one. It passes from leader to
// follower, in memory. Zero is none.
type Leap struct {
	// In is the epoch of that takeover. Epoch and High are the result of [Replica.Has] before it. After a check, Epoch
	// is the highest possible one.
	In    uint64 `json:"in"`
	Epoch uint64 `json:"epoch"`
	High  Number `json:"high"`
}

// checkedEpoch is the Epoch of a leap that a witness or a recovery has confirmed. No standing is ahead of it, so a longer
// tail does not count against that leader.
const checkedEpoch = math.MaxUint64

// passesOver reports whether a table may have acknowledged writes that the leader of the leap lacked.
func (l Leap) passesOver(t *table) bool {
	if t.epoch >= l.In { // it is a copy of that leader's table
		return false
	}
	return t.lastCommitted > l.High || t.standing().isAhead(standing{l.Epoch, l.High})
}

// leapFrom returns the leap of a takeover in the row's epoch, by a table that stands in an earlier one.
func (r *Replica) leapFrom(epoch uint64) Leap {
	if r.check.isRebased { // standings of two histories cannot be compared, so it passes over every other table
		return Leap{In: r.row.Epoch}
	}
	return Leap{In: r.row.Epoch, Epoch: epoch, High: r.table.high()}
}

// check is what a replica knows of the completeness of its table.
type check struct {
	unchecked bool
	// retained keeps a table that the shard does not concern any more, until [Replica.Release].
	retained bool
	// isStale is set by [Replica.KeepStale]. Such a table is retained, too.
	isStale bool
	// isRebased is set by [items.Rebase].
	isRebased bool
	leap      Leap
	// aside is a table that a leap has passed over, or that has failed the digest, until the store has saved it. From then
	// on the table isSuperseded, and no copy may build on it, unless it staysInUse.
	aside        *table
	cause        cause
	staysInUse   bool
	isSuperseded bool
	differs      bool
}

// Events are what a replica has found out, for the operator.
type Events struct {
	// LostWrites is set if the disk lacked committed entries. A copy from the leader brings them back.
	LostWrites bool
	// Leaped is set if the replica has made its table the shard's while other in-sync replicas did not respond.
	Leaped bool
}

// TakeEvents returns the events since the last call.
func (r *Replica) TakeEvents() (events Events) {
	events, r.events = r.events, Events{}
	return events
}

// Distrust says that the table comes from a disk. A store calls it with the first row, before [Replica.See].
func (r *Replica) Distrust(row fsm.Replicas, store uint64) {
	r.check.unchecked = slices.Contains(row.InSync, store)
	r.check.retained = r.table.high() != 0
}

// RetainIfBypassed keeps a table until [Replica.Release] if a row has left it out under a leader that it has no copy from. That
// leader may have been unchecked. A store calls it before [Replica.See].
func (r *Replica) RetainIfBypassed(row fsm.Replicas, store uint64) {
	if r.table.epoch < row.Epoch {
		r.Retain(row, store)
	}
}

// IsUnchecked reports whether only this store's disk says that the replica is complete.
func (r *Replica) IsUnchecked() bool { return r.check.unchecked }

// IsInDoubt reports whether the replica may still need [Replica.Compare] or [Replica.Release].
func (r *Replica) IsInDoubt() bool {
	return !r.check.isStale && (r.check.unchecked || r.check.retained)
}

// AwaitsCheck reports whether the replica was appointed, and needs [Replica.Compare].
func (r *Replica) AwaitsCheck() bool {
	return r.check.unchecked && r.store != 0 && r.row.Leader == r.store
}

// IsProvisional reports whether the replica leads unchecked, and has not changed anything yet: a better one still wins.
func (r *Replica) IsProvisional() bool { return r.check.unchecked && r.lead != nil }

// Compare takes the result of [Replica.Has] at another in-sync replica, which was asked after this one was appointed.
// It returns true if that replica must lead. Otherwise this one leads: with one bad disk, either this one is
// good, or it has as much as a good one.
func (r *Replica) Compare(epoch uint64, high Number) (isBehind bool) {
	if r.IsBehind(epoch, high) {
		return true
	}

	r.check.leap = r.leapFrom(checkedEpoch)
	r.assume()
	return false
}

// IsBehind reports whether a replica with this result of [Replica.Has] may have acknowledged writes that this one lacks.
func (r *Replica) IsBehind(epoch uint64, high Number) bool {
	return standing{epoch, high}.isAhead(r.table.standing())
}

// LeadUnchecked has a replica that awaits its check lead provisionally, because no other one responds.
func (r *Replica) LeadUnchecked() {
	if r.lead == nil {
		r.check.leap = r.leapFrom(r.table.epoch)
		r.lead = r.takeOver()
	}
}

// LeadAlone has a replica that awaits its check lead for good, because no other one is left to ask.
func (r *Replica) LeadAlone() {
	r.LeadUnchecked()
	r.assume()
}

// accept takes the leadership that the row gives to this store, unless a check must come first.
func (r *Replica) accept() {
	switch {
	case r.row.Alone == r.row.Epoch && r.row.Anew != r.row.Epoch: // a recovery has compared the stores that responded
		r.check.leap = r.leapFrom(checkedEpoch)
		r.assume()
	case !r.check.unchecked:
		r.assume()
	case len(r.row.InSync) == 1 && !slices.ContainsFunc(r.targets, func(store uint64) bool { return store != r.store }):
		r.LeadAlone()
	}
}

// assume makes the table the shard's. The note lets it stand above all tables of earlier epochs.
func (r *Replica) assume() {
	r.check = check{leap: r.check.leap}
	r.change(Change{kind: lead, epoch: r.row.Epoch})
	if r.lead == nil {
		r.lead = r.takeOver()
	}
	r.lead.commit()
}

// EndProvisional makes the table of a provisional leader the shard's. That comes before it writes or copies anything.
func (r *Replica) EndProvisional() {
	if r.IsProvisional() {
		r.events.Leaped = true
		r.assume()
	}
}

// supplies reports whether a leader sends its entries to a store. A provisional one leaves its witnesses alone.
func (r *Replica) supplies(store uint64) bool {
	if r.lead == nil || store == r.store || !r.concerns(store) {
		return false
	}
	return !r.check.unchecked || !slices.Contains(r.row.InSync, store)
}

// introduce adds to a hello what the follower needs to judge its own table.
func (l *leadership) introduce(hello *Message) {
	leap := l.r.check.leap
	hello.since, hello.forgot, hello.at = Number(leap.In), Number(leap.Epoch), leap.High
	if slices.Contains(l.r.row.InSync, hello.to) {
		hello.upTo = l.r.table.lastCommitted
	}
}

// leap returns the leap that a hello names.
func (m *Message) leap() Leap { return Leap{In: uint64(m.since), Epoch: uint64(m.forgot), High: m.at} }

// judge compares the table with a leader's introduction, and reports whether a copy may replace it.
func (r *Replica) judge(hello *Message) (mayCopy bool) {
	if r.check.unchecked && r.table.high() < hello.upTo {
		r.events.LostWrites = true
	}
	if r.table.reaches(hello.epoch + 1) { // the cluster has lost that epoch, and the table would ignore the leader's lower numbers
		r.setAside(cause{history: aside.LostHistory})
	}
	return r.yieldTo(hello.leap())
}

// yieldTo reports whether the table may go. One that a leap has passed over must be set aside first.
func (r *Replica) yieldTo(leap Leap) bool {
	if leap.passesOver(r.table) {
		r.setAside(leap.causeFor(r.table))
	}
	return r.check.aside == nil
}

// setAside has the store save the table, unless it is doing so, or the table was saved and waits for its replacement.
func (r *Replica) setAside(why cause) {
	if c := &r.check; c.aside == nil && !c.isSuperseded {
		c.aside = r.table.clone(r.table.high())
		c.cause = why
	}
}

// Leap returns the last takeover from a disk that the table comes from.
func (r *Replica) Leap() Leap { return r.check.leap }

// IsRetained reports whether the table is not wanted any more, and waits for [Replica.Release] or [Replica.KeepStale].
func (r *Replica) IsRetained() bool { return r.check.retained && !r.check.isStale && r.isUnwanted() }

// Release deletes a retained or stale replica that is not wanted, given the leap of the shard's leader, unless it must be set aside first.
func (r *Replica) Release(leap Leap) {
	if r.check.retained && r.isUnwanted() && r.yieldTo(leap) {
		r.discard()
	}
}

// ToSetAside returns the values of a replica that may have more than its leader. The replica keeps them, and refuses
// copies, until [Replica.WasSetAside].
func (r *Replica) ToSetAside() (values Frozen, isDue bool) {
	return Frozen{r.check.aside, r.check.cause}, r.check.aside != nil
}

// WasSetAside says that the values of [Replica.ToSetAside] are safe elsewhere.
func (r *Replica) WasSetAside(values Frozen) {
	if r.check.aside != values.table {
		return
	}

	r.check.isSuperseded = !r.check.staysInUse
	r.check.aside, r.check.staysInUse = nil, false
	if r.isUnwanted() {
		r.discard()
	}
}

// NoteCommitted puts the commit number into the journal if it has risen. After a power cut, that number proves that
// another disk has lost writes.
func (r *Replica) NoteCommitted() {
	if r.store != 0 && r.table.known > r.table.logged {
		r.change(Change{kind: put, known: r.table.known})
	}
}
