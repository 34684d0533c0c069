package demo

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	keyspaceName  = "orders"
	keysWritten   = 100_000
	keyWriters    = 64
	keyClients    = 8
	keysPerClient = 100
	keysListed    = 1000
)

// playShards writes keys, adds a node, kills another one, and verifies every key.
func (s *story) playShards(ctx context.Context) error {
	if err := inOrder(ctx, s.form, s.openUI, s.fillKeyspace); err != nil {
		return err
	}
	t := &traffic{story: s}
	t.begin(ctx)
	err := inOrder(ctx, t.join, t.killOne)
	t.end()
	if err != nil {
		return err
	}
	return s.verifyKeys(ctx, keysWritten)
}

func demoKey(n int) string { return fmt.Sprintf("order-%06d", n) }

func demoValue(n int) string { return strconv.Itoa(n * 7919) }

// fillKeyspace makes a keyspace and writes its keys.
func (s *story) fillKeyspace(ctx context.Context) error {
	s.chapter(fmt.Sprintf("Create a keyspace of 1024 shards with three replicas each, and write %d keys", keysWritten))
	return s.writeKeys(ctx, fsm.Keyspace{Name: keyspaceName}, keysWritten)
}

// writeKeys creates a keyspace with so many keys.
func (s *story) writeKeys(ctx context.Context, keyspace fsm.Keyspace, count int) error {
	c := s.fleet.client
	if _, err := c.PutKeyspace(ctx, keyspace); err != nil {
		return err
	}
	at := time.Now()
	var next atomic.Int64
	var wg sync.WaitGroup
	failed := make([]error, keyWriters)
	for w := range keyWriters {
		wg.Go(func() {
			for n := int(next.Add(1)) - 1; n < count && failed[w] == nil; n = int(next.Add(1)) - 1 {
				// To write the same value again does no harm here, if the outcome is not known.
				failed[w] = s.until(ctx, "a write", func() (bool, error) {
					_, err := c.PutKey(ctx, keyspaceName, demoKey(n), []byte(demoValue(n)), 0)
					return err == nil, err
				})
			}
		})
	}
	wg.Wait()
	if err := errors.Join(failed...); err != nil {
		return err
	}
	took := time.Since(at)
	s.say("%d keys written in %s; every key is on disk on all its replicas", count, round(took))
	s.fact("keys written               %.0f per second over HTTP", float64(count)/took.Seconds())
	return s.placed(ctx, nodeCount)
}

// placed waits until all shards are where they should be, on so many nodes, and says so.
func (s *story) placed(ctx context.Context, nodes int) error {
	var st *client.KeyspaceStatus
	err := s.until(ctx, "the shards to settle", func() (ok bool, err error) {
		if st, err = s.fleet.client.KeyspaceStatus(ctx, keyspaceName); err != nil {
			return false, err
		}
		holding := 0
		for _, n := range st.Nodes {
			if n.Replicas > 0 {
				holding++
			}
		}
		return st.Settled == st.Shards && holding == nodes, fmt.Errorf("%d of %d shards settled on %d nodes", st.Settled, st.Shards, holding)
	})
	if err != nil {
		return err
	}
	for _, n := range st.Nodes {
		s.say("%s leads %d shards and has %d replicas", n.Node, n.Leads, n.Replicas)
	}
	return nil
}

// traffic reads and writes keys all the time.
type traffic struct {
	*story
	pause    time.Duration // of each client between its rounds
	stop     context.CancelFunc
	wg       sync.WaitGroup
	requests atomic.Int64
	unknown  atomic.Int64
	slowest  atomic.Int64 // in nanoseconds
	mu       sync.Mutex
	wrong    error
}

func (t *traffic) begin(ctx context.Context) {
	ctx, t.stop = context.WithCancel(ctx)
	for w := range keyClients {
		t.wg.Go(func() { t.work(ctx, w) })
	}
}

// work writes the numbers of its rounds, and reads what it wrote the round before.
func (t *traffic) work(ctx context.Context, worker int) {
	c := t.fleet.client
	var sure [keysPerClient]int // 0 while nothing is, or after a write whose outcome is not known
	for n := 1; ctx.Err() == nil; n++ {
		at := n % keysPerClient
		key := fmt.Sprintf("traffic-%d-%d", worker, at)
		began := time.Now()
		value, _, err := c.GetKey(ctx, keyspaceName, key)
		if err != nil && sure[at] != 0 && ctx.Err() == nil {
			t.unknown.Add(1)
		}
		if err == nil && sure[at] != 0 && string(value) != strconv.Itoa(sure[at]) {
			t.mu.Lock()
			t.wrong = fmt.Errorf("%s is %s, but %d was acknowledged", key, value, sure[at])
			t.mu.Unlock()
		}
		sure[at] = 0
		if _, err := c.PutKey(ctx, keyspaceName, key, []byte(strconv.Itoa(n)), 0); err == nil {
			sure[at] = n
		} else if ctx.Err() == nil {
			t.unknown.Add(1)
		}
		t.requests.Add(2)
		if took := int64(time.Since(began)); ctx.Err() == nil && took > t.slowest.Load() {
			t.slowest.Store(took)
		}
		if t.pause > 0 {
			async.Sleep(ctx, t.pause)
		}
	}
}

// report says what the clients have seen since the last report.
func (t *traffic) report(what string) error {
	requests, unknown, slowest := t.requests.Swap(0), t.unknown.Swap(0), time.Duration(t.slowest.Swap(0))
	t.say("%d concurrent reads and writes: none incorrect, %d without a response; the slowest pair took %s", requests, unknown, round(slowest))
	t.fact("%-26s %d requests, slowest pair %s", what, requests, round(slowest))
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.wrong
}

// join adds a node, which gets its part of the shards.
func (t *traffic) join(ctx context.Context) error {
	t.chapter("Add a fourth node while clients read and write")
	if !async.Sleep(ctx, time.Second) {
		return context.Cause(ctx)
	}
	at := time.Now()
	if err := t.fleet.spare.start(); err != nil {
		return err
	}
	if err := t.placed(ctx, nodeCount+1); err != nil {
		return err
	}
	t.say("the new node has its share of the shards %s after it started", round(time.Since(at)))
	t.fact("node added                 %s until all shards are settled", round(time.Since(at)))
	return t.report("  client traffic")
}

// killOne ends a node for good. The others get its replicas.
func (t *traffic) killOne(ctx context.Context) error {
	t.chapter("Kill a node with SIGKILL, permanently")
	victim := t.fleet.agents[1]
	at := time.Now()
	if err := victim.kill(); err != nil {
		return err
	}
	t.say("%s is dead; the other nodes wait 10 s before re-replicating its shards", victim.name)
	if err := t.placed(ctx, nodeCount); err != nil {
		return err
	}
	t.say("every shard has three replicas again %s after the kill", round(time.Since(at)))
	t.fact("node lost                  %s until every shard has three replicas again", round(time.Since(at)))
	return t.report("  client traffic")
}

func (t *traffic) end() {
	t.stop()
	t.wg.Wait()
}

// verifyKeys reads every key.
func (s *story) verifyKeys(ctx context.Context, count int) error {
	s.chapter("Read back every key")
	return s.checkKeys(ctx, count)
}

// checkKeys fails unless the keyspace has exactly the keys and values that were written.
func (s *story) checkKeys(ctx context.Context, count int) error {
	at, found := time.Now(), 0
	list := func(ctx context.Context, opts ...client.Option) (*client.List[client.KeyValue], error) {
		return s.fleet.client.ListKeys(ctx, keyspaceName, "order-", opts...)
	}
	for v, err := range client.Pages(ctx, list, client.WithLimit(keysListed)) {
		if err != nil {
			return err
		}
		if v.Key != demoKey(found) || v.Value != demoValue(found) {
			return fmt.Errorf("got key %s with value %q, want key %s with value %s", v.Key, v.Value, demoKey(found), demoValue(found))
		}
		found++
	}
	if found != count {
		return fmt.Errorf("found %d keys, but %d were written", found, count)
	}
	s.say("all %d keys have the correct value, read in %s", found, round(time.Since(at)))
	s.fact("keys lost                  0 of %d", found)
	return nil
}
