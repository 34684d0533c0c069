package replica

import (
	"cmp"
	"slices"
)

// Epochs are revisions of the cluster's state. A Raft log that has lost committed entries issues them again, so the
// numbers of a table from the lost history may mean other entries elsewhere, or stand above all that a leader writes next.

// reaches reports whether the table has led, or has an entry, in an epoch or a later one.
func (t *table) reaches(epoch uint64) bool { return t.epoch >= epoch || t.high().epoch() >= epoch }

// Reaches reports whether the replica has led, was copied or was written in an epoch or a later one.
func (r *Replica) Reaches(epoch uint64) bool { return r.table.reaches(epoch) }

// Rebase keeps a table from a history that the cluster has lost, because it may be the best copy. The store has saved it, and
// calls this before the first row. epoch is the revision at which the store was attached: the replica leads in no earlier one.
//
// No copy builds on such a table. If it comes to lead, the other replicas are set aside before they are replaced.
func (r *Replica) Rebase(epoch uint64) {
	r.check.isRebased, r.check.isSuperseded = true, true
	if !r.table.reaches(epoch) {
		return
	}

	entries, high := r.table.renumbered(epoch)
	r.change(Change{kind: begin, origin: nothing})
	for len(entries) > 0 {
		part := r.limits.cut(entries)
		r.change(Change{kind: add, entries: part})
		entries = entries[len(part):]
	}
	r.change(Change{kind: add, known: high, forgot: min(r.table.forgot, high)})
	r.change(Change{kind: count, epoch: epoch})
}

// renumbered returns the newest entry of each key, in order, and the highest number. The entries of an epoch and of later
// ones are counted anew in that epoch, which gives their values new revisions.
func (t *table) renumbered(epoch uint64) (entries []*Entry, high Number) {
	t.ascend("", func(e *Entry) bool {
		entries = append(entries, &Entry{Number: e.Number, At: e.At, Key: e.Key, Value: e.Value, Deleted: e.Deleted, revision: e.revision})
		return true
	})
	slices.SortFunc(entries, func(a, b *Entry) int { return cmp.Compare(a.Number, b.Number) })

	high = firstOf(epoch)
	for _, e := range entries {
		if e.Number.epoch() >= epoch {
			high++
			e.Number = high
		}
	}
	return entries, high
}
