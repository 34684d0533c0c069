package store

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/rpc"
)

// countTimeout is short, because a page waits for the counts of the nodes that do respond.
const countTimeout = 2 * time.Second

// ledCounts counts the durable keys in the shards of one keyspace that one store leads.
type ledCounts struct {
	durablekeys.Counts
	Shards []int `json:"shards"`
	// Of is the number of the keyspace's shards, as that store knows it.
	Of int `json:"of"`
}

// CountDurableKeys implements [durablekeys.Counter].
func (s *Store) CountDurableKeys(ctx context.Context) (list []durablekeys.Census) {
	st := s.cfg.Cluster.State()
	var all []*fsm.Keyspace
	leaders := map[uint64]bool{}
	for name, k := range st.ListedKeyspaces() {
		if !k.IsDurableData() || k.Staged != nil {
			continue
		}

		all = append(all, k)
		for _, row := range st.ReplicasOf(name) {
			leaders[row.Leader] = true
		}
	}

	parts := s.askForCounts(ctx, st, leaders)
	for _, k := range all {
		list = append(list, sumCounts(k, parts[k.ID]))
	}
	return list
}

// askForCounts returns the counts of some stores, by the ID of the keyspace. It leaves out the stores that do not respond.
func (s *Store) askForCounts(ctx context.Context, st *fsm.State, stores map[uint64]bool) map[uint64][]ledCounts {
	var mu sync.Mutex
	var wg sync.WaitGroup
	parts := map[uint64][]ledCounts{}
	for store := range stores {
		node := st.NodeWith(store)
		if node == "" {
			continue
		}

		wg.Go(func() {
			byKeyspace, err := callCountDurable.Ask(ctx, s.cfg.Cluster.Call, node, rpc.None{})
			if err != nil {
				return
			}

			mu.Lock()
			defer mu.Unlock()
			for id, part := range byKeyspace {
				parts[id] = append(parts[id], part)
			}
		})
	}

	wg.Wait()
	return parts
}

// sumCounts adds up the stores' counts of a keyspace. It leaves out a part that could count a key twice: one of another
// layout, or with a shard that an earlier part has.
func sumCounts(k *fsm.Keyspace, parts []ledCounts) durablekeys.Census {
	total := durablekeys.Census{Group: k.Durable}
	counted := map[int]bool{}
	for _, part := range parts {
		if part.Of != k.Shards || slices.ContainsFunc(part.Shards, func(n int) bool { return counted[n] }) {
			continue
		}

		total.Add(part.Counts)
		for _, n := range part.Shards {
			counted[n] = true
		}
	}

	total.IsComplete = len(counted) == k.Shards
	return total
}

// serveCountDurable counts the durable keys in the shards that this store leads, by the ID of their keyspace.
func (s *Store) serveCountDurable(context.Context, rpc.None) (map[uint64]ledCounts, error) {
	e := s.engine.Load()
	if e == nil {
		return nil, errClosed()
	}

	now := e.cluster.Now()
	byKeyspace := map[uint64]ledCounts{}
	e.each(func(s *shard) {
		if !s.countsDurableKeys() {
			return
		}

		part := byKeyspace[s.id.Keyspace]
		part.Add(entries.Count(bookkeeping{s}, now))
		part.Shards = append(part.Shards, s.number)
		part.Of = s.keyspace.Shards
		byKeyspace[s.id.Keyspace] = part
	})
	return byKeyspace, nil
}

// countsDurableKeys reports whether the shard has durable keys, and this store is the one that counts them.
func (s *shard) countsDurableKeys() bool {
	return s.keyspace != nil && s.keyspace.IsDurableData() && !s.isReshardTarget() && s.speaks()
}

// MeasureIndexes returns, by group, the index entries in the shards that this store leads.
func (s *Store) MeasureIndexes() map[string]durablekeys.Size {
	e := s.engine.Load()
	if e == nil {
		return nil
	}

	byGroup := map[string]durablekeys.Size{}
	e.each(func(s *shard) {
		if !s.countsDurableKeys() || s.isStaged() {
			return
		}

		size := byGroup[s.keyspace.Durable]
		size.Add(entries.MeasureIndexes(bookkeeping{s}))
		byGroup[s.keyspace.Durable] = size
	})
	return byGroup
}
