package store_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
	"github.com/pacelinehq/paceline/sharding"
)

// putValues writes values of a size through n1.
func putValues(t *testing.T, w *storetest.World, keyspace string, count, size int) {
	t.Helper()
	for n := range count {
		if _, err := w.Nodes()["n1"].Store.Put(t.Context(), keyspace, fmt.Sprint(n), make([]byte, size), 0, nil); err != nil {
			t.Fatal(err)
		}
	}
}

// keysLedByN1 returns keys whose shards n1 leads.
func keysLedByN1(w *storetest.World, keyspace string, count int) (keys []string) {
	st := w.State()
	k, _ := st.Keyspaces.Get(keyspace)
	for n := 0; n < 100*count && len(keys) < count; n++ {
		shard, _ := sharding.ShardOf(k, fmt.Sprint(n))
		if row, _ := st.ReplicasAt(keyspace, shard); st.NodeWith(row.Leader) == "n1" {
			keys = append(keys, fmt.Sprint(n))
		}
	}
	return keys
}

// A dead store stays in sync with a shard until a write waits for it. It is no replica all the same.
func TestIdleShardsAreRepairedInAHurry(t *testing.T) {
	const call = 5 * time.Millisecond
	k := fsm.Keyspace{Name: "orders", Shards: 16, Replicas: 2, MinInSync: 1}

	inWorld(t, 3, k, func(t *testing.T, w *storetest.World) {
		w.Until("the shards are there", func() bool { return settled(w, "orders", "n1") })
		keys := keysLedByN1(w, "orders", 256)
		for _, key := range keys {
			if err := putWithin(t, time.Second, w.Nodes()["n1"], "orders", key, strings.Repeat("v", 32<<10)); err != nil {
				t.Fatal(err)
			}
		}
		pass(5 * time.Second)

		var mu sync.Mutex
		var last time.Time
		var gaps []time.Duration // between the beginnings of calls with a piece of a copy
		w.Nodes()["n1"].Transfer.Store(new(func(bytes int) {
			if bytes < 64<<10 {
				return
			}

			mu.Lock()
			gaps = append(gaps, time.Since(last))
			last = time.Now()
			mu.Unlock()
			pass(call)
		}))

		w.Kill(replicasOfKey(w, keys[0]).Target[1])
		pass(time.Minute)
		w.Until("all replicas are back", func() bool { return settled(w, "orders", "n1") })

		mu.Lock()
		defer mu.Unlock()
		slices.Sort(gaps)
		if len(gaps) < 4 || gaps[len(gaps)/2] > 5*call {
			t.Errorf("calls of %v began after %v", call, gaps)
		}
	})
}

// A full disk refuses copies for as long as it is full. Those of a keyspace in memory must still get their turn.
func TestRefusedCopiesStarveNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := storetest.New(t, nil, "n1")
		defer w.Close()
		disk := &storetest.Disk{FreeBytes: new(atomic.Int64), MemoryLimit: 1 << 30}
		disk.FreeBytes.Store(1 << 40)
		w.Start("n2", disk)

		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: 64, Replicas: 2, MinInSync: 1}})
		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "cache", Shards: 16, Replicas: 2, MinInSync: 1, InMemory: true}})
		w.Until("the shards are there", func() bool { return settled(w, "orders", "n2") && settled(w, "cache", "n2") })
		putValues(t, w, "orders", 400, 32<<10)
		putValues(t, w, "cache", 100, 1)

		lacksN2 := func(r fsm.Replicas) bool { return len(r.InSync) == 1 }
		disk.FreeBytes.Store(0)
		pass(5 * time.Second)
		putValues(t, w, "orders", 400, 32<<10)

		w.Nodes()["n1"].Transfer.Store(new(func(int) { pass(3 * time.Second) }))
		key := keysLedByN1(w, "cache", 1)[0]
		for range 16 { // more than the leader keeps for a follower that lags
			if err := putWithin(t, 5*time.Second, w.Nodes()["n1"], "cache", key, strings.Repeat("v", 256<<10)); err != nil {
				t.Fatal(err)
			}
		}
		if !slices.ContainsFunc(w.State().ReplicasOf("cache"), lacksN2) {
			t.Fatal("the slow node has not left the cache")
		}

		slowNetwork(w, func(int) time.Duration { return 20 * time.Millisecond })
		w.Until("the cache has its replicas again", func() bool { return !slices.ContainsFunc(w.State().ReplicasOf("cache"), lacksN2) })
	})
}
