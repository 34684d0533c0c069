package repair

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
)

// maxWalks is how often a walk through all shards begins, if their number changes meanwhile.
const maxWalks = 3

// Measure implements [durablekeys.Sizer].
func (r Repairer) Measure(ctx context.Context, data *fsm.Keyspace, keys durablekeys.KeyRange, limit int) ([]durablekeys.KeySizes, bool, error) {
	b := batch{Repairer: r, group: data.Durable, keyspace: data.ID}
	var list []durablekeys.KeySizes
	err := b.inOneLayout(ctx, func(layout *fsm.Keyspace) error {
		parts, errs := make([][]durablekeys.KeySizes, layout.Shards), make([]error, layout.Shards)
		inParallel(layout.Shards, func(n int) {
			if isOneKey := keys.First != "" && keys.First == keys.Last; !isOneKey || isIn(layout, n, keys.First) {
				parts[n], errs[n] = b.measureShard(ctx, layout, n, keys, limit+1)
			}
		})

		list = slices.Concat(parts...)
		return cmp.Or(errs...)
	})
	if err != nil {
		return nil, false, err
	}

	slices.SortFunc(list, func(a, b durablekeys.KeySizes) int {
		return strings.Compare(entries.HeadName(a.Key), entries.HeadName(b.Key))
	})
	return list[:min(limit, len(list))], len(list) > limit, nil
}

func isIn(layout *fsm.Keyspace, shard int, key string) bool {
	n, _ := sharding.ShardOf(layout, entries.HeadName(key)) // every name has a hash
	return n == shard
}

// measureShard returns the first keys of a range in one shard. If it reaches the limit, the last key may be measured only in part.
func (b batch) measureShard(ctx context.Context, layout *fsm.Keyspace, shard int, keys durablekeys.KeyRange, limit int) (list []durablekeys.KeySizes, _ error) {
	address := entries.KeyInShard(layout, shard)
	for from := ""; ; {
		response, err := b.sendOnce(ctx, address, &entries.Request{Op: entries.Measure, Walk: &entries.Walk{Keys: keys, From: from}})
		if err != nil {
			return nil, err
		}
		rows, next, err := entries.DecodeSizes(response)
		if err != nil {
			return nil, err
		}

		for _, row := range rows {
			if len(list) > 0 && list[len(list)-1].Key == row.Key { // it spans several steps
				list[len(list)-1].Receipts.Add(row.Receipts)
				list[len(list)-1].Deferred += row.Deferred
				list[len(list)-1].Messages.Add(row.Messages)
			} else if row.Sizes != (durablekeys.Sizes{}) && isIn(layout, shard, row.Key) {
				list = append(list, row)
			}
		}
		if from = next; from == "" || len(list) >= limit {
			return list[:min(limit, len(list))], nil
		}
	}
}

// DropResponses implements [durablekeys.Sizer].
func (r Repairer) DropResponses(ctx context.Context, data *fsm.Keyspace) (total durablekeys.Size, err error) {
	b := batch{Repairer: r, group: data.Durable, keyspace: data.ID}
	var mu sync.Mutex
	err = b.inOneLayout(ctx, func(layout *fsm.Keyspace) error {
		errs := make([]error, layout.Shards)
		inParallel(layout.Shards, func(n int) {
			var dropped durablekeys.Size
			dropped, errs[n] = b.dropInShard(ctx, entries.KeyInShard(layout, n))

			mu.Lock()
			defer mu.Unlock()
			total.Add(dropped)
		})
		return cmp.Or(errs...)
	})
	return total, err
}

// dropInShard drops the responses in the shard of a key.
func (b batch) dropInShard(ctx context.Context, address string) (total durablekeys.Size, _ error) {
	for from := ""; ; {
		response, err := b.repeat(ctx, address, &entries.Request{Op: entries.DropResponses, Walk: &entries.Walk{From: from}})
		if err != nil {
			return total, err
		}

		dropped, next, err := entries.DecodeDropped(response)
		total.Add(dropped)
		if from = next; from == "" || err != nil {
			return total, err
		}
	}
}

// inOneLayout calls walk until the keyspace has kept its shards throughout. A reshard would make its cursors skip keys.
// This node's state suffices, because the store addresses each step by it.
func (b batch) inOneLayout(ctx context.Context, walk func(layout *fsm.Keyspace) error) error {
	for range maxWalks {
		before, err := b.layout(ctx)
		if err != nil {
			return err
		}

		walkErr := walk(before)
		after, err := b.layout(ctx)
		if err != nil || after.HasSameShards(before) {
			return cmp.Or(err, walkErr)
		}
	}
	return fsm.Errorf(fsm.Unavailable, "group", b.group, "keeps changing the number of its stored shards").WithHint("try again when that has ended")
}

// layout returns the batch's keyspace as it is now. Only the newest state can say that it is gone.
func (b batch) layout(ctx context.Context) (*fsm.Keyspace, error) {
	if data, exists := b.Cluster.State().DurableData(b.group); exists && data.ID == b.keyspace {
		return data, nil
	}

	st, err := b.Cluster.StrongState(ctx)
	if err != nil {
		return nil, err
	}
	if data, exists := st.DurableData(b.group); exists && data.ID == b.keyspace {
		return data, nil
	}
	return nil, fsm.Errorf(fsm.Conflict, "group", b.group, "has had its durable keys restored or deleted meanwhile")
}
