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
func (v items) Rebase(epoch uint64, load func([]item) error) error {
	r := v.r
	r.check.isRebased, r.check.isSuperseded = true, true
	if !r.table.reaches(epoch) {
		return nil
	}

	rest, high := r.table.renumbered(epoch)
	r.change(Change{kind: begin, origin: nothing})
	for len(rest) > 0 {
		part := slices.Clone(r.limits.cutItems(rest)) // or the list would keep all values
		if err := load(part); err != nil {
			return err
		}

		entries, _ := entriesOf(part, nil)
		r.change(Change{kind: add, entries: entries})
		rest = rest[len(part):]
	}
	r.change(Change{kind: add, known: high, forgot: min(r.table.forgot, high)})
	r.change(Change{kind: count, epoch: epoch})
	return nil
}

// cutItems returns as many items as a message may have.
func (l Limits) cutItems(list []item) []item {
	bytes := 0
	for n := range list {
		if bytes += sizeOf(&list[n]); n > 0 && (n >= l.Entries || bytes > l.Bytes) {
			return list[:n]
		}
	}
	return list
}

// renumbered returns the newest entry of each key, in order, and the highest number. The entries of an epoch and of later
// ones are counted anew in that epoch, which gives their values new revisions.
func (t *table) renumbered(epoch uint64) (list []item, high Number) {
	t.ascend("", func(i item) bool {
		i.Joined = false
		list = append(list, i)
		return true
	})
	slices.SortFunc(list, func(a, b item) int { return cmp.Compare(a.Number, b.Number) })

	high = firstOf(epoch)
	for n := range list {
		if Number(list[n].Number).epoch() >= epoch {
			high++
			list[n].Number = uint64(high)
		}
	}
	return list, high
}
