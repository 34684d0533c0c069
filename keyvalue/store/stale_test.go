package store_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

const (
	// An absence begins with absenceKeys keys, of which changedKeys are overwritten while n3 is away.
	absenceKeys = 320
	changedKeys = absenceKeys / 10
	deletedKeys = 16

	absenceBytes = absenceKeys * 16 << 10
	changedBytes = changedKeys * 16 << 10
)

// absence is a cluster with data, whose node n3 goes away and returns.
type absence struct {
	limited
	// sent counts the bytes that the stores have sent since the return.
	sent *atomic.Int64
}

func withAbsence(t *testing.T, k fsm.Keyspace, nodes int, test func(*testing.T, absence)) {
	withLimits(t, k, make([]int64, nodes), func(t *testing.T, w limited) {
		w.write("orders", "gone", deletedKeys, 0)
		w.write("orders", "k", absenceKeys, 0)
		pass(2 * time.Minute)
		test(t, absence{w, new(atomic.Int64)})
	})
}

// leave kills n3, and waits until the plans have given up on it.
func (a absence) leave() *storetest.Disk {
	disk := a.Kill("n3")
	pass(30 * time.Second)
	return disk
}

func (a absence) overwrite() { a.write("orders", "k", changedKeys, 0) }

func (a absence) countSent() {
	slowNetwork(a.World, func(bytes int) time.Duration {
		a.sent.Add(int64(bytes))
		return 0
	})
}

// comeBack starts n3, and waits until it has its shards.
func (a absence) comeBack(disk *storetest.Disk) {
	a.t.Helper()
	a.countSent()
	a.Start("n3", disk)
	a.awaitN3()
}

func (a absence) awaitN3() {
	a.t.Helper()
	a.Until("n3 is back", func() bool { return settled(a.World, "orders", "n3") })
}

// comeBackDrained starts n3 so that no plan gives it a shard.
func (a absence) comeBackDrained(disk *storetest.Disk) {
	a.Must(fsm.DrainNode{Node: "n3", Drain: true})
	a.Start("n3", disk)
	pass(5 * time.Second)
}

func (a absence) wantSentAtMost(bytes int64) {
	a.t.Helper()
	if sent := a.sent.Load(); sent > bytes {
		a.t.Errorf("the stores have sent %d KiB, want at most %d", sent>>10, bytes>>10)
	}
}

// wantSameKeys compares what n3 has of each key with the key's leader, and expects that no fault was found on the way.
func (a absence) wantSameKeys() {
	a.t.Helper()
	for prefix, keys := range map[string]int{"k": absenceKeys, "gone": deletedKeys, "brief": deletedKeys} {
		for n := range keys {
			a.wantSameKey(fmt.Sprint(prefix, n))
		}
	}
	a.wantFaults("n3")
}

func (a absence) wantSameKey(key string) {
	a.t.Helper()
	k, _ := a.State().Keyspaces.Get("orders")
	all := make([]int, k.Shards)
	for n := range all {
		all[n] = n
	}

	want, err := a.store("n1").Get(a.t.Context(), "orders", key)
	if err != nil {
		a.t.Fatal(err)
	}
	got := uint64(0)
	for _, c := range a.store("n1").Copies(a.t.Context(), k, map[string][]int{"n3": all}, key)["n3"] {
		got = max(got, c.Revision)
	}
	if slices.Contains(replicasOfKey(a.World, key).Target, "n3") && got != want.Revision {
		a.t.Errorf("n3 has revision %d of %s, want %d", got, key, want.Revision)
	}
}

func (a absence) wantDeleted() {
	a.t.Helper()
	for n := range deletedKeys {
		if key := fmt.Sprint("gone", n); a.has("orders", key) {
			a.t.Errorf("the deleted key %s is back", key)
		}
	}
}

func TestReturningNodeGetsOnlyWhatChanged(t *testing.T) {
	withAbsence(t, orders, 3, func(_ *testing.T, a absence) {
		a.write("orders", "brief", deletedKeys, 20*time.Second)
		pass(2 * time.Second)
		disk := a.leave()
		a.overwrite()
		a.delete("gone", deletedKeys)
		pass(30 * time.Second)

		a.comeBack(disk)
		a.wantSentAtMost(changedBytes * 3 / 2)
		a.wantSameKeys()
		a.wantDeleted()
	})
}

// The node sees the rows that have left it out, either while it is declared down or afterwards.
func TestReturningNodeThatWasCutOffKeepsItsReplicas(t *testing.T) {
	for _, seesItselfDown := range []bool{true, false} {
		t.Run(fmt.Sprint("it sees itself down: ", seesItselfDown), func(t *testing.T) {
			withAbsence(t, orders, 3, func(t *testing.T, a absence) {
				n3 := a.Nodes()["n3"]
				row, _ := a.State().Nodes.Get("n3")
				n3.Cut.Store(a.State())
				a.Must(fsm.NodeDown{Node: "n3", Incarnation: row.Incarnation, Term: fsmtest.Term})
				pass(30 * time.Second)
				a.overwrite()
				held := a.held("n3").Bytes

				if !seesItselfDown {
					a.Must(fsm.DrainNode{Node: "n3", Drain: true})
					a.Must(fsm.RegisterNode{Node: fsm.Node{Name: "n3", Incarnation: row.Incarnation}})
				}
				n3.Cut.Store(nil)
				n3.Store.HandOver(t.Context()) // this makes it see the newest state
				pass(5 * time.Second)
				if left := a.held("n3").Bytes; left != held {
					t.Errorf("n3 has kept %d of its %d bytes", left, held)
				}
			})
		})
	}
}

func TestReturningNodeGetsFullCopiesIfDeletionsAreForgotten(t *testing.T) {
	tier.Require(t, tier.CI)
	withAbsence(t, orders, 3, func(_ *testing.T, a absence) {
		disk := a.leave()
		a.delete("gone", deletedKeys)
		pass(11 * time.Minute)

		a.comeBack(disk)
		a.wantSameKeys()
		a.wantDeleted()
	})
}

func TestReturningNodeWithADamagedTailGetsThatToo(t *testing.T) {
	withAbsence(t, orders, 3, func(_ *testing.T, a absence) {
		_, intact := a.Nodes()["n3"].Disk().Bounds()
		a.overwrite()
		a.delete("gone", deletedKeys)
		disk := a.leave()
		disk.LoseAfter(intact)

		a.comeBack(disk)
		a.wantSentAtMost(changedBytes * 3 / 2)
		a.wantSameKeys()
		a.wantDeleted()
	})
}

func TestReturningNodeIsKilledWhileItCatchesUp(t *testing.T) {
	withAbsence(t, orders, 3, func(t *testing.T, a absence) {
		disk := a.leave()
		a.overwrite()
		a.delete("gone", deletedKeys)

		slowNetwork(a.World, func(bytes int) time.Duration {
			a.sent.Add(int64(bytes))
			return time.Duration(bytes) * time.Microsecond
		})
		a.Start("n3", disk)
		a.Until("the copies have begun", func() bool { return a.sent.Load() > changedBytes/4 })
		if settled(a.World, "orders", "n3") {
			t.Fatal("the copies have ended")
		}

		a.comeBack(a.Kill("n3"))
		a.wantSentAtMost(changedBytes * 3)
		a.wantSameKeys()
		a.wantDeleted()
	})
}

func TestReturningNodeOfFiveGetsItsOwnShardsBack(t *testing.T) {
	tier.Require(t, tier.CI)
	withAbsence(t, orders, 5, func(t *testing.T, a absence) {
		disk := a.leave()
		a.overwrite()

		a.comeBack(disk)
		a.wantSentAtMost(changedBytes) // it has three fifths of the shards
		a.wantSameKeys()
	})
}

// The shards are complete again on the other nodes, which therefore forget deletions within seconds.
func TestReturningNodeOfFiveBringsNoDeletedKeyBack(t *testing.T) {
	tier.Require(t, tier.CI)
	withAbsence(t, orders, 5, func(_ *testing.T, a absence) {
		disk := a.leave()
		a.delete("gone", deletedKeys)
		pass(30 * time.Second)

		a.comeBack(disk)
		a.wantSameKeys()
		a.wantDeleted()
	})
}

func TestReturningNodeGetsFullCopiesOfAKeyspaceInMemory(t *testing.T) {
	withAbsence(t, kinds["memory"], 3, func(t *testing.T, a absence) {
		disk := a.leave()
		a.overwrite()
		a.delete("gone", deletedKeys)

		a.comeBack(disk)
		if sent := a.sent.Load(); sent < absenceBytes {
			t.Errorf("the stores have sent only %d KiB", sent>>10)
		}
		a.wantSameKeys()
		a.wantDeleted()
	})
}

func TestStaleReplicasGoAfterAMinute(t *testing.T) {
	withAbsence(t, orders, 4, func(t *testing.T, a absence) {
		held := a.held("n3").Bytes
		a.comeBackDrained(a.leave())
		if left := a.held("n3").Bytes; left != held {
			t.Errorf("n3 has kept %d of its %d bytes", left, held)
		}

		pass(time.Minute)
		if left := a.held("n3").Bytes; left != 0 {
			t.Errorf("after a minute, n3 still holds %d bytes", left)
		}
	})
}

func TestStaleReplicasGoWithTheirKeyspace(t *testing.T) {
	withAbsence(t, orders, 4, func(_ *testing.T, a absence) {
		a.comeBackDrained(a.leave())
		a.Must(fsm.DeleteKeyspace{Keyspace: "orders"})
		pass(2 * time.Second)
		a.wantEmpty("after the keyspace was deleted")

		a.Start("n3", a.Kill("n3"))
		a.wantEmpty("after a restart")
	})
}

func TestStaleReplicasYieldToTheMemoryLimit(t *testing.T) {
	withAbsence(t, orders, 4, func(t *testing.T, a absence) {
		limit := a.held("n3").Bytes * 100 / 90
		disk := a.leave()
		disk.MemoryLimit = limit

		a.comeBackDrained(disk)
		if percent := a.held("n3").Bytes * 100 / limit; percent >= store.WarnPercent || percent < 50 {
			t.Errorf("n3 is at %d %% of its limit, want just below %d %%", percent, store.WarnPercent)
		}
	})
}

func TestStaleReplicasYieldToAFullDisk(t *testing.T) {
	withAbsence(t, orders, 4, func(t *testing.T, a absence) {
		disk := a.leave()
		disk.FreeBytes = new(atomic.Int64)
		disk.FreeBytes.Store(1 << 40)
		a.comeBackDrained(disk)

		disk.FreeBytes.Store(0)
		pass(5 * time.Second)
		if left := a.held("n3").Bytes; left != 0 {
			t.Errorf("n3 still holds %d bytes", left)
		}
	})
}

// The copies are slow here, so that sweeps find stale replicas which the plans have given back.
func TestStaleReplicasThatArePlannedYieldOnlyToAFullNode(t *testing.T) {
	tier.Require(t, tier.CI)
	skipWithEveryValue(t)
	for percent, wantsDrop := range map[int64]bool{85: false, 97: true} {
		t.Run(fmt.Sprint(percent, " percent"), func(t *testing.T) {
			withAbsence(t, orders, 3, func(t *testing.T, a absence) {
				held := a.held("n3").Bytes
				disk := a.leave()
				a.overwrite()
				disk.MemoryLimit = held * 100 / percent

				slowNetwork(a.World, func(bytes int) time.Duration { return time.Duration(bytes/(16<<10)) * 500 * time.Millisecond })
				a.Start("n3", disk)
				lowest := held
				for range 30 {
					pass(100 * time.Millisecond)
					lowest = min(lowest, a.held("n3").Bytes)
				}
				if hasDropped := lowest < held; hasDropped != wantsDrop {
					t.Errorf("n3 had %d bytes, and %d at the lowest", held, lowest)
				}

				a.countSent()
				a.awaitN3()
				a.wantSameKeys()
			})
		})
	}
}

// The stale replicas have keys that were deleted since.
func TestStaleReplicasAreNotRecovered(t *testing.T) {
	withAbsence(t, orders, 4, func(t *testing.T, a absence) {
		disk := a.leave()
		a.delete("gone", deletedKeys)
		a.comeBackDrained(disk)
		for _, node := range []string{"n1", "n2", "n4"} {
			a.Kill(node)
		}

		want := store.Recovery{Shards: shards, Empty: shards, Lost: shards}
		if got, err := a.store("n3").Recover(t.Context(), "orders", true); err != nil || got != want {
			t.Errorf("the recovery is %+v, %v; want %+v", got, err, want)
		}
		pass(time.Second)
		if left := a.held("n3").Bytes; left != 0 {
			t.Errorf("n3 serves %d bytes of stale replicas", left)
		}
	})
}

// The node crashes before it has written anything that follows from its appointment.
func TestStaleReplicasStayDeletedAfterARecoveryAndACrash(t *testing.T) {
	withAbsence(t, orders, 4, func(t *testing.T, a absence) {
		disk := a.leave()
		a.delete("gone", deletedKeys)
		a.comeBackDrained(disk)
		for _, node := range []string{"n1", "n2", "n4"} {
			a.Kill(node)
		}

		var synced atomic.Uint64
		a.Nodes()["n3"].Delay.Store(new(func(c fsm.Command) {
			if change, is := c.(fsm.ChangeReplicas); is && change.By == 0 {
				_, last := disk.Bounds()
				synced.CompareAndSwap(0, last)
			}
		}))
		if got, err := a.store("n3").Recover(t.Context(), "orders", true); err != nil || got.Lost != shards {
			t.Fatalf("the recovery is %+v, %v", got, err)
		}

		a.Kill("n3").LoseAfter(synced.Load())
		a.Start("n3", disk)
		pass(5 * time.Second)
		if left := a.held("n3").Bytes; left != 0 {
			t.Errorf("n3 serves %d bytes of stale replicas", left)
		}
	})
}

// A node that compares its replicas asks the same question as a recovery.
func TestStaleReplicasStayWhileAllShardsHaveLeaders(t *testing.T) {
	withAbsence(t, orders, 4, func(t *testing.T, a absence) {
		held := a.held("n3").Bytes
		a.comeBackDrained(a.leave())
		if recovered, err := a.store("n1").Recover(t.Context(), "orders", false); err != nil || recovered.Shards != 0 {
			t.Fatalf("%d shards were recovered: %v", recovered.Shards, err)
		}
		if left := a.held("n3").Bytes; left != held {
			t.Errorf("n3 has kept %d of its %d bytes", left, held)
		}
	})
}
