package store_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// oneShard is a keyspace of one shard with one replica.
var oneShard = fsm.Keyspace{Name: "orders", Shards: 1, Replicas: 1, MinInSync: 1}

// addReplica starts n2 behind a network of 10 MB/s, and has it copy a keyspace.
func (w limited) addReplica(k fsm.Keyspace, disk *storetest.Disk) {
	w.Start("n2", disk)
	slowNetwork(w.World, func(bytes int) time.Duration { return time.Duration(bytes) * 100 * time.Nanosecond })

	k.Replicas = 2
	w.Must(fsm.PutKeyspace{Keyspace: k})
}

func TestKeyspaceDeletedDuringACopyLeavesNoBytes(t *testing.T) {
	withLimits(t, oneShard, []int64{0}, func(t *testing.T, w limited) {
		w.write("orders", "k", 200, 0)
		w.addReplica(oneShard, &storetest.Disk{})
		w.Until("the copy has begun", func() bool { return w.held("n2").Bytes > 0 })

		w.Must(fsm.DeleteKeyspace{Keyspace: "orders"})
		pass(5 * time.Second)
		w.wantEmpty("after the keyspace was deleted")
	})
}

// The writes are faster than a copy that rests between its calls, and slower than the network.
func TestCopyOfABusyShardEnds(t *testing.T) {
	k := oneShard
	k.InMemory = true

	withLimits(t, k, []int64{0}, func(t *testing.T, w limited) {
		const keys = 400
		w.write("orders", "k", keys, 0)

		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go func() {
			for n := 0; ctx.Err() == nil; n++ {
				_, _ = w.store("n1").Put(ctx, "orders", fmt.Sprint("k", n%keys), []byte(value16K), 0, nil)
				select {
				case <-time.After(3 * time.Millisecond):
				case <-ctx.Done():
				}
			}
		}()

		w.addReplica(k, &storetest.Disk{})
		w.Until("n2 is in sync", func() bool { return len(replicasOfKey(w.World, "k").InSync) == 2 })
	})
}

// withThirdDisk runs a test on three nodes. The test sets the free disk space of n3.
func withThirdDisk(t *testing.T, test func(*testing.T, limited, *atomic.Int64)) {
	k := fsm.Keyspace{Name: "orders", Shards: shards}
	withLimits(t, k, []int64{0, 0, 0}, func(t *testing.T, w limited) {
		disk := w.Kill("n3")
		disk.FreeBytes = new(atomic.Int64)
		disk.FreeBytes.Store(1 << 40)
		w.Start("n3", disk)
		w.Until("n3 is back", func() bool { return settled(w.World, "orders", "n3") })
		pass(time.Minute)

		test(t, w, disk.FreeBytes)
	})
}

func TestFullStoreGetsNoDataUntilItHasSpace(t *testing.T) {
	withThirdDisk(t, func(t *testing.T, w limited, free *atomic.Int64) {
		free.Store(0)
		pass(2 * time.Second)
		w.write("orders", "k", 100, 0)
		pass(5 * time.Second)
		w.write("orders", "more", 100, 0)
		pass(time.Second)

		var sent atomic.Int64
		slowNetwork(w.World, func(bytes int) time.Duration {
			sent.Add(int64(bytes))
			return 0
		})
		pass(time.Second)
		if sent.Load() > mib {
			t.Errorf("without writes, the stores send %d MiB a second", sent.Load()/mib)
		}

		free.Store(1 << 40)
		w.Until("n3 has caught up", func() bool { return len(replicasOfKey(w.World, "k0").InSync) == 3 && settled(w.World, "orders", "n3") })
		if n1, n3 := w.held("n1"), w.held("n3"); n1.Bytes != n3.Bytes {
			t.Errorf("n1 holds %d bytes, and n3 %d", n1.Bytes, n3.Bytes)
		}
	})
}

func TestRefusedCopyKeepsNoTombstonesInAFullNode(t *testing.T) {
	withLimits(t, oneShard, []int64{4 * mib}, func(t *testing.T, w limited) {
		w.write("orders", "k", 220, 0)

		disk := &storetest.Disk{FreeBytes: new(atomic.Int64)}
		disk.FreeBytes.Store(1 << 40)
		w.addReplica(oneShard, disk)
		slowNetwork(w.World, func(bytes int) time.Duration { return time.Duration(bytes) * time.Microsecond })
		w.Until("the copy has begun", func() bool { return w.held("n2").Bytes > 0 })
		disk.FreeBytes.Store(0)
		pass(3 * time.Second)

		w.delete("k", 5)
		pass(5 * time.Second)
		if own := w.held("n1"); own.Tombstones != 0 {
			t.Errorf("the leader has %+v", own)
		}
	})
}

// A cache without a quota keeps each node at the level up to which replicas are restored.
func TestFullCacheGivesWayToLostReplicas(t *testing.T) {
	withLimits(t, kinds["disk"], []int64{8 * mib, 8 * mib, 8 * mib, 8 * mib}, func(t *testing.T, w limited) {
		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "cache", Shards: 64, InMemory: true, Eviction: fsm.EvictAllKeysRandom}})
		pass(5 * time.Second)
		w.write("orders", "k", 200, 0)
		w.write("cache", "k", 600, 0)

		w.Kill("n4")
		for _, keyspace := range []string{"orders", "cache"} {
			w.Until(keyspace+" has all replicas", func() bool {
				if own := w.held("n1"); own.Bytes-own.Tombstones > own.Limit {
					t.Fatalf("n1 has %+v", own)
				}
				isShort := func(r fsm.Replicas) bool { return len(r.Target) < 3 || slices.Contains(r.Target, "n4") }
				return !slices.ContainsFunc(w.State().ReplicasOf(keyspace), isShort) && settled(w.World, keyspace, "n1")
			})
		}
	})
}
