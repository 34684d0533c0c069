package repair

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
)

// Backlogs implements [durablekeys.Repairer].
func (r Repairer) Backlogs(ctx context.Context, data *fsm.Keyspace, q durablekeys.BacklogQuery) ([]durablekeys.Backlog, error) {
	b := batch{Repairer: r, group: data.Durable, keyspace: data.ID}

	var list []durablekeys.Backlog
	err := b.inOneLayout(ctx, func(layout *fsm.Keyspace) error {
		parts, errs := make([][]durablekeys.Backlog, layout.Shards), make([]error, layout.Shards)
		inParallel(layout.Shards, func(n int) { parts[n], errs[n] = b.backlogsIn(ctx, layout, n, q) })
		list = slices.Concat(parts...)
		return cmp.Or(errs...)
	})
	if err != nil {
		return nil, err
	}
	return firstBacklogs(list, q), nil
}

// backlogsIn returns the keys of one shard that a query selects. A ranking walks the whole shard, and holds one step at a time.
func (b batch) backlogsIn(ctx context.Context, layout *fsm.Keyspace, shard int, q durablekeys.BacklogQuery) (list []durablekeys.Backlog, _ error) {
	step := durablekeys.Query{Limit: q.Limit}
	if q.IsRanking {
		step.Limit = math.MaxInt32
	}

	address := entries.KeyInShard(layout, shard)
	for after := q.After; ; {
		walk := &entries.Walk{Keys: durablekeys.KeyRange{After: after}}
		response, err := b.sendOnce(ctx, address, &entries.Request{Op: entries.ListBacklogs, Walk: walk, Query: step})
		if err != nil {
			return nil, err
		}
		rows, hasMore, err := entries.DecodeBacklogs(response)
		if err != nil {
			return nil, err
		}

		for _, row := range rows {
			after = row.Key
			if isIn(layout, shard, row.Key) {
				list = append(list, row)
			}
		}
		list = firstBacklogs(list, q)
		if !hasMore || (!q.IsRanking && len(list) == q.Limit) {
			return list, nil
		}
	}
}

// firstBacklogs sorts keys as a query asks, and cuts them to its limit.
func firstBacklogs(list []durablekeys.Backlog, q durablekeys.BacklogQuery) []durablekeys.Backlog {
	slices.SortFunc(list, func(a, b durablekeys.Backlog) int {
		if q.IsRanking && a.Count != b.Count {
			return cmp.Compare(b.Count, a.Count)
		}
		return strings.Compare(entries.HeadName(a.Key), entries.HeadName(b.Key))
	})
	return list[:min(len(list), q.Limit)]
}
