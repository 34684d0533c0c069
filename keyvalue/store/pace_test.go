package store_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
	"github.com/pacelinehq/paceline/sharding"
)

// slowNetwork makes each call between nodes take a time, of the bubble, that depends on its size.
func slowNetwork(w *storetest.World, takes func(bytes int) time.Duration) {
	for _, n := range w.Nodes() {
		n.Transfer.Store(new(func(bytes int) { <-time.After(takes(bytes)) }))
	}
}

// replicasOfKey returns who has a key of the keyspace orders.
func replicasOfKey(w *storetest.World, key string) fsm.Replicas {
	keyspace, _ := w.State().Keyspaces.Get("orders")
	shard, _ := sharding.ShardOf(keyspace, key)
	row, _ := w.State().ReplicasAt("orders", shard)
	return row
}

// The time in which a shard had no writes does not count against its replicas when the next one comes.
func TestAWriteToAnIdleShardDropsNoReplica(t *testing.T) {
	idle := orders
	idle.InMemory = true // on these disks, the cleaner would touch each shard every second

	inWorld(t, 3, idle, func(t *testing.T, w *storetest.World) {
		w.Until("the shards are there", func() bool { return settled(w, "orders", "n1") })
		<-time.After(time.Minute)
		before := replicasOfKey(w, "k")

		slowNetwork(w, func(int) time.Duration { return 120 * time.Millisecond })
		if err := putWithin(t, 5*time.Second, w.Nodes()["n1"], "orders", "k", "v"); err != nil {
			t.Fatal(err)
		}

		if after := replicasOfKey(w, "k"); !slices.Equal(after.InSync, before.InSync) {
			t.Errorf("the stores in sync were %v, and are %v after one write", before.InSync, after.InSync)
		}
	})
}

// A shard's new leader first compares its entries with those of the other replicas. That must not
// queue behind the copies of another keyspace.
func TestBulkCopiesDoNotDelayANewLeader(t *testing.T) {
	inWorld(t, 3, orders, func(t *testing.T, w *storetest.World) {
		bulk := fsm.Keyspace{Name: "bulk", Shards: shards, Replicas: 1, MinInSync: 1}
		w.Must(fsm.PutKeyspace{Keyspace: bulk})
		w.Until("the shards are there", func() bool { return settled(w, "orders", "n1") && settled(w, "bulk", "n1") })
		for n := range 256 {
			if _, err := w.Nodes()["n1"].Store.Put(t.Context(), "bulk", fmt.Sprint(n), make([]byte, 32<<10), 0, nil); err != nil {
				t.Fatal(err)
			}
		}

		slowNetwork(w, func(bytes int) time.Duration { return time.Duration(bytes) * time.Microsecond })
		bulk.Replicas = 3
		w.Must(fsm.PutKeyspace{Keyspace: bulk})
		<-time.After(500 * time.Millisecond)

		w.Kill(w.State().NodeWith(replicasOfKey(w, "k").Leader))
		leader := func() *storetest.Node { return w.Nodes()[w.State().NodeWith(replicasOfKey(w, "k").Leader)] }
		w.Until("another node leads", func() bool { return leader() != nil })

		if err := putWithin(t, 200*time.Millisecond, leader(), "orders", "k", "v"); err != nil {
			t.Errorf("a write during the copies: %v", err)
		}
		if !slices.ContainsFunc(w.State().ReplicasOf("bulk"), func(r fsm.Replicas) bool {
			return len(r.InSync) == 1 && w.Nodes()[w.State().NodeWith(r.Leader)] != nil
		}) {
			t.Error("the copies ended too early to delay anything")
		}
	})
}

// largestChanges records the most joins and hand-overs that one proposal has had.
type largestChanges struct {
	mu               sync.Mutex
	joins, handOvers int
}

func watchChanges(w *storetest.World) *largestChanges {
	most := &largestChanges{}
	for _, n := range w.Nodes() {
		n.Delay.Store(new(most.note))
	}
	return most
}

func (most *largestChanges) note(c fsm.Command) {
	proposal, _ := c.(fsm.ChangeReplicas)
	joins, handOvers := 0, 0
	for _, change := range proposal.Changes {
		if change.Add != 0 {
			joins++
		}
		if change.Lead != 0 {
			handOvers++
		}
	}

	most.mu.Lock()
	defer most.mu.Unlock()
	most.joins = max(most.joins, joins)
	most.handOvers = max(most.handOvers, handOvers)
}

func (most *largestChanges) read() (joins, handOvers int) {
	most.mu.Lock()
	defer most.mu.Unlock()
	return most.joins, most.handOvers
}

func TestCopiesDoNotEndInOneBurst(t *testing.T) {
	k := fsm.Keyspace{Name: "orders", Shards: 128, Replicas: 1, MinInSync: 1, InMemory: true}
	inWorld(t, 1, k, func(t *testing.T, w *storetest.World) {
		w.Until("the shards are there", func() bool { return settled(w, "orders", "n1") })
		for n := range 2048 {
			if _, err := w.Nodes()["n1"].Store.Put(t.Context(), "orders", fmt.Sprint(n), make([]byte, 8<<10), 0, nil); err != nil {
				t.Fatal(err)
			}
		}

		most := watchChanges(w)
		slowNetwork(w, func(int) time.Duration { return 5 * time.Millisecond })
		w.Start("n2", &storetest.Disk{})
		w.Until("n1 is copying", w.Nodes()["n1"].Store.IsCopying)
		w.Until("n2 has its part", func() bool { return settled(w, "orders", "n2") })
		w.Until("n1 has stopped copying", func() bool { return !w.Nodes()["n1"].Store.IsCopying() })

		if joins, _ := most.read(); joins == 0 || joins > 24 {
			t.Errorf("n2 joined %d of %d shards at once", joins, k.Shards)
		}
	})
}

func TestHandOversAreSpread(t *testing.T) {
	k := fsm.Keyspace{Name: "orders", Shards: 256, Replicas: 1, MinInSync: 1, InMemory: true}
	inWorld(t, 1, k, func(t *testing.T, w *storetest.World) {
		w.Until("the shards are there", func() bool { return settled(w, "orders", "n1") })
		<-time.After(5 * time.Second) // a new leader does not hand over

		most := watchChanges(w)
		w.Start("n2", &storetest.Disk{})
		w.Until("n2 has its part", func() bool { return settled(w, "orders", "n2") })

		if _, handOvers := most.read(); handOvers == 0 || handOvers > 32 {
			t.Errorf("n1 handed %d shards over at once", handOvers)
		}
	})
}

// Writes pause for a store that cannot catch up with them. One that has died must not count as such.
func TestWritesDoNotPauseForADeadReplica(t *testing.T) {
	inWorld(t, 3, orders, func(t *testing.T, w *storetest.World) {
		w.Until("the shards are there", func() bool { return settled(w, "orders", "n1") })
		row := replicasOfKey(w, "k")
		leader := w.Nodes()[row.Target[0]]
		putAll(t, w, row.Target[0], "orders", 100)

		w.Kill(row.Target[1])
		if err := putWithin(t, 5*time.Second, leader, "orders", "k", "v"); err != nil {
			t.Fatal(err)
		}

		for n := range 100 {
			<-time.After(40 * time.Millisecond)
			if err := putWithin(t, 20*time.Millisecond, leader, "orders", "k", "v"); err != nil {
				t.Fatalf("write %d: %v", n, err)
			}
		}
	})
}
