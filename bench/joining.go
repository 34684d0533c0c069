package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// restAfterWriting lets a cluster tidy up after a million keys were written at once.
const restAfterWriting = 10 * time.Second

// keySystem is a cluster that keeps keys, and that a node can join.
type keySystem interface {
	name() string
	// client returns one that knows which node has a key.
	client() *redis.ClusterClient
	// join adds a node, and returns how many keys were copied to it when it has its part.
	join(ctx context.Context) (copied float64, err error)
	// cpu is the processor time that the cluster has used, and what moves its keys.
	cpu() (time.Duration, error)
}

// fillKeys writes every key once.
func fillKeys(ctx context.Context, o *shardingOptions, s keySystem) (*keyset, error) {
	c := s.client()
	defer func() { _ = c.Close() }()
	keys, begin := newKeyset(o.keys), time.Now()
	if err := keys.write(ctx, c, o.keys); err != nil {
		return nil, fmt.Errorf("write the keys: %w", err)
	}
	o.log("%s: %d keys written in %.1f s", s.name(), o.keys, time.Since(begin).Seconds())
	return keys, pause(ctx, restAfterWriting)
}

// measureJoin adds a node while clients read and write, and compares with the same load before. The processor time of a
// move is what the cluster uses beyond that for the load.
func measureJoin(ctx context.Context, o *shardingOptions, r *report, s keySystem, keys *keyset) error {
	c := s.client()
	defer func() { _ = c.Close() }()
	t := startTraffic(keys, c)
	defer t.end()
	var watch *handovers
	if k, ok := s.(*keyNodes); ok {
		watch = watchHandovers(k, keyspaceShards, fmt.Sprintf("n%d", nodes+1))
		defer watch.end()
		defer k.saveProfiles(ctx, "before", k.nodes[0])()
	}
	if err := pause(ctx, time.Second); err != nil {
		return err
	}
	t.take()
	begun, err := s.cpu()
	if err != nil {
		return err
	}
	if err := pause(ctx, o.window); err != nil {
		return err
	}
	quiet := t.take()
	before, err := s.cpu()
	if err != nil {
		return err
	}
	begin := time.Now()
	ctx, cancel := context.WithTimeout(ctx, moveDeadline)
	defer cancel()
	copied, err := s.join(ctx)
	if err != nil {
		return err
	}
	took := time.Since(begin)
	after, err := s.cpu()
	if err != nil {
		return err
	}
	moving := t.take()
	t.end()
	if watch != nil {
		waits := watch.end()
		o.log("%d hand-overs probed: %s", len(waits), describeLatency(waits))
		r.add(ours, key{"a node joins", "hand-over of a shard, p99", "ms", median}, ms(quantile(waits, 0.99)))
	}
	lost, err := keys.lost(ctx, c)
	if err != nil {
		return err
	}
	add := func(name, unit string, v float64) { r.add(s.name(), key{"a node joins", name, unit, median}, v) }
	usual := (before - begun).Seconds() / o.window.Seconds() // of a core
	moved := (after - before).Seconds() - usual*took.Seconds()
	add(rowCopiedKey, "µs", 1e6*moved/copied)
	add("time a key that was copied", "µs", float64(took.Microseconds())/copied)
	add("until the node has its part", "s", took.Seconds())
	add("requests that failed", "", float64(moving.failed))
	add("reads of an old value", "", float64(moving.old))
	add("keys lost", "", float64(lost))
	compare := func(what string, without, with []time.Duration) {
		slices.Sort(without)
		slices.Sort(with)
		o.log("%s: %s without a move: %s; with it: %s", s.name(), what, describeLatency(without), describeLatency(with))

		calm, p99 := quantile(without, 0.99), quantile(with, 0.99)
		add(what+" p99 without a move", "ms", ms(calm))
		add(what+" p99", "ms", ms(p99))
		add(what+" p99, to that without a move", "×", float64(p99)/float64(calm))
	}
	compare("reads", quiet.reads, moving.reads)
	compare("writes", quiet.writes, moving.writes)
	o.log("%s: %.0f keys copied in %.1f s with %.1f s of CPU, beside %.2f cores for all else; %d requests, %d failed %s",
		s.name(), copied, took.Seconds(), moved, usual, moving.requests(), moving.failed, moving.text)
	return errors.Join(o.saveRequests(s.name()+"-before", quiet), o.saveRequests(s.name()+"-joining", moving))
}

// describeLatency summarizes sorted durations.
func describeLatency(sorted []time.Duration) string {
	return fmt.Sprintf("p50 %.1f ms, p99 %.1f ms, worst %.1f ms", ms(quantile(sorted, 0.5)), ms(quantile(sorted, 0.99)), ms(quantile(sorted, 1)))
}

// saveRequests writes a line for each request beside the profiles, if those are asked for.
func (o *shardingOptions) saveRequests(name string, s seen) error {
	if o.profiles == "" {
		return nil
	}

	text := []byte("due_unix_us,took_us,write,failed\n")
	for _, r := range s.timeline {
		text = fmt.Appendf(text, "%d,%d,%t,%t\n", r.due.UnixMicro(), r.took.Microseconds(), r.isWrite, r.hasFailed)
	}
	return os.WriteFile(filepath.Join(o.profiles, strings.ReplaceAll(name, " ", "-")+".csv"), text, 0o644)
}

// measureDeath kills a node that does not come back.
func measureDeath(ctx context.Context, o *shardingOptions, r *report, k *keyNodes, keys *keyset) error {
	c := k.client()
	defer func() { _ = c.Close() }()
	t := startTraffic(keys, c)
	defer t.end()
	if err := pause(ctx, time.Second); err != nil {
		return err
	}
	begin := time.Now()
	if err := k.nodes[1].kill(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, moveDeadline)
	defer cancel()
	if err := k.settled(ctx, "default", nodes); err != nil {
		return err
	}
	took := time.Since(begin)
	t.end()
	s := t.take()
	slices.Sort(s.reads)
	o.log("after the death of a node: %d requests, %d failed %s; reads p99 %.1f ms", s.requests(), s.failed, s.text, ms(quantile(s.reads, 0.99)))
	lost, err := keys.lost(ctx, c)
	if err != nil {
		return err
	}
	r.add(ours, key{"a node dies", "all copies again after a death", "s", median}, took.Seconds())
	r.add(ours, key{"a node dies", "keys lost after a death", "", median}, float64(lost))
	r.add(ours, key{"a node dies", "requests that failed after a death", "", median}, float64(s.failed))
	r.add(ours, key{"a node dies", "reads p99 after a death", "ms", median}, ms(quantile(s.reads, 0.99)))
	return o.saveRequests(ours+"-death", s)
}
