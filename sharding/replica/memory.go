package replica

import (
	"math"
	"slices"

	"github.com/pacelinehq/paceline/sharding/keytree"
)

// Size is what a replica takes in memory.
type Size struct {
	// Values counts those that have expired and are not deleted yet, too. Expiring is how many have a time to live.
	Values, Expiring int
	// Bytes is what the newest entries take. TombstoneBytes and ExpiringBytes are parts of it.
	Bytes, TombstoneBytes, ExpiringBytes int
	// OverdueBytes is the part of ExpiringBytes that overdue receipts of durable keys take. [Replica.Size] leaves it 0.
	OverdueBytes int
	// IncomingBytes is by how much a copy under way has outgrown Bytes.
	IncomingBytes int
	// HistoryBytes is what the committed entries take that are kept in order for replicas that lag. Some of them are in Bytes.
	HistoryBytes int
}

// tally is the bytes of some entries, and the parts of them that deletions take, and values that expire.
type tally struct{ bytes, tombstones, expiring int }

func (t *tally) add(e summary, bytes int) {
	t.bytes += bytes
	switch {
	case e.isDeleted:
		t.tombstones += bytes
	case e.at != 0:
		t.expiring += bytes
	}
}

// Size counts each entry with [EntryOverhead], which is what it takes in the memory of release 0.6.0.
func (r *Replica) Size() Size { return r.size(func(t *table) tally { return t.nominal }) }

// PackedSize returns what the replica takes with all its values in memory. Small entries take less than [Replica.Size] counts.
func (r *Replica) PackedSize() Size {
	size := r.size(func(t *table) tally { return t.packed })
	size.OverdueBytes = r.table.kept.overdue.packed
	return size
}

// ResidentSize is [Replica.PackedSize] without the values that only the journal has.
func (r *Replica) ResidentSize() Size {
	size := r.size(func(t *table) tally { return t.resident })
	size.OverdueBytes = r.table.kept.overdue.resident
	return size
}

func (r *Replica) size(tallyOf func(*table) tally) Size {
	t := r.table
	counted := tallyOf(t)
	size := Size{
		Values: t.values, Expiring: t.expiring,
		Bytes: counted.bytes, TombstoneBytes: counted.tombstones, ExpiringBytes: counted.expiring, HistoryBytes: t.recentBytes - t.pending,
	}
	if r.next != nil && r.cleaner == nil {
		size.IncomingBytes = max(0, tallyOf(r.next).bytes-counted.bytes)
	}
	return size
}

// ScanAround yields each of the newest values once. It begins at a place that pick chooses, by numbers from 0 to n-1, and wraps around.
func (v items) ScanAround(pick func(n int) int, yield func(item) bool) {
	t := v.r.table
	first, exists := t.keys.SampleKey(pick)
	if !exists {
		return
	}

	more := true
	t.keys.AscendValues(first, func(r keytree.Ref) bool {
		more = yield(unpack(r))
		return more
	})
	if more {
		t.keys.AscendValues("", func(r keytree.Ref) bool { return r.Key() < first && yield(unpack(r)) })
	}
}

// Forget drops the committed tombstones up to a number that are older than a time. It stops after as many as a
// message has, and reports whether it did. A follower that has not seen one of them then needs a full copy.
//
// The journal does not record which are gone: a replay brings them back together with the lower mark of what was forgotten.
func (r *Replica) Forget(before int64, upTo Number) (more bool) {
	if r.cleaner != nil { // it is about to replace the table
		return false
	}
	if r.store == 0 { // before the first row, the journal does not know whether the shard belongs on the disk
		return false
	}

	t := r.table
	more = t.forget(before, upTo, r.limits.Entries) == r.limits.Entries
	if t.forgot > t.logged {
		// After a restart the replica must know that it has seen them, or it would need a full copy itself.
		r.change(Change{kind: put, known: t.known})
	}
	return more
}

// ScanTombstones yields the key and the time of each tombstone, the oldest first.
func (r *Replica) ScanTombstones(yield func(key string, at int64) bool) {
	r.table.keys.AscendDeadlines(keytree.Tombstones, func(ref keytree.Ref) bool { return yield(ref.Key(), ref.At()) })
}

// ForgetReplayed drops all committed tombstones during a replay. A journal may hold more of them than fit into memory.
func (r *Replica) ForgetReplayed() { r.table.forget(math.MaxInt64, math.MaxUint64, math.MaxInt) }

// forget drops some committed tombstones, and returns how many.
func (t *table) forget(before int64, upTo Number, most int) int {
	if t.nominal.tombstones == 0 {
		return 0
	}

	var old []item
	t.keys.AscendDeadlines(keytree.Tombstones, func(r keytree.Ref) bool {
		if r.At() < before && Number(r.Number()) <= min(upTo, t.known) {
			old = append(old, unpack(r))
		}
		return r.At() < before && len(old) < most
	})

	for _, e := range old {
		t.remove(e.Key)
		t.forgot = max(t.forgot, Number(e.Number))
	}
	return len(old)
}

// CopyPoint returns the number above which copies under way need all tombstones. Without those, a copy that takes a
// second round would begin with nothing again, and in a busy shard would never end.
func (r *Replica) CopyPoint() Number {
	point := Number(math.MaxUint64)
	if r.lead == nil {
		return point
	}

	for _, p := range r.lead.followers {
		if p.stage != streaming && p.resumesAt != 0 {
			point = min(point, p.resumesAt)
		}
	}
	return point
}

// Replaces reports whether a store that is not in sync gets a copy, beside which it keeps what it had until the end.
func (r *Replica) Replaces(store uint64) bool {
	if r.lead == nil || slices.Contains(r.row.InSync, store) {
		return false
	}

	p := r.lead.followers[store]
	return p != nil && p.replaces && p.stage != streaming
}

// DropHistory frees the committed entries that are kept for followers that lag. These then need another round of copying.
func (r *Replica) DropHistory() {
	r.keeps = r.table.known
	r.trim(r.table.known)
}
