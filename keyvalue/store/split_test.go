package store_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// counter adds to a number in its key, or reads it.
type counter struct{}

func (counter) Apply(tx *store.Tx, command string) []byte {
	old := ""
	if e := tx.Get(command); e != nil {
		old = e.Value
	}
	return []byte(tx.Put(command, old+"x", 0).Value)
}

// TestSplit splits the shards under load again and again, while a node is away for two splits. No write fails or is made
// twice, and none is lost.
func TestSplit(t *testing.T) {
	t.Run("on disk", func(t *testing.T) { splitUnderLoad(t, false) })
	t.Run("in memory", func(t *testing.T) { splitUnderLoad(t, true) })
}

func splitUnderLoad(t *testing.T, inMemory bool) {
	synctest.Test(t, func(t *testing.T) {
		w := storetest.New(t, counter{}, "n1", "n2", "n3")
		defer w.Close()
		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: shards, InMemory: inMemory}})
		w.Until("the shards are there", func() bool { return settled(w, "orders", "n3") })
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		counts := make([]int, 40)
		for n := range counts {
			wg.Go(func() {
				for ctx.Err() == nil {
					do, stop := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
					key := fmt.Sprint("k", n)
					a := w.Nodes()["n1"].Store.Do(do, "orders", store.Command{Key: key, Text: key})[0]
					stop()
					if counts[n]++; a.Err != nil || len(a.Text) != counts[n] {
						t.Errorf("%s has %d after %d writes: %v", key, len(a.Text), counts[n], a.Err)
						return
					}
					time.Sleep(20 * time.Millisecond) //archtest:ok virtual time
				}
			})
		}
		split := func(by string, to int) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			if k, err := w.Nodes()[by].Store.Split(ctx, "orders", to); err != nil || k.Shards != to {
				t.Fatalf("%d shards: %v, %v", to, k, err)
			}
		}
		split("n2", 32)
		w.Until("32 shards settle", func() bool { return settled(w, "orders", "n3") })
		ctx2, cancel2 := context.WithTimeout(t.Context(), time.Second)
		w.Nodes()["n3"].Store.HandOver(ctx2) // so that no outcome is unknown
		cancel2()
		old := w.Kill("n3")
		split("n1", 64)
		split("n2", 128)
		w.Start("n3", old)
		w.Until("n3 is back", func() bool { return settled(w, "orders", "n3") })
		cancel()
		wg.Wait()
		for _, name := range []string{"n1", "n2", "n3"} { // what the logs have is the same
			w.Start(name, w.Kill(name))
			w.Until(name+" is back", func() bool { return settled(w, "orders", name) })
		}
		for name, node := range w.Nodes() {
			for n, count := range counts {
				v, err := node.Store.Get(t.Context(), "orders", fmt.Sprint("k", n))
				if err != nil || string(v.Value) != strings.Repeat("x", count) {
					t.Errorf("%s reads %d of %d writes to k%d: %v", name, len(v.Value), count, n, err)
				}
			}
		}
		list, _, err := w.Nodes()["n2"].Store.List(t.Context(), "orders", "k", "", 100)
		if err != nil || len(list) != len(counts) {
			t.Errorf("%d keys, %v; want %d", len(list), err, len(counts))
		}
	})
}

// TestNoSplit refuses splits that cannot be, and writes again after one that does not come.
func TestNoSplit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := storetest.New(t, nil, "n1", "n2")
		defer w.Close()
		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: 32}},
			fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "regions", Strategy: fsm.ByRange, Splits: []string{"m"}}})
		w.Until("the shards are there", func() bool { return settled(w, "orders", "n1") && settled(w, "regions", "n1") })
		s := w.Nodes()["n1"].Store
		for keyspace, shards := range map[string][]int{"orders": {0, 16, 48, 1 << 15}, "regions": {32}} {
			for _, n := range shards {
				if k, err := s.Split(t.Context(), keyspace, n); !slices.Contains([]fsm.Kind{fsm.Invalid, fsm.Conflict}, fsm.KindOf(err)) {
					t.Errorf("%d shards of %s: %v, %v", n, keyspace, k, err)
				}
			}
		}
		k, _ := w.State().Keyspaces.Get("orders")
		for _, node := range w.Nodes() {
			if _, err := node.Call(t.Context(), "n1", "shard-hold", fmt.Append(nil, k.ID)); err != nil {
				t.Fatal(err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		for n := range 100 {
			if _, err := s.Put(ctx, "orders", fmt.Sprint("k", n), nil, 0, nil); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// A dead leader may have a write that its successor lacks. While it stays in sync, the split waits.
func TestSplitWaitsForTheFormerLeader(t *testing.T) {
	inWorld(t, 2, fsm.Keyspace{Name: "orders", Shards: 16, Replicas: 2, MinInSync: 2}, func(t *testing.T, w *storetest.World) {
		w.Until("the shards are there", func() bool { return settled(w, "orders", "n1") })
		disk := w.Kill("n2")
		w.Until("n1 leads all shards", func() bool {
			return !slices.ContainsFunc(w.State().ReplicasOf("orders"), func(r fsm.Replicas) bool { return w.State().NodeWith(r.Leader) != "n1" })
		})
		split := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			_, err := w.Nodes()["n1"].Store.Split(ctx, "orders", 32)
			return err
		}

		if err := split(); fsm.KindOf(err) != fsm.Unavailable || !strings.Contains(err.Error(), "on n2") {
			t.Fatalf("the split without n2: %v", err)
		}
		w.Hide("shard-prepare-split", "") // as if n2 had failed just after that check
		if err := split(); fsm.KindOf(err) != fsm.Unavailable {
			t.Fatalf("the unprepared split without n2: %v", err)
		}
		w.Start("n2", disk)
		if err := split(); err != nil {
			t.Errorf("the split with n2: %v", err)
		}
	})
}

// No write drops the silent node from an idle shard, and after the first split it has had no copy of the parts.
func TestSplitGoesOnWithoutASpareReplica(t *testing.T) {
	t.Run("prepared", func(t *testing.T) { splitWithoutSpare(t, true) })
	t.Run("nodes that do not know the preparation", func(t *testing.T) { splitWithoutSpare(t, false) })
}

func splitWithoutSpare(t *testing.T, prepares bool) {
	inWorld(t, 3, fsm.Keyspace{Name: "orders", Shards: 16, Replicas: 3, MinInSync: 2}, func(t *testing.T, w *storetest.World) {
		w.Until("the shards are there", func() bool { return settled(w, "orders", "n1") })
		if !prepares {
			for _, n := range w.Nodes() {
				n.Handle("shard-prepare-split", nil)
			}
		}
		w.Nodes()["n3"].Cut.Store(w.State())
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		for _, shards := range []int{32, 64} {
			if _, err := w.Nodes()["n1"].Store.Split(ctx, "orders", shards); err != nil {
				t.Fatalf("%d shards: %v", shards, err)
			}
		}
	})
}

// Some shards cannot be split without n3. Meanwhile, the shards that n3 does not have take writes without a pause.
func TestWaitingSplitHoldsNoWrites(t *testing.T) {
	inWorld(t, 3, fsm.Keyspace{Name: "orders", Shards: 16, Replicas: 2, MinInSync: 2}, func(t *testing.T, w *storetest.World) {
		w.Until("the shards are there", func() bool { return settled(w, "orders", "n1") })
		s := w.Nodes()["n1"].Store
		put := func(key string) error {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			_, err := s.Put(ctx, "orders", key, nil, 0, nil)
			return err
		}
		w.Kill("n3")
		<-time.After(time.Second)
		key := ""
		w.Until("a key needs no n3", func() bool {
			key += "k"
			return put(key) == nil
		})

		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
		defer cancel()
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			if _, err := s.Split(ctx, "orders", 32); err == nil || !strings.Contains(err.Error(), "on n3") {
				t.Errorf("the split without n3: %v", err)
			}
		})
		for ctx.Err() == nil {
			if err := put(key); err != nil {
				t.Fatal(err)
			}
			<-time.After(50 * time.Millisecond)
		}
	})
}

// After a power cut, n1 waits for n2 to compare their replicas. When that wait is over, a split goes on without n2, as a write would.
func TestSplitAfterPowerCut(t *testing.T) {
	afterPowerCut(t, 2, func(t *testing.T, c cut) {
		split := func(limit time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			_, err := c.store("n1").Split(ctx, "orders", 2*shards)
			return err
		}
		c.start("n1")

		if err := split(5 * time.Second); err == nil || !strings.Contains(err.Error(), "on n2") {
			t.Errorf("the split during the wait: %v", err)
		}
		if err := split(time.Minute); err != nil {
			t.Errorf("the split after the wait: %v", err)
		}
	})
}

func TestFailedSplitLetsTheGoodCopyWin(t *testing.T) {
	afterPowerCut(t, 2, func(t *testing.T, c cut) {
		c.start("n1")
		ctx, cancel := context.WithTimeout(t.Context(), 19*time.Second) // just before n1 stops waiting for n2
		defer cancel()
		if _, err := c.store("n1").Split(ctx, "orders", 2*shards); err == nil {
			t.Fatal("the split did not wait for n2")
		}

		pass(10 * time.Second)
		c.start("n2")
		pass(2 * time.Second)
		c.wantKeys(cutKeys)
	})
}

// The follower has had its copy, and falls silent with a write outstanding.
func TestSplitNamesTheNodeThatAWriteWaitsFor(t *testing.T) {
	inWorld(t, 2, fsm.Keyspace{Name: "orders", Shards: 1, Replicas: 2, MinInSync: 2}, func(t *testing.T, w *storetest.World) {
		putAll(t, w, "n1", "orders", 1)
		leader := w.State().NodeWith(replicasOfKey(w, "0").Leader)
		follower := map[string]string{"n1": "n2", "n2": "n1"}[leader]
		disk := w.Kill(follower)
		if putWithin(t, 5*time.Second, w.Nodes()[leader], "orders", "k", "v") == nil {
			t.Fatal("the write did not wait")
		}
		split := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			_, err := w.Nodes()[leader].Store.Split(ctx, "orders", 16)
			return err
		}

		if err := split(); err == nil || !strings.Contains(err.Error(), "on "+follower) {
			t.Errorf("the split without the follower: %v", err)
		}
		w.Start(follower, disk)
		if err := split(); err != nil {
			t.Errorf("the split with the follower: %v", err)
		}
	})
}
