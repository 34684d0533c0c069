package store_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// shardsOn counts the shards of orders in which a node is in sync.
func shardsOn(w *storetest.World, node string) (count int) {
	s := w.State()
	for _, r := range s.ReplicasOf("orders") {
		if slices.ContainsFunc(r.InSync, func(store uint64) bool { return s.NodeWith(store) == node }) {
			count++
		}
	}
	return count
}

// awaitCaughtUp returns the node's shards at the moment when it is ready. It must not have run out of patience.
func awaitCaughtUp(t *testing.T, w *storetest.World, node string) int {
	t.Helper()
	began := time.Now()
	w.Until(node+" has caught up", w.Nodes()[node].Store.CaughtUp)
	if waited := time.Since(began); waited > 20*time.Second {
		t.Errorf("%s was ready after %s of virtual time", node, waited)
	}
	return shardsOn(w, node)
}

func withData(t *testing.T, w *storetest.World) {
	t.Helper()
	putAll(t, w, "n1", "orders", 100)
	w.Until("n3 has all shards", func() bool { return shardsOn(w, "n3") == shards })
}

// killForLong keeps a node down until no plan has it.
func killForLong(t *testing.T, w *storetest.World, node string, away time.Duration) *storetest.Disk {
	t.Helper()
	disk := w.Kill(node)
	async.Sleep(t.Context(), away)
	if n := shardsOn(w, node); n > 0 {
		t.Fatalf("%s is still in sync in %d shards", node, n)
	}
	return disk
}

func TestRebootedNodeIsReadyOnlyWithItsShards(t *testing.T) {
	for name, k := range map[string]fsm.Keyspace{
		"on disk":   orders,
		"in memory": {Name: "orders", Shards: shards, InMemory: true},
		"frozen":    {Name: "orders", Shards: shards, Frozen: true},
		"on a ring": {Name: "orders", Shards: shards, Placement: fsm.Ring},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 3, k, func(t *testing.T, w *storetest.World) {
				withData(t, w)
				for _, node := range []string{"n1", "n2", "n3"} {
					w.Start(node, killForLong(t, w, node, 20*time.Second))
					if n := awaitCaughtUp(t, w, node); n != shards {
						t.Fatalf("%s is ready with %d of %d shards", node, n, shards)
					}
				}
			})
		})
	}
}

func TestNewNodeIsReadyWithItsShare(t *testing.T) {
	for name, tt := range map[string]struct {
		isFrozen    bool
		memoryLimit int64
		want        int
	}{
		"it gets a quarter":      {want: 3 * shards / 4},
		"the keyspace is frozen": {isFrozen: true},
		"it has no memory":       {memoryLimit: 1},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 3, fsm.Keyspace{Name: "orders", Shards: shards, Frozen: tt.isFrozen}, func(t *testing.T, w *storetest.World) {
				withData(t, w)
				w.Start("n4", &storetest.Disk{MemoryLimit: tt.memoryLimit})
				if n := awaitCaughtUp(t, w, "n4"); n != tt.want {
					t.Errorf("n4 is ready with %d shards, want %d", n, tt.want)
				}
			})
		})
	}
}

func TestUndrainedNodeIsReadyOnlyWithItsShards(t *testing.T) {
	tier.Require(t, tier.CI)
	inWorld(t, 3, orders, func(t *testing.T, w *storetest.World) {
		withData(t, w)
		w.Must(fsm.DrainNode{Node: "n3", Drain: true})
		w.Start("n3", killForLong(t, w, "n3", 11*time.Minute))
		if n := awaitCaughtUp(t, w, "n3"); n != 0 {
			t.Fatalf("the drained node has %d shards", n)
		}

		async.Sleep(t.Context(), time.Minute)
		w.Must(fsm.DrainNode{Node: "n3"})
		if n := awaitCaughtUp(t, w, "n3"); n != shards {
			t.Errorf("n3 is ready with %d of %d shards", n, shards)
		}
	})
}

// Each node is planned for all shards when it starts, and cannot get them.
func TestUnobtainableShardsDoNotDelayReadiness(t *testing.T) {
	for name, start := range map[string]func(*storetest.World){
		"the other replicas are down": func(w *storetest.World) {
			w.Kill("n1")
			w.Kill("n2")
			w.Start("n3", &storetest.Disk{})
		},
		"its disk is full": func(w *storetest.World) {
			w.Start("n3", &storetest.Disk{FreeBytes: new(atomic.Int64)})
			setConditions(w, "n3", fsm.ConditionStoreFull)
		},
		"its disk is full, at a level without conditions": func(w *storetest.World) {
			w.Start("n3", &storetest.Disk{FreeBytes: new(atomic.Int64)})
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 3, orders, func(t *testing.T, w *storetest.World) {
				withData(t, w)
				w.Kill("n3")
				start(w)
				if n := awaitCaughtUp(t, w, "n3"); n != 0 {
					t.Errorf("n3 has %d shards", n)
				}
			})
		})
	}
}

// A fault excuses missing shards only while it lasts.
func TestNodeWaitsForItsShardsAfterADiskFault(t *testing.T) {
	for name, isPlanned := range map[string]bool{"the fault precedes the plan": false, "the fault interrupts the copying": true} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 3, orders, func(t *testing.T, w *storetest.World) {
				withData(t, w)
				disk := killForLong(t, w, "n3", 20*time.Second)
				delayJoins := func(c fsm.Command) {
					if _, is := c.(fsm.ChangeReplicas); is {
						async.Sleep(t.Context(), 5*time.Second)
					}
				}
				for _, n := range w.Nodes() {
					n.Delay.Store(&delayJoins)
				}

				w.Start("n3", disk)
				if isPlanned {
					async.Sleep(t.Context(), 2*time.Second)
				}
				setConditions(w, "n3", fsm.ConditionDiskStalled)
				if n := awaitCaughtUp(t, w, "n3"); n != 0 {
					t.Fatalf("n3 has got %d shards during its fault", n)
				}

				setConditions(w, "n3")
				if n := awaitCaughtUp(t, w, "n3"); n != shards {
					t.Errorf("n3 is ready with %d of %d shards", n, shards)
				}
			})
		})
	}
}

// slowCalls delays the nodes' calls by the returned duration, except for the few bytes of a probe.
func slowCalls(t *testing.T, nodes ...*storetest.Node) *atomic.Int64 {
	delay := new(atomic.Int64)
	hold := func(bytes int) {
		for began := time.Now(); bytes > 8 && time.Since(began) < time.Duration(delay.Load()); {
			if !async.Sleep(t.Context(), 100*time.Millisecond) {
				return
			}
		}
	}
	for _, n := range nodes {
		n.Transfer.Store(&hold)
	}
	return delay
}

// staysUnready polls a node for some time, and fails if it is ready without all its shards.
func staysUnready(t *testing.T, w *storetest.World, node string, d time.Duration) {
	t.Helper()
	for began := time.Now(); time.Since(began) < d; async.Sleep(t.Context(), 100*time.Millisecond) {
		if w.Nodes()[node].Store.CaughtUp() && shardsOn(w, node) < shards {
			t.Fatalf("after %s, %s is ready with %d of %d shards", time.Since(began), node, shardsOn(w, node), shards)
		}
	}
}

// holdJoins keeps all stores from joining shards while the returned flag is set.
func holdJoins(t *testing.T, w *storetest.World) *atomic.Bool {
	isHeld := new(atomic.Bool)
	isHeld.Store(true)
	hold := func(c fsm.Command) {
		for _, is := c.(fsm.ChangeReplicas); is && isHeld.Load(); {
			is = async.Sleep(t.Context(), 100*time.Millisecond)
		}
	}
	for _, n := range w.Nodes() {
		n.Delay.Store(&hold)
	}
	return isHeld
}

// The leaders cannot reach n3, although its own calls succeed.
func TestBrokenLinkExcusesShardsWhileItLasts(t *testing.T) {
	inWorld(t, 3, orders, func(t *testing.T, w *storetest.World) {
		withData(t, w)
		disk := killForLong(t, w, "n3", 20*time.Second)
		delay := slowCalls(t, w.Nodes()["n1"], w.Nodes()["n2"])
		delay.Store(int64(time.Hour))
		defer delay.Store(0)

		n3 := w.Start("n3", disk)
		staysUnready(t, w, "n3", 20*time.Second)
		if n := awaitCaughtUp(t, w, "n3"); n != 0 {
			t.Fatalf("n3 has got %d shards over a broken link", n)
		}

		isHeld := holdJoins(t, w)
		defer isHeld.Store(false)
		delay.Store(0)
		w.Until("the copying makes n3 unready", func() bool { return !n3.Store.CaughtUp() })

		isHeld.Store(false)
		if n := awaitCaughtUp(t, w, "n3"); n != shards {
			t.Errorf("n3 is ready with %d of %d shards", n, shards)
		}
	})
}

func TestBeingCutOffIsNoStall(t *testing.T) {
	inWorld(t, 3, orders, func(t *testing.T, w *storetest.World) {
		withData(t, w)
		disk := killForLong(t, w, "n3", 20*time.Second)
		defer holdJoins(t, w).Store(false)

		n3 := w.Start("n3", disk)
		staysUnready(t, w, "n3", 5*time.Second)
		n3.Cut.Store(w.State())
		staysUnready(t, w, "n3", time.Minute)
	})
}

func TestSlowCopyingIsNoStall(t *testing.T) {
	for name, k := range map[string]fsm.Keyspace{"with leaders": orders, "multi": {Name: "orders", Shards: shards, Replication: fsm.Multi}} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 3, k, func(t *testing.T, w *storetest.World) {
				withData(t, w)
				w.Kill("n3")
				delay := slowCalls(t, w.Nodes()["n1"], w.Nodes()["n2"])
				delay.Store(int64(20 * time.Second))
				defer delay.Store(0)

				slowCalls(t, w.Start("n3", &storetest.Disk{})).Store(delay.Load())
				staysUnready(t, w, "n3", 35*time.Second)
				if n := shardsOn(w, "n3"); n == shards {
					t.Error("the copying has ended too early for this test")
				}
			})
		})
	}
}

func TestNodeWaitsForItsShardsWhenTheirSourcesReturn(t *testing.T) {
	inWorld(t, 3, orders, func(t *testing.T, w *storetest.World) {
		withData(t, w)
		w.Kill("n3")
		disks := map[string]*storetest.Disk{"n1": w.Kill("n1"), "n2": w.Kill("n2")}
		w.Start("n3", &storetest.Disk{})
		awaitCaughtUp(t, w, "n3")
		async.Sleep(t.Context(), time.Minute)

		for node, disk := range disks {
			w.Start(node, disk)
		}
		if n := awaitCaughtUp(t, w, "n3"); n != shards {
			t.Errorf("n3 is ready with %d of %d shards", n, shards)
		}
	})
}

// A condition outlasts its fault, and meanwhile no plan gives the node anything.
func TestRepairedStoreWaitsForItsConditionToEnd(t *testing.T) {
	inWorld(t, 3, orders, func(t *testing.T, w *storetest.World) {
		withData(t, w)
		n3 := w.Start("n3", killForLong(t, w, "n3", 20*time.Second))
		setConditions(w, "n3", fsm.ConditionStoreDamaged)

		async.Sleep(t.Context(), 10*time.Second)
		if n3.Store.CaughtUp() {
			t.Errorf("n3 is ready with %d shards", shardsOn(w, "n3"))
		}

		async.Sleep(t.Context(), 25*time.Second)
		if !n3.Store.CaughtUp() {
			t.Error("n3 waits for ever for a plan that does not come")
		}
	})
}

func setConditions(w *storetest.World, node string, kinds ...fsm.ConditionType) {
	var list []fsm.NodeCondition
	for _, kind := range kinds {
		list = append(list, fsm.NodeCondition{Type: kind, Message: "failed"})
	}

	n, _ := w.State().Nodes.Get(node)
	w.Must(fsm.RecordConditions{Node: node, Incarnation: n.Incarnation, Term: fsmtest.Term, Conditions: list})
}
