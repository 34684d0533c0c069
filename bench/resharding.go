package main

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"
)

// The rows with the processor time for one key, in a reshard and in a join.
const (
	rowMovedKey  = "CPU a key that was moved"
	rowCopiedKey = "CPU a key that was copied"
)

// layout is the body of a request to reshard.
type layout struct {
	Strategy string   `json:"strategy,omitempty"`
	Shards   int      `json:"shards,omitempty"`
	Splits   []string `json:"splits,omitempty"`
}

// reshardResult is what is read of a keyspace's last reshard.
type reshardResult struct {
	State, Reason, Paused string
	Keys                  int
}

// measureReshards merges the shards of a hash keyspace, and then moves a boundary between two of eight ranges.
func measureReshards(ctx context.Context, o *shardingOptions, r *report) error {
	k, err := startKeyNodes(ctx, o, nodes)
	if err != nil {
		return err
	}
	defer k.stop()
	keys, err := fillKeys(ctx, o, k)
	if err != nil {
		return err
	}

	cluster := k.client()
	defer func() { _ = cluster.Close() }()
	if err := measureReshard(ctx, o, r, "1,024 shards to 256", k, keys, cluster, layout{Shards: keyspaceShards / 4}); err != nil {
		return err
	}

	const ranges = 8
	even := layout{Strategy: "range"}
	for n := 1; n < ranges; n++ {
		even.Splits = append(even.Splits, keyName(n*o.keys/ranges))
	}
	if _, err := k.reshard(ctx, even); err != nil {
		return err
	}
	if err := pause(ctx, restAfterWriting); err != nil {
		return err
	}

	plain := k.nodes[0].plain(attemptDeadline) // ranges have no map of slots
	defer func() { _ = plain.Close() }()
	moved := layout{Splits: slices.Clone(even.Splits)}
	moved.Splits[0] = keyName(o.keys / ranges / 2)
	return measureReshard(ctx, o, r, "a boundary moves", k, keys, plain, moved)
}

// measureReshard changes the layout while clients read and write. Its processor time is counted as in [measureJoin].
func measureReshard(ctx context.Context, o *shardingOptions, r *report, name string, k *keyNodes, keys *keyset, c redis.Cmdable, to layout) error {
	t := startTraffic(keys, c)
	defer t.end()
	usual, err := cpuDuring(k, func() error { return pause(ctx, o.window) })
	if err != nil {
		return err
	}
	t.take()

	var result reshardResult
	begin := time.Now()
	used, err := cpuDuring(k, func() (err error) {
		defer k.saveProfiles(ctx, "resharding", k.nodes[0])()
		result, err = k.reshard(ctx, to)
		return err
	})
	if err != nil {
		return err
	}
	took := time.Since(begin)

	t.end()
	during := t.take()
	lost, err := keys.lost(ctx, c)
	if err != nil {
		return err
	}
	paused, err := time.ParseDuration(result.Paused)
	if err != nil {
		return err
	}

	slices.Sort(during.reads)
	slices.Sort(during.writes)
	extra := used.Seconds() - usual.Seconds()/o.window.Seconds()*took.Seconds()
	o.log("%s: %d keys in %.1f s; %d requests, %d failed %s; reads %s; writes %s",
		name, result.Keys, took.Seconds(), during.requests(), during.failed, during.text, describeLatency(during.reads), describeLatency(during.writes))

	add := func(row, unit string, v float64) { r.add(ours, key{name, row, unit, median}, v) }
	add(rowMovedKey, "µs", 1e6*extra/float64(result.Keys))
	add("until the switch", "s", took.Seconds())
	add("writes paused, by its own account", "ms", ms(paused))
	add("longest wait of a write", "ms", ms(quantile(during.writes, 1)))
	add("requests that failed", "", float64(during.failed))
	add("reads of an old value", "", float64(during.old))
	add("keys lost", "", float64(lost))
	return nil
}

// compareReshards sets the peer's cost of a key beside that of each reshard. Redis Cluster's slots are fixed, so it
// moves keys only between nodes, as in a join.
func compareReshards(r *report) {
	joining := r.values[key{"a node joins", rowCopiedKey, "µs", median}][r.peer]
	for _, k := range r.keys {
		if k.name == rowMovedKey && len(joining) > 0 {
			r.values[k][r.peer] = joining
		}
	}
}

func cpuDuring(s keySystem, do func() error) (time.Duration, error) {
	before, err := s.cpu()
	if err != nil {
		return 0, err
	}
	if err := do(); err != nil {
		return 0, err
	}

	after, err := s.cpu()
	return after - before, err
}

// reshard gives the keyspace a layout, and returns when its shards are where they should be.
func (k *keyNodes) reshard(ctx context.Context, to layout) (reshardResult, error) {
	ctx, cancel := context.WithTimeout(ctx, moveDeadline)
	defer cancel()
	if err := k.call(ctx, http.MethodPost, clusterKeys+"/reshard", to, nil); err != nil {
		return reshardResult{}, err
	}

	var keyspace struct{ Reshard reshardResult }
	err := poll(ctx, 100*time.Millisecond, func() bool {
		keyspace.Reshard = reshardResult{}
		err := k.call(ctx, http.MethodGet, clusterKeys+"?consistency=strong", nil, &keyspace)
		return err == nil && (keyspace.Reshard.Paused != "" || keyspace.Reshard.Reason != "")
	})
	if err != nil {
		return keyspace.Reshard, err
	}
	if keyspace.Reshard.Reason != "" {
		return keyspace.Reshard, fmt.Errorf("the reshard was aborted: %s", keyspace.Reshard.Reason)
	}
	return keyspace.Reshard, k.settled(ctx, "default", len(k.nodes))
}
