package store_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

const slowSync = 300 * time.Millisecond

// delayedDisk is a disk whose syncs a test can slow down.
type delayedDisk struct {
	*storetest.Disk
	delay atomic.Int64
}

func newDelayedDisk() *delayedDisk {
	d := &delayedDisk{Disk: &storetest.Disk{SpareLog: 64 * mib}}
	d.OpenLog = func() (store.Log, error) { return d, nil }
	return d
}

func (d *delayedDisk) Append(records [][]byte) error {
	pass(time.Duration(d.delay.Load()))
	return d.Disk.Append(records)
}

// slowWorld is three nodes with the keyspace "orders", and clients that write to it through n1 and n2.
type slowWorld struct {
	limited
	disks map[string]*delayedDisk

	mu      sync.Mutex
	slowest time.Duration // of the writes since the last look
	failed  int
	written map[string]string
}

func withDelayedDisks(t *testing.T, k fsm.Keyspace, test func(*testing.T, *slowWorld)) {
	synctest.Test(t, func(t *testing.T) {
		w := &slowWorld{limited: limited{storetest.New(t, nil), t}, disks: map[string]*delayedDisk{}, written: map[string]string{}}
		defer w.Close()
		for _, name := range []string{"n1", "n2", "n3"} {
			w.disks[name] = newDelayedDisk()
			w.disks[name].delay.Store(int64(time.Millisecond))
			w.Start(name, w.disks[name].Disk)
		}

		w.Must(fsm.PutKeyspace{Keyspace: k})
		w.awaitWhole()
		pass(5 * time.Second)
		test(t, w)
	})
}

func (w *slowWorld) delay(d time.Duration, nodes ...string) {
	for _, name := range nodes {
		w.disks[name].delay.Store(int64(d))
	}
}

// load has clients write through a node until stop is called. Each has its own key, and pauses between two writes.
func (w *slowWorld) load(node string, keys []string, pause time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	var clients sync.WaitGroup
	n := w.Nodes()[node]
	for _, key := range keys {
		clients.Go(func() {
			for turn := 0; async.Sleep(ctx, pause); turn++ {
				w.put(n, key, fmt.Sprint(turn))
			}
		})
	}
	return func() {
		cancel()
		clients.Wait()
	}
}

func (w *slowWorld) put(n *storetest.Node, key, value string) {
	began := time.Now()
	err := putWithin(w.t, 10*time.Second, n, "orders", key, value)

	w.mu.Lock()
	defer w.mu.Unlock()
	w.slowest = max(w.slowest, time.Since(began))
	w.written[key] = value
	if err != nil {
		w.t.Logf("%s: %v", key, err)
		w.failed++
		delete(w.written, key)
	}
}

// usualLoad writes to shards of all three leaders.
func (w *slowWorld) usualLoad() (stop func()) {
	var keys []string
	for _, leader := range []string{"n1", "n2", "n3"} {
		keys = append(keys, w.keysLedBy(leader, 1)...)
	}
	return w.load("n1", keys, 200*time.Millisecond)
}

// keysLedBy returns keys of one shard that a node leads.
func (w *slowWorld) keysLedBy(node string, count int) (keys []string) {
	key := ""
	for n := 0; key == ""; n++ {
		if w.State().NodeWith(replicasOfKey(w.World, fmt.Sprint(n)).Leader) == node {
			key = fmt.Sprint(n)
		}
	}
	for n := range count {
		keys = append(keys, fmt.Sprintf("{%s}%d", key, n))
	}
	return keys
}

// slowestIn returns the longest write that ends within some virtual time from now.
func (w *slowWorld) slowestIn(d time.Duration) time.Duration {
	w.mu.Lock()
	w.slowest = 0
	w.mu.Unlock()
	pass(d)

	w.mu.Lock()
	defer w.mu.Unlock()
	return w.slowest
}

// inSync counts the shards in which a node is in sync.
func (w *slowWorld) inSync(node string) (count int) {
	st := w.State()
	own, _ := st.StoreOn(node)
	for _, row := range st.ReplicasOf("orders") {
		if slices.Contains(row.InSync, own.Number) {
			count++
		}
	}
	return count
}

func (w *slowWorld) awaitWhole() {
	w.t.Helper()
	w.Until("all shards are where they should be", func() bool { return settled(w.World, "orders", "n3") })
}

// leaveOutN3 slows n3 down under load, and waits until no shard has it in sync.
func (w *slowWorld) leaveOutN3() (stopLoad func()) {
	w.t.Helper()
	stopLoad = w.usualLoad()
	w.delay(slowSync, "n3")
	pass(20 * time.Second)
	if n := w.inSync("n3"); n > 0 {
		stopLoad()
		w.t.Fatalf("n3 is in sync in %d shards", n)
	}
	return stopLoad
}

func (w *slowWorld) wantNamed(want ...string) {
	w.t.Helper()
	named := map[string]time.Duration{}
	for _, n := range w.Nodes() {
		maps.Copy(named, n.Store.SlowReplicas())
	}
	if got := slices.Sorted(maps.Keys(named)); !slices.Equal(got, want) {
		w.t.Errorf("the slow replicas are %v; want %q", named, want)
	}
}

// wantCalm checks that no shard changes for some time.
func (w *slowWorld) wantCalm(d time.Duration) {
	w.t.Helper()
	before := w.State().Revision()
	pass(d)
	if changes := w.State().Revision() - before; changes > 0 {
		w.t.Errorf("the shards have changed %d times", changes)
	}
}

// wantWritten reads the last acknowledged value of each key. The load must have stopped.
func (w *slowWorld) wantWritten(node string) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), 10*time.Second)
	defer cancel()
	for key, want := range w.written {
		v, err := w.store(node).Get(ctx, "orders", key)
		if err != nil || string(v.Value) != want {
			w.t.Errorf("%s is %q, want %q: %v", key, v.Value, want, err)
		}
	}
}

func TestSlowReplicaIsLeftOutUntilItIsFast(t *testing.T) {
	tier.Require(t, tier.CI)
	for _, delay := range []time.Duration{120 * time.Millisecond, slowSync, 700 * time.Millisecond} {
		t.Run(delay.String(), func(t *testing.T) {
			withDelayedDisks(t, orders, func(t *testing.T, w *slowWorld) {
				stop := w.usualLoad()
				defer stop()
				healthy := w.slowestIn(3 * time.Second)

				w.delay(delay, "n3")
				pass(30 * time.Second)
				w.wantNamed("n3")
				if slowest := w.slowestIn(time.Minute); slowest > 2*healthy {
					t.Errorf("a write takes %s, and took %s with healthy disks", slowest, healthy)
				}
				w.wantCalm(10 * time.Second)

				w.delay(time.Millisecond, "n3")
				w.awaitWhole()
				stop()
				w.wantNamed()
				w.wantWritten("n3")
			})
		})
	}
}

// The other stores lead no shard with writes, so they know only what the slow one tells them.
func TestSlowLeaderOfABusyShardHandsOver(t *testing.T) {
	tier.Require(t, tier.CI)
	withDelayedDisks(t, orders, func(t *testing.T, w *slowWorld) {
		stop := w.load("n1", w.keysLedBy("n3", 1), 150*time.Millisecond)
		defer stop()
		defer w.load("n2", w.keysLedBy("n3", 2)[1:], 70*time.Millisecond)()

		w.delay(slowSync, "n3")
		pass(20 * time.Second)
		w.wantCalm(80 * time.Second)
		stop()
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.inSync("n3") > 0 || w.failed > 0 {
			t.Errorf("n3 is in sync in %d shards, and %d writes have failed", w.inSync("n3"), w.failed)
		}
	})
}

func TestSlowReplicaReturnsWhenNobodyWrites(t *testing.T) {
	withDelayedDisks(t, orders, func(_ *testing.T, w *slowWorld) {
		w.leaveOutN3()()
		pass(90 * time.Second)
		w.awaitWhole()
		w.wantCalm(2 * time.Minute)
	})
}

func TestSlowReplicaReturnsWhenItIsNeeded(t *testing.T) {
	for _, minInSync := range []int{1, 2} {
		t.Run(fmt.Sprint("minInSync ", minInSync), func(t *testing.T) {
			k := fsm.Keyspace{Name: "orders", Shards: shards, Replicas: 3, MinInSync: minInSync}
			withDelayedDisks(t, k, func(t *testing.T, w *slowWorld) {
				stop := w.leaveOutN3()
				defer stop()

				disk := w.Kill("n2")
				pass(8 * time.Second)
				for range 20 {
					pass(500 * time.Millisecond)
					if n := w.inSync("n3"); n < shards {
						t.Fatalf("n3 is in sync in only %d shards", n)
					}
				}

				w.Start("n2", disk)
				w.Until("n3 is left out again", func() bool { return w.inSync("n3") == 0 })
				stop()
				if w.failed > 1 { // n2 may have died during a write
					t.Errorf("%d writes have failed", w.failed)
				}
				w.wantWritten("n2")
			})
		})
	}
}

func TestNoReplicaIsLeftOut(t *testing.T) {
	tier.Require(t, tier.CI)
	all := []string{"n1", "n2", "n3"}
	for name, tc := range map[string]struct {
		replicas, minInSync int
		fault               func(*slowWorld)
		named               []string
	}{
		"under 100 ms":           {fault: func(w *slowWorld) { w.delay(45*time.Millisecond, "n3") }},
		"all disks equally slow": {fault: func(w *slowWorld) { w.delay(200*time.Millisecond, all...) }},
		"two slow disks":         {fault: func(w *slowWorld) { w.delay(200*time.Millisecond, "n2", "n3") }},
		"a slow network": {fault: func(w *slowWorld) {
			slowNetwork(w.World, func(int) time.Duration { return 150 * time.Millisecond })
		}},
		"a hiccup": {fault: func(w *slowWorld) {
			w.delay(200*time.Millisecond, "n3")
			pass(4 * time.Second)
			w.delay(time.Millisecond, "n3")
		}},
		"load on one leader's shard, on unequal disks": {fault: func(w *slowWorld) {
			w.delay(80*time.Millisecond, "n1", "n2")
			w.delay(160*time.Millisecond, "n3")
			defer w.load("n2", w.keysLedBy("n1", 9)[1:], 10*time.Millisecond)()
			pass(15 * time.Second)
		}},
		"minInSync needs it":    {replicas: 3, minInSync: 3, named: []string{"n3"}},
		"one copy would remain": {replicas: 2, minInSync: 1, named: []string{"n3"}},
	} {
		t.Run(name, func(t *testing.T) {
			k := fsm.Keyspace{Name: "orders", Shards: shards, Replicas: tc.replicas, MinInSync: tc.minInSync}
			withDelayedDisks(t, k, func(t *testing.T, w *slowWorld) {
				defer w.usualLoad()()
				before := w.State().Revision()
				if tc.fault == nil {
					w.delay(200*time.Millisecond, "n3")
				} else {
					tc.fault(w)
				}

				pass(20 * time.Second)
				w.wantNamed(tc.named...)
				if changes := w.State().Revision() - before; changes > 0 {
					t.Errorf("the shards have changed %d times", changes)
				}
			})
		})
	}
}

func TestDrainEndsBesideASlowReplica(t *testing.T) {
	withDelayedDisks(t, orders, func(_ *testing.T, w *slowWorld) {
		defer w.leaveOutN3()()

		w.Start("n4", &storetest.Disk{})
		w.Must(fsm.DrainNode{Node: "n2", Drain: true})
		w.Until("only n1 and n4 are in sync", func() bool { return w.inSync("n2")+w.inSync("n3") == 0 })
	})
}

// No other node can take the drained one's replicas, so it may stop only once the slow one is in sync.
func TestDrainWithoutASpareNodeReadmitsASlowReplica(t *testing.T) {
	withDelayedDisks(t, orders, func(_ *testing.T, w *slowWorld) {
		defer w.leaveOutN3()()

		w.Must(fsm.DrainNode{Node: "n2", Drain: true})
		w.Until("no shard needs n2", func() bool {
			_, isNeeded := w.State().NeedsStoreOf("n2")
			return !isNeeded
		})

		w.Must(fsm.DrainNode{Node: "n2"})
		w.Until("n3 is left out again", func() bool { return w.inSync("n3") == 0 })
	})
}

func TestReshardEndsBesideASlowReplica(t *testing.T) {
	withDelayedDisks(t, orders, func(t *testing.T, w *slowWorld) {
		defer w.leaveOutN3()()
		reshard(t, w.World, byRange("k2", "k5"))
	})
}

// A rolling restart waits for this.
func TestSlowReplicaBecomesReady(t *testing.T) {
	withDelayedDisks(t, orders, func(t *testing.T, w *slowWorld) {
		defer w.leaveOutN3()()

		n3 := w.Start("n3", w.Kill("n3"))
		w.Until("n3 is ready", n3.Store.CaughtUp)
		if n := w.inSync("n3"); n > 0 {
			t.Errorf("n3 is in sync in %d shards", n)
		}
	})
}

func TestSlowReplicaIsReadmittedForAnErasure(t *testing.T) {
	slow := newDelayedDisk()
	withSecrets(t, []*storetest.Disk{{}, {}, slow.Disk}, func(t *testing.T, w erasing) {
		ctx, stop := context.WithCancel(t.Context())
		var client sync.WaitGroup
		defer client.Wait()
		defer stop()
		client.Go(func() {
			for n := 0; async.Sleep(ctx, 300*time.Millisecond); n++ {
				w.update("n1", fmt.Sprint("other", n%otherKeys), set(0, "turn", fmt.Sprint(n)))
			}
		})

		isLeftOut := func() bool {
			own, _ := w.State().StoreOn("n3")
			isInSync := func(r fsm.Replicas) bool { return slices.Contains(r.InSync, own.Number) }
			return !slices.ContainsFunc(w.State().ReplicasOf(fsm.DurableDataName("lots")), isInSync)
		}
		slow.delay.Store(int64(150 * time.Millisecond))
		w.Until("n3 is left out", isLeftOut)

		w.eraseName(func(int) {}) // a shard that lacks a replica would keep the name for ten minutes
		w.wantSecrets(nil, slow.Disk)
		w.Until("n3 is left out again", isLeftOut)
	})
}
