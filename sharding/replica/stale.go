package replica

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// A node that was away is left out of its shards, and often gets them back a moment after its return. So its store may
// keep a table as stale where it would otherwise delete it. A stale table counts as deleted: it never leads, no recovery
// sees it, and it may be dropped at any moment. Its only use is as the base of a copy, which then carries only the changes.
//
//	retained ─ KeepStale ─► stale ─┬─ a copy on top of it has the leader's digest ─► the copy counts
//	                               ├─ the copy has another digest ─► set aside ─► a copy from nothing
//	                               └─ DropStale, a copy from nothing, or a recovery ─► deleted

// Retain keeps a table that a row has left out until [Replica.Release] or [Replica.KeepStale]. A store whose node was
// declared down calls it before [Replica.See].
func (r *Replica) Retain(row fsm.Replicas, store uint64) {
	if r.table.high() != 0 && !slices.Contains(row.InSync, store) {
		r.check.retained = true
	}
}

// KeepStale is [Replica.Release] for a table that may soon be wanted again. It marks the table as stale instead of deleting it.
func (r *Replica) KeepStale(leap Leap) {
	if r.IsRetained() && r.yieldTo(leap) {
		r.check.isStale = true
	}
}

// IsStale reports whether the table is kept only as the base of a copy.
func (r *Replica) IsStale() bool { return r.check.isStale }

// DropStale deletes a stale table, unless it must be set aside first. A copy that is under way begins again.
func (r *Replica) DropStale() {
	if r.check.isStale && r.check.aside == nil {
		r.discard()
	}
}

// dropStaleBase deletes a stale table when a copy from nothing begins, so that the two never take memory together.
func (r *Replica) dropStaleBase() {
	if r.check.isStale {
		r.check.isStale, r.check.retained = false, false
		r.change(Change{kind: drop})
	}
}

// mayCount reports whether a finished copy may replace the table, given the copy's last message. A copy that was built on a
// retained table must have the leader's digest.
func (r *Replica) mayCount(last *Message) bool {
	switch {
	case last.since == 0 || r.check.isSuperseded: // it was built on nothing, in one round or in several
		return true
	case !r.check.retained:
		return true
	case slices.Contains(r.row.InSync, r.store): // either side may be right, so [Replica.Differs] only reports a difference
		return true
	}
	return last.forgot == r.next.digest()
}

// rejectCopy abandons a copy that may not count, and has the next one begin with nothing. The table differs, so it may
// have writes that the leader has lost, and is set aside first.
func (r *Replica) rejectCopy() {
	r.follower, r.next = follower{}, nil

	if r.check.aside == nil {
		r.check.aside = r.table.clone(r.table.high())
		r.check.cause = cause{mayHaveHoles: true}
	}
}
