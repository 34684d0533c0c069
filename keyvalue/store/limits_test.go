package store_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

const mib = 1 << 20

// value16K makes 64 keys take a little more than one MiB.
var value16K = strings.Repeat("x", 16<<10)

// kinds are the ways in which nodes keep a keyspace.
var kinds = map[string]fsm.Keyspace{
	"disk":   {Name: "orders", Shards: shards},
	"memory": {Name: "orders", Shards: shards, InMemory: true},
	"multi":  {Name: "orders", Shards: shards, Replication: fsm.Multi},
}

// limited is a world whose nodes n1, n2 and so on have memory limits, and a keyspace "orders".
type limited struct {
	*storetest.World
	t *testing.T
}

func withLimits(t *testing.T, k fsm.Keyspace, limits []int64, test func(*testing.T, limited)) {
	synctest.Test(t, func(t *testing.T) {
		w := limited{storetest.New(t, nil), t}
		defer w.Close()

		for n, limit := range limits {
			w.Start(fmt.Sprint("n", n+1), &storetest.Disk{MemoryLimit: limit, SpareLog: 64 * mib})
		}
		w.Must(fsm.PutKeyspace{Keyspace: k})
		w.Until("the keyspace has settled", func() bool { return settled(w.World, k.Name, "n1") })
		pass(2 * time.Second)
		test(t, w)
	})
}

func pass(d time.Duration) { time.Sleep(d) } //archtest:ok virtual time

func (w limited) store(node string) *store.Store { return w.Nodes()[node].Store }

func (w limited) held(node string) store.NodeUsage {
	own, _ := w.store(node).LocalUsage()
	return own
}

func (w limited) usage(keyspace string) store.Usage {
	u, err := w.store("n1").Usage(w.t.Context(), keyspace)
	if err != nil {
		w.t.Fatal(err)
	}
	return u
}

func (w limited) put(keyspace, key, value string, ttl time.Duration) error {
	pass(time.Millisecond)
	_, err := w.store("n1").Put(w.t.Context(), keyspace, key, []byte(value), ttl, nil)
	return err
}

// write puts values with the keys prefix0, prefix1 and so on, and fails the test at any error.
func (w limited) write(keyspace, prefix string, keys int, ttl time.Duration) {
	w.t.Helper()
	for n := range keys {
		if err := w.put(keyspace, fmt.Sprint(prefix, n), value16K, ttl); err != nil {
			w.t.Fatalf("write %d: %v", n, err)
		}
	}
}

// fill writes the keys k0, k1 and so on until one is refused, and returns how many were accepted.
func (w limited) fill(keyspace, culprit string) int {
	w.t.Helper()
	for n := range 1000 {
		err := w.put(keyspace, fmt.Sprint("k", n), value16K, 0)
		if store.IsOutOfMemory(err) && strings.Contains(err.Error(), culprit) {
			return n
		}
		if err != nil {
			w.t.Fatal(err)
		}
	}
	w.t.Fatal("no write was refused")
	return 0
}

func (w limited) delete(prefix string, keys int) {
	w.t.Helper()
	for n := range keys {
		if _, err := w.store("n1").Delete(w.t.Context(), "orders", fmt.Sprint(prefix, n), nil); err != nil {
			w.t.Fatal(err)
		}
	}
}

func (w limited) has(keyspace, key string) bool {
	v, err := w.store("n1").Get(w.t.Context(), keyspace, key)
	if err != nil {
		w.t.Fatal(err)
	}
	return v.Revision != 0
}

func (w limited) wantEmpty(when string) {
	w.t.Helper()
	for node := range w.Nodes() {
		if bytes := w.held(node).Bytes; bytes != 0 {
			w.t.Errorf("%s, %s still holds %d bytes", when, node, bytes)
		}
	}
}

func forAllKinds(t *testing.T, limits []int64, test func(*testing.T, limited)) {
	for name, k := range kinds {
		t.Run(name, func(t *testing.T) { withLimits(t, k, limits, test) })
	}
}

func TestDeadKeysLeaveMemory(t *testing.T) {
	forAllKinds(t, []int64{0, 0, 0}, func(t *testing.T, w limited) {
		w.write("orders", "expires", 50, 5*time.Second)
		w.write("orders", "deleted", 50, 0)
		if u := w.usage("orders"); u.Keys < 99 || u.Expiring != 50 {
			t.Errorf("the usage is %+v", u)
		}

		w.delete("deleted", 50)
		pass(40 * time.Second)
		w.wantEmpty("after the retention")

		w.Start("n3", w.Kill("n3"))
		pass(100 * time.Millisecond)
		w.wantEmpty("after a restart")
	})
}

func TestSweepKeepsUp(t *testing.T) {
	withLimits(t, fsm.Keyspace{Name: "orders", Shards: 1, InMemory: true}, []int64{0}, func(t *testing.T, w limited) {
		for n := range 20_000 {
			if _, err := w.store("n1").Put(t.Context(), "orders", fmt.Sprint(n), nil, time.Second, nil); err != nil {
				t.Fatal(err)
			}
		}

		pass(3 * time.Second)
		if u := w.usage("orders"); u.Keys != 0 {
			t.Errorf("%d expired keys are left", u.Keys)
		}
	})
}

// TestAbsentReplicaLearnsOfDeletions deletes keys while a node is down, for a time within the retention and for one beyond it.
func TestAbsentReplicaLearnsOfDeletions(t *testing.T) {
	tier.Require(t, tier.CI)
	for away, keepsTombstones := range map[time.Duration]bool{time.Minute: true, 11 * time.Minute: false} {
		withLimits(t, kinds["disk"], []int64{0, 0, 0}, func(t *testing.T, w limited) {
			w.write("orders", "kept", 20, 0)
			w.write("orders", "deleted", 20, 0)
			disk := w.Kill("n3")
			w.delete("deleted", 20)

			pass(away)
			if got := w.held("n1").Tombstones > 0; got != keepsTombstones {
				t.Errorf("after %s: has tombstones: %v", away, got)
			}

			w.Start("n3", disk)
			pass(30 * time.Second)
			if n1, n3 := w.held("n1"), w.held("n3"); n1.Bytes != n3.Bytes || n3.Tombstones != 0 || w.usage("orders").Keys != 20 {
				t.Errorf("after %s: n1 has %+v, and n3 %+v", away, n1, n3)
			}
		})
	}
}

// TestReturningReplicaCatchesUpInTurns has a node with a low limit miss new values in all shards, which it then gets a few at a time.
func TestReturningReplicaCatchesUpInTurns(t *testing.T) {
	withLimits(t, kinds["disk"], []int64{0, 0, 4 * mib}, func(t *testing.T, w limited) {
		w.write("orders", "k", 150, 0)
		disk := w.Kill("n3")
		w.write("orders", "k", 150, time.Hour)

		w.Start("n3", disk)
		w.Until("n3 has caught up", func() bool { return settled(w.World, "orders", "n3") })
		if u := w.usage("orders"); u.Expiring != 150 || w.held("n3").Bytes != u.Bytes {
			t.Errorf("the usage is %+v", u)
		}
	})
}

// TestDownNodeRefusesNothing fills a node, which then dies.
func TestDownNodeRefusesNothing(t *testing.T) {
	withLimits(t, kinds["disk"], []int64{0, 0, mib}, func(t *testing.T, w limited) {
		w.fill("orders", "n3")
		w.Kill("n3")
		pass(2 * time.Second)
		w.write("orders", "more", 20, 0)
	})
}

func TestFullestReplicaAdmitsWrites(t *testing.T) {
	forAllKinds(t, []int64{100 * mib, 100 * mib, mib}, func(t *testing.T, w limited) {
		accepted := w.fill("orders", "n3")
		pass(2 * time.Second)
		if accepted < 60 || accepted > 70 {
			t.Errorf("%d values of 16 KiB were accepted for one MiB", accepted)
		}
		if w.has("orders", fmt.Sprint("k", accepted)) || !w.has("orders", "k0") || w.usage("orders").Refused != 1 {
			t.Errorf("the refused key exists, an accepted one does not, or the usage is wrong: %+v", w.usage("orders"))
		}

		for n := range 50 { // whoever leads
			if err := w.put("orders", fmt.Sprint("more", n), "v", 0); !store.IsOutOfMemory(err) {
				t.Fatalf("a write at the limit: %v", err)
			}
		}
		w.write("orders", "k", 10, time.Hour) // they do not grow

		w.delete("k", 30)
		pass(2 * time.Second)
		w.write("orders", "again", 10, 0)
	})
}

// TestSmallKeyspacesGrowOnAFullNode fills a follower and a leader with one keyspace, and then their reserve with others.
func TestSmallKeyspacesGrowOnAFullNode(t *testing.T) {
	tier.Require(t, tier.CI)
	const limit = 10 * mib
	for _, limits := range [][]int64{{limit}, {0, 0, limit}} {
		forAllKinds(t, limits, func(t *testing.T, w limited) {
			full := fmt.Sprint("n", len(limits))
			for _, name := range []string{"logs", "mail", "bank"} {
				w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: name, Shards: shards}})
			}
			pass(5 * time.Second)
			w.fill("orders", "keyspace orders takes")

			// Each gets about half of what the one before has left of 1 MiB.
			for _, c := range []struct {
				keyspace    string
				least, most int
			}{{"logs", 26, 36}, {"mail", 12, 20}} {
				pass(2 * time.Second)
				if accepted := w.fill(c.keyspace, "keyspace orders takes"); accepted < c.least || accepted > c.most {
					t.Errorf("%s has got %d values of 16 KiB", c.keyspace, accepted)
				}
			}

			pass(2 * time.Second)
			w.write("bank", "k", 3, 0)
			if err := w.put("orders", "more", "v", 0); !store.IsOutOfMemory(err) || w.held(full).Bytes > limit*11/10 {
				t.Errorf("the node holds %d bytes, and a write to the large keyspace returns %v", w.held(full).Bytes, err)
			}
		})
	}
}

func TestQuota(t *testing.T) {
	forAllKinds(t, []int64{0, 0, 0, 0}, func(t *testing.T, w limited) {
		k, _ := w.State().Keyspaces.Get("orders")
		limit := *k
		limit.QuotaMiB = 1
		w.Must(fsm.PutKeyspace{Keyspace: limit}, fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "other", Shards: shards}})
		pass(5 * time.Second)

		if accepted := w.fill("orders", "quota"); accepted < 64 || accepted > 75 {
			t.Errorf("%d values of 16 KiB were accepted for one MiB", accepted)
		}
		w.write("other", "k", 5, 0)

		limit.QuotaMiB = 0
		w.Must(fsm.PutKeyspace{Keyspace: limit})
		w.write("orders", "more", 5, 0)
	})
}

func TestEviction(t *testing.T) {
	for name, c := range map[string]struct{ quotaMiB, limit int64 }{"quota": {2, 0}, "node": {0, 2 * mib}} {
		t.Run(name, func(t *testing.T) {
			k := fsm.Keyspace{Name: "orders", Shards: shards, InMemory: true, QuotaMiB: c.quotaMiB, Eviction: fsm.EvictAllKeysRandom}
			withLimits(t, k, []int64{0, 0, c.limit}, func(t *testing.T, w limited) {
				w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "locks", Shards: shards, InMemory: true}})
				pass(5 * time.Second)
				w.write("locks", "k", 10, time.Hour)

				w.write("orders", "k", 600, 0)
				pass(5 * time.Second)
				if u := w.usage("orders"); u.Bytes > 2*mib*9/10 || u.Bytes < 2*mib*6/10 || u.Keys+u.Evicted != 600 {
					t.Errorf("the cache has %+v", u)
				}
				if u := w.usage("locks"); u.Keys != 10 {
					t.Errorf("a keyspace without eviction has %+v", u)
				}
			})
		})
	}
}

func TestRandomEvictionSpreadsOverOneShard(t *testing.T) {
	k := fsm.Keyspace{Name: "orders", Shards: 1, InMemory: true, Eviction: fsm.EvictAllKeysRandom}
	withLimits(t, k, []int64{0}, func(t *testing.T, w limited) {
		const keys = 256
		key := func(n int) string { return fmt.Sprintf("%03d", n) }
		for n := range keys {
			if err := w.put("orders", key(n), value16K, 0); err != nil {
				t.Fatal(err)
			}
		}

		k.QuotaMiB = 3 // a third has to go
		w.Must(fsm.PutKeyspace{Keyspace: k})
		pass(5 * time.Second)

		gaps := 0
		for n := range keys - 1 {
			if w.has("orders", key(n)) && !w.has("orders", key(n+1)) {
				gaps++
			}
		}
		if gaps < 15 {
			t.Errorf("the evicted keys are in %d runs; the usage is %+v", gaps, w.usage("orders"))
		}
	})
}

func TestAFullShardSuggestsAReshard(t *testing.T) {
	withLimits(t, fsm.Keyspace{Name: "orders", Shards: 1}, []int64{mib}, func(_ *testing.T, w limited) {
		w.fill("orders", "keyspace orders takes")

		err := w.put("orders", "more", value16K, 0)
		if e, ok := errors.AsType[*fsm.Error](err); !ok || !strings.Contains(e.Hint, "paceline keyspace reshard orders --shards 1024") {
			t.Errorf("%#v", err)
		}
	})
}

func TestVolatileEvictionSparesLastingKeys(t *testing.T) {
	k := fsm.Keyspace{Name: "orders", Shards: 1, InMemory: true, QuotaMiB: 1, Eviction: fsm.EvictVolatileTTL}
	withLimits(t, k, []int64{0}, func(t *testing.T, w limited) {
		w.write("orders", "late", 1, 2*time.Hour)
		w.write("orders", "k", 20, 0)
		w.write("orders", "soon", 200, time.Hour)
		if !w.has("orders", "late0") || w.has("orders", "soon0") {
			t.Error("the keys that expire soonest were not evicted first")
		}

		accepted := w.fill("orders", "quota")
		if u := w.usage("orders"); u.Keys != int64(accepted) || u.Expiring != 0 {
			t.Errorf("%d keys without a TTL were written, and the usage is %+v", accepted, u)
		}
	})
}

func TestSmallKeysCountAsPacked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := limited{storetest.New(t, nil), t}
		defer w.Close()

		const limit, length = 12_000, 40
		w.Start("n1", &storetest.Disk{MemoryLimit: limit})
		w.Must(fsm.PutKeyspace{Keyspace: kinds["disk"]})

		keys := 0
		for keys < 1000 && w.put("orders", fmt.Sprintf("%0*d", length, keys), "", 0) == nil {
			keys++
		}
		const size = length + 28 + length/8
		if want := (limit-1)/size + 1; keys != want || w.usage("orders").Bytes != int64(keys*size) {
			t.Errorf("%d keys were accepted, want %d; the usage is %+v", keys, want, w.usage("orders"))
		}

		w.Start("n1", w.Kill("n1"))
		pass(100 * time.Millisecond)
		if held := w.held("n1").Bytes; held == 0 || held > limit+100 {
			t.Errorf("after a restart, the node holds %d bytes", held)
		}
	})
}

// Small keys count as less in memory from level 15, but take the same space in the log.
func TestCopiesOfSmallKeysNeedDiskSpace(t *testing.T) {
	withLimits(t, kinds["disk"], []int64{0}, func(t *testing.T, w limited) {
		const keys, length = 100, 16
		for n := range keys {
			if err := w.put("orders", fmt.Sprintf("%0*d", length, n), "", 0); err != nil {
				t.Fatal(err)
			}
		}

		const needed = keys * (length + 32)
		for free, want := range map[int64]bool{0: false, needed - 1: false, needed: true} {
			if fits := w.store("n1").CopiesFit(t.Context(), free); fits != want {
				t.Errorf("with %d free bytes, the copies fit: %t, want %t", free, fits, want)
			}
		}
	})
}

// TestInheritedDataRaisesTheLimit opens a log that a release without limits has written, and then one that this release has filled.
func TestInheritedDataRaisesTheLimit(t *testing.T) {
	withLimits(t, kinds["disk"], []int64{0}, func(t *testing.T, w limited) {
		w.write("orders", "old", 96, 0)
		disk := w.Kill("n1")
		disk.MemoryLimit, disk.MaxInheritedLimit = mib, 100*mib
		disk.Replace(`,"inherited":1`, "")

		for range 2 {
			w.Start("n1", disk)
			pass(3 * time.Second)
			w.fill("orders", "n1")
			if keys := w.usage("orders").Keys; keys < 127 || keys > 130 {
				t.Errorf("96 keys have grown to %d", keys)
			}
			w.Kill("n1")
		}
	})
}

func TestShardsMoveOnlyWhereTheyFit(t *testing.T) {
	for _, placement := range []string{fsm.Balanced, fsm.Ring} {
		k := fsm.Keyspace{Name: "orders", Shards: shards, Replicas: 1, InMemory: true, Placement: placement}
		withLimits(t, k, []int64{0}, func(t *testing.T, w limited) {
			w.write("orders", "k", 400, 0)
			w.Start("n2", &storetest.Disk{MemoryLimit: mib})
			pass(time.Minute)
			if bytes := w.held("n2").Bytes; bytes == 0 || bytes > mib*8/10 {
				t.Errorf("%s: rebalancing has given %d bytes to a node with one MiB", placement, bytes)
			}

			w.Must(fsm.DrainNode{Node: "n1", Drain: true})
			pass(time.Minute)
			hasNoTarget := slices.ContainsFunc(w.State().ReplicasOf("orders"), func(r fsm.Replicas) bool { return len(r.Target) == 0 })
			if bytes := w.held("n2").Bytes; bytes > mib || hasNoTarget || w.usage("orders").Keys != 400 {
				t.Errorf("%s: after a drain, n2 has %d bytes, and the usage is %+v", placement, bytes, w.usage("orders"))
			}
		})
	}
}

func TestNoReplicaIsDroppedForLackOfCapacity(t *testing.T) {
	k := fsm.Keyspace{Name: "orders", Shards: shards, Replicas: 2, InMemory: true}
	withLimits(t, k, []int64{0, 0}, func(t *testing.T, w limited) {
		w.write("orders", "k", 200, 0)
		w.Start("n3", &storetest.Disk{MemoryLimit: 1})
		w.Must(fsm.DrainNode{Node: "n2", Drain: true})
		pass(time.Minute)

		if n1, n2, n3 := w.held("n1"), w.held("n2"), w.held("n3"); n2.Bytes != n1.Bytes || n3.Bytes != 0 {
			t.Errorf("the nodes hold %d, %d and %d bytes", n1.Bytes, n2.Bytes, n3.Bytes)
		}
	})
}

func TestCheckFits(t *testing.T) {
	withLimits(t, kinds["disk"], []int64{4 * mib, 4 * mib, 2 * mib}, func(t *testing.T, w limited) {
		w.write("orders", "k", 64, 0)
		for _, c := range []struct {
			replicas    int
			keys, bytes int64
			fits        bool
		}{{3, 10, mib / 2, true}, {3, 10, mib, false}, {3, 20_000, 0, true}, {3, 40_000, 0, false}, {1, 10, 2 * mib, true}} {
			need := store.Need{Keyspace: &fsm.Keyspace{Name: "new", Replicas: c.replicas}, Keys: c.keys, Bytes: c.bytes}
			if err := w.store("n1").CheckFits(t.Context(), need); store.IsOutOfMemory(err) == c.fits {
				t.Errorf("%+v: %v", c, err)
			}
		}
	})
}
