package store_test

import (
	"context"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
	"github.com/pacelinehq/paceline/sharding"
)

// keyWaiter reads and awaits the key "lock" as the API does, until it has another revision.
type keyWaiter struct {
	done  chan struct{}
	reads int
}

func startWaiter(t *testing.T, s *store.Store, revision uint64) *keyWaiter {
	w := &keyWaiter{done: make(chan struct{})}
	go func() {
		defer close(w.done)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		for ctx.Err() == nil {
			s.Await(ctx, "orders", "lock", revision)
			w.reads++
			if v, err := s.Get(ctx, "orders", "lock"); err == nil && v.Revision != revision {
				return
			}
		}
	}()
	return w
}

func leaderOfLock(w *storetest.World) string {
	st := w.State()
	k, _ := st.Keyspaces.Get("orders")
	shard, _ := sharding.ShardOf(k, "lock")
	row, _ := st.ReplicasAt("orders", shard)
	return st.NodeWith(row.Leader)
}

// All times are virtual. The change comes between two renewals of the watch, so only a notice can be quick.
func TestAwait(t *testing.T) {
	const quiet, notice = 10*time.Second + 300*time.Millisecond, 50 * time.Millisecond
	multi := fsm.Keyspace{Name: "orders", Shards: shards, Replication: fsm.Multi}

	overwrite := func(t *testing.T, w *storetest.World) {
		if err := putWithin(t, 30*time.Second, w.Nodes()[leaderOfLock(w)], "orders", "lock", "other"); err != nil {
			t.Fatal(err)
		}
	}
	release := func(t *testing.T, w *storetest.World) {
		if _, err := w.Nodes()["n1"].Store.Delete(t.Context(), "orders", "lock", nil); err != nil {
			t.Fatal(err)
		}
	}

	for name, c := range map[string]struct {
		keyspace  fsm.Keyspace
		isAbsent  bool
		ttl       time.Duration
		meanwhile func(*testing.T, *storetest.World)
		change    func(*testing.T, *storetest.World)
		within    time.Duration
	}{
		"a write":      {keyspace: orders, change: overwrite, within: notice},
		"a deletion":   {keyspace: orders, change: release, within: notice},
		"a new key":    {keyspace: orders, isAbsent: true, change: overwrite, within: notice},
		"an expiry":    {keyspace: orders, ttl: quiet + time.Millisecond, change: func(*testing.T, *storetest.World) {}, within: notice},
		"multi-writer": {keyspace: multi, change: overwrite, within: 2 * time.Second},
		"a lost notice": {keyspace: orders, change: overwrite, within: 2 * time.Second,
			meanwhile: func(_ *testing.T, w *storetest.World) { w.Hide("shard-changed", "") }},
		"a leader without watches": {keyspace: orders, change: overwrite, within: 300 * time.Millisecond,
			meanwhile: func(_ *testing.T, w *storetest.World) { w.Hide("shard-watch", "unknown") }},
		"a new leader": {keyspace: orders, change: overwrite, within: notice,
			meanwhile: func(_ *testing.T, w *storetest.World) { w.Kill(leaderOfLock(w)) }},
		"a split": {keyspace: orders, change: overwrite, within: notice,
			meanwhile: func(t *testing.T, w *storetest.World) {
				if _, err := w.Nodes()["n1"].Store.Split(t.Context(), "orders", 4*shards); err != nil {
					t.Fatal(err)
				}
			}},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 4, c.keyspace, func(t *testing.T, w *storetest.World) {
				putAll(t, w, "n1", "orders", 50)
				time.Sleep(time.Second) //archtest:ok virtual time

				var held store.Value
				if !c.isAbsent {
					var err error
					if held, err = w.Nodes()["n1"].Store.Put(t.Context(), "orders", "lock", []byte("me"), c.ttl, nil); err != nil {
						t.Fatal(err)
					}
				}
				changeAt := time.Now().Add(quiet)
				time.Sleep(100 * time.Millisecond) //archtest:ok virtual time, in which the value reaches all replicas

				waiters := map[string]*keyWaiter{}
				for name, n := range w.Nodes() {
					isKilled := c.meanwhile != nil && name == leaderOfLock(w)
					if !isKilled {
						waiters[name] = startWaiter(t, n.Store, held.Revision)
					}
				}
				time.Sleep(time.Second) //archtest:ok virtual time
				if c.meanwhile != nil {
					c.meanwhile(t, w)
				}

				time.Sleep(time.Until(changeAt)) //archtest:ok virtual time
				c.change(t, w)
				for node, waiter := range waiters {
					<-waiter.done
					if late := time.Since(changeAt); late > c.within {
						t.Errorf("the waiter on %s took %s, want at most %s", node, late, c.within)
					}
					if c.meanwhile == nil && waiter.reads != 1 {
						t.Errorf("the waiter on %s read the key %d times, want once", node, waiter.reads)
					}
				}
			})
		})
	}
}
