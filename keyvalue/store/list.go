package store

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/pacelinehq/paceline/sharding/replica"
)

// List returns the first values whose keys begin with a prefix and come after another key, and whether there
// are more. Each shard is read at one moment, but not all at the same.
func (s *Store) List(ctx context.Context, keyspace, prefix, after string, limit int) (list []Value, more bool, err error) {
	for tried := 0; ; {
		st := s.cfg.Cluster.State()
		k, err := s.keyspace(ctx, st, keyspace)
		if err != nil {
			return nil, false, err
		}
		if _, has := st.Keyspaces.Get(keyspace); !has { // this node is behind
			if !s.again(ctx, st, 0) {
				return nil, false, errLeaderless(k, 0)
			}
			continue
		}
		shards := map[string][]replica.ID{}
		for n, row := range st.ReplicasOf(keyspace) {
			node := st.NodeWith(row.Leader)
			if k.Multi() {
				node = s.nearest(st, row, tried)
			}
			shards[node] = append(shards[node], replica.IDOf(k, n))
		}
		tried++
		all := s.gather(ctx, shards, request{op: opList, keyspace: k.ID, key: prefix, after: after, limit: limit + 1})
		behind, waits := uint64(0), false
		for _, part := range all {
			if part.err != nil && part.err != errWaits {
				return nil, false, part.err
			}
			waits, behind = waits || part.err != nil, max(behind, part.behind)
		}
		if !waits {
			list, more = cut(all, limit)
			return list, more, nil
		}
		if !s.again(ctx, st, behind) {
			return nil, false, errLeaderless(k, 0)
		}
	}
}

// gather asks all nodes at once.
func (s *Store) gather(ctx context.Context, shards map[string][]replica.ID, r request) (all []reply) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	for node, list := range shards {
		wg.Go(func() {
			part := r
			part.id, part.listed = list[0], list
			out := make([]reply, 1)
			s.ask(ctx, node, []*request{&part}, out)
			mu.Lock()
			defer mu.Unlock()
			all = append(all, out...)
		})
	}
	wg.Wait()
	return all
}

// cut merges lists. Behind the end of one that has ended early, others may have keys too soon.
func cut(all []reply, limit int) (list []Value, more bool) {
	var found []*Entry
	last := ""
	for _, part := range all {
		found = append(found, part.entries...)
		if end := part.entries; part.more && (last == "" || end[len(end)-1].Key < last) {
			last = end[len(end)-1].Key
		}
	}
	slices.SortFunc(found, func(a, b *Entry) int { return strings.Compare(a.Key, b.Key) })
	bytes := 0
	for n, e := range found {
		bytes += len(e.Value)
		if n == limit || (last != "" && e.Key > last) || (n > 0 && bytes > 2*maxAnswerBytes) {
			return list, true
		}
		list = append(list, valueOf(e))
	}
	return list, last != ""
}
