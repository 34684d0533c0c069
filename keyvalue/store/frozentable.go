package store

import (
	"cmp"
	"context"
	"iter"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/aside"
	"github.com/pacelinehq/paceline/sharding/logged"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// frozenTable is what a shard had at one moment, with the opening of the log that has its values.
type frozenTable struct {
	logged.Frozen
	e     *engine
	shard logged.Shard
	// release lets the cleaner drop the table's records.
	release func()
	// freedBefore is [diskSpace.freed] at the freeze.
	freedBefore int64
	// overtaken is the kind of a read's error after the cleaner has dropped the records all the same.
	overtaken fsm.Kind
}

// freeze holds the records of a frozen replica until their release. The caller has the shard's lock.
func (e *engine) freeze(s *shard, content replica.Frozen) frozenTable {
	items := content.Items()
	return frozenTable{
		Frozen: items, e: e, shard: s.loggedID(), release: e.values.Holds.Add(items.Oldest()),
		freedBefore: e.space.freed.Load(), overtaken: fsm.Unavailable,
	}
}

// load returns items of the table as entries. Its caller has no lock.
func (f frozenTable) load(ctx context.Context, items ...item) ([]*Entry, error) {
	list, err := f.e.load(ctx, f.shard, items)
	if logged.IsDropped(err) {
		return nil, f.e.space.errOvertaken(f.overtaken, f.freedBefore)
	}
	return list, err
}

// load returns items of a shard as entries. Its caller has no lock.
func (e *engine) load(ctx context.Context, shard logged.Shard, items []item) ([]*Entry, error) {
	if err := e.values.Load(ctx, shard, items); err != nil {
		return nil, explain(err)
	}

	list := make([]*Entry, len(items))
	for n := range items {
		list[n] = replica.EntryOf(items[n], nil)
	}
	return list, nil
}

// list returns the values that have a prefix and are live at a time.
func (f frozenTable) list(prefix string, now int64) listing {
	count, at := f.ByRevision(prefix, now)
	return listing{count: count, at: at, table: f}
}

// save sets the table aside. The saver gets the number of its entries, so that it can tell a failed read from the end.
func (f frozenTable) save(ctx context.Context, origin aside.Origin) error {
	f.Ascend("", func(item) bool {
		origin.Entries++
		return true
	})

	var unread error
	var all iter.Seq[*Entry] = func(yield func(*Entry) bool) {
		f.Ascend("", func(i item) bool {
			list, err := f.load(ctx, i)
			if err != nil {
				unread = err
			}
			return err == nil && yield(list[0])
		})
	}

	err := f.e.setAside(origin, all)
	return cmp.Or(unread, err)
}
