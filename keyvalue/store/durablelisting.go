package store

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
)

// ReadDurableShard is [Store.ReadShard] for the heads, values and index entries of the durable keys that have a prefix. They come in
// the order of those keys, so a reader needs memory for one key only.
func (s *Store) ReadDurableShard(ctx context.Context, k *fsm.Keyspace, shard int, prefix string, take func([]*Entry) error) error {
	return s.readPages(ctx, k, pageRequest{shard: shard, prefix: prefix, isByDurableKey: true}, take)
}

// listDurable returns the entries of [Store.ReadDurableShard] that are live at a time.
func (f frozenTable) listDurable(prefix string, now int64) listing {
	type keyedIndex struct {
		key   string
		index int
	}

	all := f.list("", now)
	var order []keyedIndex
	for index := range all.count {
		key, role := entries.RoleOf(all.at(index).Key)
		if (role == entries.HeadRole || role == entries.ValueRole || role == entries.IndexRole) && strings.HasPrefix(key, prefix) {
			order = append(order, keyedIndex{key, index})
		}
	}

	slices.SortFunc(order, func(a, b keyedIndex) int { return cmp.Compare(a.key, b.key) })
	return listing{count: len(order), at: func(n int) item { return all.at(order[n].index) }, table: f}
}
