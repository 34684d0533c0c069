package store_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// The last report of a leader that has gone still counts the shards that others lead now.
func TestNewLeaderDoesNotCountAShardTwice(t *testing.T) {
	for _, eviction := range []string{fsm.EvictAllKeysRandom, fsm.NoEviction} {
		k := fsm.Keyspace{Name: "orders", Shards: 1, InMemory: true, QuotaMiB: 1, Eviction: eviction}
		withLimits(t, k, []int64{0, 0, 0}, func(t *testing.T, w limited) {
			const keys = 45
			w.write("orders", "k", keys, 0)
			pass(2 * time.Second)

			w.Nodes()["n1"].Cut.Store(w.State())
			w.Until("another node leads", func() bool { return w.State().NodeWith(replicasOfKey(w.World, "k").Leader) != "n1" })
			for n := range 20 {
				pass(100 * time.Millisecond)
				if err := putWithin(t, 5*time.Second, w.Nodes()["n2"], "orders", fmt.Sprint("new", n), "v"); err != nil {
					t.Fatalf("%s: %v", eviction, err)
				}
			}

			if u, err := w.store("n2").Usage(t.Context(), "orders"); err != nil || u.Keys != keys+20 {
				t.Errorf("%s: %d keys are left, and %d were evicted: %v", eviction, u.Keys, u.Evicted, err)
			}
		})
	}
}
