package replica

import (
	"cmp"

	"github.com/pacelinehq/paceline/sharding/keytree"
	"github.com/pacelinehq/paceline/sharding/logged"
)

// Frozen is what was committed of a shard at one moment. It never changes, so it is read without the shard's lock.
type Frozen struct {
	table *table
	cause cause // only if it is to be set aside
}

// Freeze returns what is committed now. Nothing is copied before the shard changes.
func (r *Replica) Freeze() Frozen { return Frozen{table: r.table.clone(r.table.known)} }

// FreezeAll is [Replica.Freeze] with the entries that are not known to be committed. They may have been acknowledged.
func (r *Replica) FreezeAll() Frozen { return Frozen{table: r.table.clone(r.table.high())} }

// Items returns the entries without reading their values.
func (f Frozen) Items() logged.Frozen { return frozenItems{f.table} }

// frozenItems implements [logged.Frozen].
type frozenItems struct{ table *table }

func (f frozenItems) Ascend(from string, yield func(item) bool) { f.table.ascend(from, yield) }

func (f frozenItems) ByRevision(prefix string, now int64) (count int, at func(index int) item) {
	list := f.table.keys.List(prefix, now, func(r keytree.Ref) uint64 { return cmp.Or(r.Extra()[0], r.Number()) })
	return list.Len(), func(index int) item { return unpack(list.At(index)) }
}

func (f frozenItems) Oldest() uint64 { return f.table.oldestSpot }
