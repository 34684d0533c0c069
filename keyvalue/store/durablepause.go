package store

import (
	"context"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
)

// ListPaused implements [durablekeys.Inspector].
func (d durableKeys) ListPaused(ctx context.Context, group, prefix, after string, limit int) (keys []string, hasMore bool, err error) {
	data, err := d.data(ctx, group, fsm.NotFound)
	if err != nil {
		return nil, false, err
	}

	if after != "" {
		after = entries.PauseName(after)
	}
	pauses, hasMore, err := d.store.List(ctx, data.Name, entries.PausePrefix(prefix), after, limit)
	if err != nil {
		return nil, false, err
	}

	for _, pause := range pauses {
		key, err := entries.PausedKey(pause.Key)
		if err != nil {
			return nil, false, err
		}
		keys = append(keys, key)
	}
	return keys, hasMore, nil
}

// CountPaused implements [scheduler.Store].
func (d durableKeys) CountPaused() map[string]int {
	e := d.store.engine.Load()
	if e == nil {
		return nil
	}

	byGroup := map[string]int{}
	e.each(func(s *shard) {
		if s.keyspace == nil || !s.keyspace.IsDurableData() || s.isStaged() || s.isReshardTarget() || !s.speaks() {
			return
		}
		if count := entries.CountPauses(bookkeeping{s}); count > 0 {
			byGroup[s.keyspace.Durable] += count
		}
	})
	return byGroup
}
