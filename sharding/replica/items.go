package replica

import (
	"maps"
	"math"
	"slices"

	"github.com/pacelinehq/paceline/sharding/keytree"
	"github.com/pacelinehq/paceline/sharding/logged"
)

// A table has items, whose values may be in the journal alone (ADR 137). An [Entry] always has its value, and only entries
// can be noted or sent.

type item = logged.Item

// ItemOf returns an entry as an item.
func ItemOf(e *Entry) logged.Item {
	return item{Key: e.Key, Value: logged.InMemory(e.Value), Number: uint64(e.Number), At: e.At, Deleted: e.Deleted, Joined: e.joined, Moved: uint64(e.revision)}
}

// EntryOf returns an item as an entry. If reads lacks its value, the entry has none, and the run of reads is void. reads may be
// nil if the value is in memory.
func EntryOf(i logged.Item, reads *logged.Reads) *Entry {
	value, _ := reads.Text(&i)
	return &Entry{Key: i.Key, Value: value, Number: Number(i.Number), At: i.At, Deleted: i.Deleted, joined: i.Joined, revision: Number(i.Moved)}
}

// entriesOf returns items as entries, or none if reads lacks a value.
func entriesOf(items []item, reads *logged.Reads) (list []*Entry, isComplete bool) {
	for _, i := range items {
		list = append(list, EntryOf(i, reads))
	}
	if !reads.IsComplete() {
		return nil, false
	}
	return list, true
}

func sizeOf(i *item) int { return EntryOverhead + i.Len() }

// Items returns the replica's entries without reading their values.
func (r *Replica) Items() logged.Table { return items{r} }

// items implements [logged.Table].
type items struct{ r *Replica }

func (v items) Newest(key string) (item, bool) { return v.r.table.newest(key) }

func (v items) Committed(key string) (item, bool) {
	return v.r.table.committed(v.r.table.newest(key))
}

func (v items) Scan(from string, yield func(item) bool) {
	t := v.r.table
	t.ascend(from, func(newest item) bool {
		i, exists := t.committed(newest, true)
		return !exists || i.Deleted || yield(i)
	})
}

func (v items) ScanAll(from string, yield func(item) bool) {
	t := v.r.table
	t.ascend(from, func(newest item) bool {
		i, exists := t.committed(newest, true)
		if !exists {
			i = item{Key: newest.Key, Deleted: true}
		}
		return yield(i)
	})
}

func (v items) ScanNewest(from string, yield func(item) bool) { v.r.table.ascend(from, yield) }

func (v items) ScanExpiring(yield func(item) bool) {
	v.r.table.keys.AscendDeadlines(keytree.Expiring, func(value keytree.Ref) bool { return yield(unpack(value)) })
}

func (v items) HasSpots() bool { return v.r.table.oldestSpot != 0 }

func (v items) OldestAside() uint64 {
	if aside := v.r.check.aside; aside != nil {
		return aside.oldestSpot
	}
	return 0
}

func (v items) OldestCopied() (oldest uint64) {
	if v.r.lead == nil {
		return 0
	}

	for _, p := range v.r.lead.followers {
		oldest = logged.Older(oldest, p.oldestSpot())
	}
	return oldest
}

func (v items) RestartCopiesBefore(record uint64) {
	if v.r.lead != nil {
		maps.DeleteFunc(v.r.lead.followers, func(_ uint64, p *progress) bool { return p.oldestSpot() != 0 && p.oldestSpot() < record })
	}
}

func (p *progress) oldestSpot() uint64 {
	if p.frozen == nil {
		return 0
	}
	return p.frozen.oldestSpot
}

// shelve replaces the large values of a change by their spots, once the change is applied and the journal has it.
func (r *Replica) shelve(c Change) {
	isKept := func(e *Entry) bool { return r.journal.Keeps(e.Key, len(e.Value)) }
	if r.journal == nil || !slices.ContainsFunc(c.entries, isKept) {
		return
	}

	t := r.table
	if c.kind != put {
		t = r.next
	}

	record, end := r.journal.LastRecord()
	end -= c.following
	for _, e := range slices.Backward(c.entries) {
		start := end - len(e.Value)
		if len(e.Value) <= logged.MaxLength && start <= math.MaxInt32 && isKept(e) {
			t.shelve(e, logged.SpotOf(e.Value, record, start))
		}
		end -= e.encodedLen()
	}
}

// shelve replaces an entry's value by its spot, unless the table has not taken that very entry.
func (t *table) shelve(e *Entry, spot logged.Spot) {
	i, exists := t.newest(e.Key)
	if value, isInMemory := i.Value.Text(); !exists || !isInMemory || Number(i.Number) != e.Number || value != e.Value {
		return
	}

	i.Value = logged.InLog(spot)
	t.setIf(&i, func(keytree.Ref) bool { return true })
	t.oldestSpot = logged.Older(t.oldestSpot, spot.Record)
}
