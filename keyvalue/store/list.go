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
	parts, err := s.askLeaders(ctx, keyspace, request{op: opList, key: prefix, after: after, limit: limit + 1})
	if err != nil {
		return nil, false, err
	}

	found, more := merge(parts, limit, strings.Compare)
	for _, e := range found {
		list = append(list, valueOf(e))
	}
	return list, more, nil
}

// askLeaders sends a request for all shards of a keyspace to the nodes that serve them, until every node has replied for the
// same layout. It returns all replies, or none.
func (s *Store) askLeaders(ctx context.Context, keyspace string, r request) ([]reply, error) {
	for tried := 0; ; {
		st := s.cfg.Cluster.State()
		k, err := s.keyspace(ctx, st, keyspace)
		if err != nil {
			return nil, err
		}
		rows := st.ReplicasOf(keyspace)
		if _, has := st.Keyspaces.Get(keyspace); !has || len(rows) != k.Shards { // this node is behind, or some shards have no row yet
			if !s.again(ctx, st, 0) {
				return nil, errLeaderless(k, 0)
			}
			continue
		}

		shards := map[string][]replica.ID{}
		for n, row := range rows {
			node := st.NodeWith(row.Leader)
			if k.Multi() {
				node = s.nearest(st, row, tried)
			}
			shards[node] = append(shards[node], replica.IDOf(k, n))
		}
		tried++

		r.keyspace = k.ID
		all, behind, missing := make([]reply, 0, len(shards)), uint64(0), -1
		for node, part := range s.gather(ctx, shards, r) {
			if part.err != nil && !part.waits() {
				return nil, part.err
			}
			if part.waits() && (missing < 0 || node == "") {
				missing, _ = shards[node][0].NumberIn(k)
			}
			all, behind = append(all, part), max(behind, part.behind)
		}
		if missing < 0 {
			return all, nil
		}
		if !s.again(ctx, st, behind) {
			return nil, errLeaderless(k, missing)
		}
	}
}

// gather asks all nodes at once, and returns their replies by node.
func (s *Store) gather(ctx context.Context, shards map[string][]replica.ID, r request) map[string]reply {
	var mu sync.Mutex
	var wg sync.WaitGroup
	all := map[string]reply{}
	for node, list := range shards {
		wg.Go(func() {
			part := r
			part.id, part.listed = list[0], list
			out := make([]reply, 1)
			s.ask(ctx, node, []*request{&part}, out)
			mu.Lock()
			defer mu.Unlock()
			all[node] = out[0]
		})
	}
	wg.Wait()
	return all
}

// merge returns the first entries of sorted lists, and whether there are more. Behind the end of a list that has ended
// early, others may have keys too soon.
func merge(all []reply, limit int, compare func(a, b string) int) (found []*Entry, more bool) {
	last := ""
	for _, part := range all {
		found = append(found, part.entries...)
		if end := part.entries; part.more && (last == "" || compare(end[len(end)-1].Key, last) < 0) {
			last = end[len(end)-1].Key
		}
	}

	slices.SortFunc(found, func(a, b *Entry) int { return compare(a.Key, b.Key) })
	bytes := 0
	for n, e := range found {
		bytes += len(e.Value)
		if n == limit || (last != "" && compare(e.Key, last) > 0) || (n > 0 && bytes > 2*maxAnswerBytes) {
			return found[:n], true
		}
	}
	return found, last != ""
}
