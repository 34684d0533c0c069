package store

import (
	"context"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/sharding/logged"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// turnSnapshot implements [turns.Snapshot]. It shares the shard's memory until a write changes that, and delays no write.
type turnSnapshot struct {
	content replica.Frozen
	values  *logged.Reader
	shard   logged.Shard
	release func()
}

// snapshotOf freezes the newest entries of a shard, whose lock the caller has.
func (e *engine) snapshotOf(s *shard) turnSnapshot {
	content := s.FreezeAll()
	return turnSnapshot{content: content, values: e.values, shard: s.loggedID(), release: e.turnHolds.Add(content.Items().Oldest())}
}

// Read implements [turns.Snapshot].
func (s turnSnapshot) Read(ctx context.Context, run func(entries.Values) error) error {
	loads := s.values.Begin(s.shard)
	loads.IsFrozen = true
	value := &lazyValue{loads: loads}
	scan := entries.Scanner(func(span logged.Span, yield func(string, entries.LazyValue) bool) {
		s.content.ScanSpan(span, func(i item) bool {
			value.item = i
			return yield(i.Key, value) && !loads.IsSaturated()
		})
	})

	for {
		err := run(scan)
		if loads.IsComplete() {
			return err
		}

		err = loads.Load(ctx)
		if logged.IsDropped(err) {
			return turns.ErrSnapshotDropped
		}
		if err != nil {
			return explain(err)
		}
	}
}

// Release implements [turns.Snapshot].
func (s turnSnapshot) Release() { s.release() }
