package replica

import "slices"

// FirstNumber returns a number below all that are given out in an epoch or a later one, and above all of earlier ones.
func FirstNumber(epoch uint64) Number { return firstOf(epoch) }

// EpochOf returns the epoch in which a number was given out.
func EpochOf(n Number) uint64 { return n.epoch() }

// Restore adds entries of a backup to a shard that this store leads, and keeps their numbers, which must ascend and
// be of earlier epochs. after is the number of the entry before them. Entries that are there already are skipped, so
// it may be repeated, also at the next leader. It returns false if the shard has anything but a prefix of the backup.
func (r *Replica) Restore(after Number, list []*Entry) bool {
	last := after
	for _, e := range list {
		if e.Number <= last {
			return false
		}
		last = e.Number
	}

	high := r.table.high()
	if high < after || high > last || last >= firstOf(r.row.Epoch) {
		return false
	}

	next := slices.IndexFunc(list, func(e *Entry) bool { return e.Number > high })
	if next >= 0 {
		r.EndProvisional()
		r.change(Change{kind: put, entries: list[next:], known: r.lead.committed})
	}
	return true
}
