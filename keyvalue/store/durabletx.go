package store

import (
	"strings"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/internal/clockoffset"
	"github.com/pacelinehq/paceline/sharding/logged"
)

// durableTx implements [entries.Shard]. It reads the newest entries, and the response waits until they are committed. So a
// read neither misses a write that is under way, nor starves on a key that always has one. An operator's transaction only
// reads, and sees the committed entries instead.
type durableTx struct {
	tx     *Tx
	shard  *shard
	engine *engine
}

func (t durableTx) ClockOffset() clockoffset.Offset { return clockoffset.In(t.engine.cluster.State()) }

func (t durableTx) Get(name string) (string, bool) {
	i, exists := t.tx.find(name)
	if !exists {
		return "", false
	}

	value, _ := t.tx.loads.Text(&i)
	return value, true
}

func (t durableTx) Compare(name string, value []byte) (size int, exists, isEqual bool) {
	i, exists := t.tx.find(name)
	if !exists {
		return 0, false, false
	}

	spot, isInLog := i.Value.Spot()
	if isInLog && (!spot.Matches(value) || t.tx.loads.IsLost(i.Value)) {
		return i.Value.Len(), true, false
	}
	stored, _ := t.tx.loads.Text(&i)
	return i.Value.Len(), true, stored == string(value)
}

func (t durableTx) Scan(from, prefix string, yield func(name, value string) bool) {
	t.scan(from, prefix, func(i item) bool {
		value, _ := t.tx.loads.Text(&i)
		return yield(i.Key, value)
	})
}

func (t durableTx) ScanLazily(from, prefix string, yield func(name string, value entries.LazyValue) bool) {
	value := &lazyValue{loads: t.tx.loads}
	t.scan(from, prefix, func(i item) bool {
		value.item = i
		return yield(i.Key, value)
	})
}

func (t durableTx) ScanBackward(before, prefix string, yield func(name string, value entries.LazyValue) bool) {
	value := &lazyValue{loads: t.tx.loads}
	span := logged.Span{From: prefix, Before: before, IsReverse: true}
	t.tx.noteRead(t.shard.Items().ScanNewestSpan(span, func(i item) bool {
		value.item = i
		return yield(i.Key, value) && !t.tx.loads.IsSaturated()
	}))
}

func (t durableTx) scan(from, prefix string, yield func(item) bool) {
	visit := func(i item) bool { return strings.HasPrefix(i.Key, prefix) && yield(i) && !t.tx.loads.IsSaturated() }
	if t.tx.onlyReads {
		t.shard.Items().Scan(from, visit)
		return
	}
	t.tx.noteRead(t.shard.Items().ScanNewestValues(from, prefix, visit))
}

func (t durableTx) Put(name, value string) { t.tx.Put(name, value, 0) }

func (t durableTx) PutUntil(name, value string, expires int64) { t.tx.Put(name, value, expires) }

func (t durableTx) Delete(name string) { t.tx.Delete(name) }

// lazyValue implements [entries.LazyValue].
type lazyValue struct {
	loads *logged.Reads
	item  item
}

func (v *lazyValue) Size() int { return v.item.Value.Len() }

func (v *lazyValue) Expires() int64 { return v.item.At }

func (v *lazyValue) IsLost() bool { return v.loads.IsLost(v.item.Value) }

func (v *lazyValue) Read() string {
	value, _ := v.loads.Text(&v.item)
	return value
}

// bookkeeping implements [entries.Searchable] and [entries.Countable] for a shard whose lock the caller has. Neither reads
// a value that may stay on the disk.
type bookkeeping struct{ shard *shard }

func (b bookkeeping) Get(name string) (string, bool) {
	i, exists := b.shard.Items().Newest(name)
	if !exists || i.Deleted {
		return "", false
	}
	return residentValue(i), true
}

func (b bookkeeping) Scan(from, prefix string, yield func(name, value string) bool) {
	b.shard.Items().ScanNewestValues(from, prefix, func(i item) bool { return yield(i.Key, residentValue(i)) })
}

func (b bookkeeping) ScanNames(from string, yield func(name string, isDeleted bool) bool) {
	b.shard.Items().ScanNewest(from, func(i item) bool { return yield(i.Key, i.Deleted) })
}

func (b bookkeeping) Count(from, to string) int { return b.shard.CountNewest(from, to) }

func (b bookkeeping) Bytes(from, to string) int { return b.shard.MeasureNewest(from, to) }

func (b bookkeeping) ResidentBytes(from, to string) int { return b.shard.MeasureResident(from, to) }

func residentValue(i item) string {
	value, isInMemory := i.Value.Text()
	if !isInMemory {
		panic("the bookkeeping of durable keys has read an entry that may stay on the disk")
	}
	return value
}
