package store_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

const cutKeys = 48

// cut is a cluster whose nodes have all lost power, after cutKeys keys were written. The disk of n1 has lost those.
type cut struct {
	limited
	disks map[string]*storetest.Disk
}

func afterPowerCut(t *testing.T, replicas int, test func(*testing.T, cut)) {
	k := fsm.Keyspace{Name: "orders", Shards: shards, Replicas: replicas}
	withLimits(t, k, make([]int64, replicas), func(t *testing.T, w limited) {
		_, before := w.Nodes()["n1"].Disk().Bounds()
		putAll(t, w.World, "n2", "orders", cutKeys)
		pass(2 * time.Second)

		c := cut{w, w.CutPower()}
		c.disks["n1"].LoseAfter(before)
		test(t, c)
	})
}

func (c cut) start(nodes ...string) {
	for _, node := range nodes {
		c.Start(node, c.disks[node])
	}
}

// keys counts the keys that strong reads find.
func (w limited) keys() (found int) {
	w.t.Helper()
	for n := range cutKeys {
		ctx, cancel := context.WithTimeout(w.t.Context(), 10*time.Second)
		v, err := w.store("n1").Get(ctx, "orders", fmt.Sprint(n))
		cancel()
		if err != nil {
			w.t.Fatal(err)
		}
		if v.Revision != 0 {
			found++
		}
	}
	return found
}

func (w limited) wantKeys(want int) {
	w.t.Helper()
	if got := w.keys(); got != want {
		w.t.Errorf("%d keys are there, want %d", got, want)
	}
}

// wantFaults waits for the stores' next review, and compares the kinds of a node's faults.
func (w limited) wantFaults(node string, want ...store.FaultKind) {
	w.t.Helper()
	pass(3 * time.Second)

	var got []store.FaultKind
	for _, f := range w.store(node).Faults() {
		got = append(got, f.Kind)
		if w.store(node).FaultTotals()[f.Kind] < len(f.Shards) {
			w.t.Errorf("%s has not counted %+v", node, f)
		}
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("%s reports %v, want %v", node, got, want)
	}
}

func TestGoodCopyWinsAfterPowerCut(t *testing.T) {
	for _, replicas := range []int{2, 3} {
		for _, delay := range []time.Duration{0, 15 * time.Second} {
			t.Run(fmt.Sprintf("%d replicas, the good one %s later", replicas, delay), func(t *testing.T) {
				afterPowerCut(t, replicas, func(_ *testing.T, c cut) {
					c.start("n1")
					pass(delay)
					c.start("n2") // n3 stays down

					c.wantKeys(cutKeys)
					c.wantFaults("n1", store.FaultLostWrites)
					c.wantFaults("n2")
				})
			})
		}
	}
}

// Shards that could not accept a write have changed nothing, so the good copy wins however late it is.
func TestUncheckedShardServesAfterBoundedWait(t *testing.T) {
	afterPowerCut(t, 3, func(t *testing.T, c cut) {
		c.start("n1")
		c.wantFaults("n1", store.FaultWaiting)

		pass(20 * time.Second)
		c.wantKeys(0)
		c.wantFaults("n1", store.FaultUnchecked)
		if err := putWithin(t, time.Second, c.Nodes()["n1"], "orders", "k", "v"); fsm.KindOf(err) != fsm.Unavailable {
			t.Errorf("a write with one replica of three: %v", err)
		}

		c.start("n2")
		pass(2 * time.Second)
		c.wantKeys(cutKeys)
		c.wantFaults("n1", store.FaultLostWrites)
	})
}

func TestShardWaitsLongerForOpeningStore(t *testing.T) {
	afterPowerCut(t, 2, func(t *testing.T, c cut) {
		c.start("n1")
		c.disks["n2"].OpenTime = 50 * time.Second
		time.AfterFunc(30*time.Second, func() { _ = putWithin(t, time.Second, c.Nodes()["n1"], "orders", "0", "new") })
		c.start("n2")

		c.wantKeys(cutKeys)
		c.wantFaults("n1", store.FaultLostWrites)
	})
}

// slowReplay is a log that waits before it returns a record.
type slowReplay struct {
	*storetest.Disk
	wait func(at uint64)
}

func (l slowReplay) Replay(take func(at uint64, record []byte) error) error {
	return l.Disk.Replay(func(at uint64, record []byte) error {
		l.wait(at)
		return take(at, record)
	})
}

func TestShardWaitsWhileAnOpeningStoreMakesProgress(t *testing.T) {
	tier.Require(t, tier.CI)
	const opening = 8 * time.Minute
	for name, isStuck := range map[string]bool{"progress": false, "stuck": true} {
		t.Run(name, func(t *testing.T) {
			afterPowerCut(t, 2, func(t *testing.T, c cut) {
				disk := c.disks["n2"]
				first, last := disk.Bounds()
				wait := func(at uint64) {
					if !isStuck {
						pass(opening / time.Duration(last-first+1))
					} else if at == first+1 {
						pass(opening)
					}
				}
				disk.OpenLog = func() (store.Log, error) { return slowReplay{disk, wait}, nil }
				c.Boot("n2", disk)
				c.start("n1")

				pass(opening - time.Minute)
				if hasServed := c.store("n1").FaultTotals()[store.FaultUnchecked] > 0; hasServed != isStuck {
					t.Errorf("after seven minutes, n1 reports %+v", c.store("n1").Faults())
				}
				pass(time.Minute + 10*time.Second)
				c.wantKeys(cutKeys)
			})
		})
	}
}

func (c cut) writeToAllShards() {
	for n := range 10 * shards {
		c.Until("a write", func() bool {
			return putWithin(c.t, 5*time.Second, c.Nodes()["n1"], "orders", fmt.Sprint("new", n), "v") == nil
		})
	}
}

func TestBetterCopyThatReturnsLateIsSetAside(t *testing.T) {
	afterPowerCut(t, 2, func(t *testing.T, c cut) {
		c.start("n1")
		pass(25 * time.Second)
		c.writeToAllShards()
		c.wantFaults("n1", store.FaultUnchecked)

		c.start("n2")
		c.Until("n2 is back", func() bool { return settled(c.World, "orders", "n2") })
		c.wantFaults("n2", store.FaultSetAside)
		if saved := c.disks["n2"].SavedKeys(); len(saved) != cutKeys {
			t.Errorf("%d of %d keys were set aside", len(saved), cutKeys)
		}
		if n1, n2 := c.held("n1"), c.held("n2"); n1.Bytes != n2.Bytes {
			t.Errorf("n1 holds %d bytes, and n2 %d", n1.Bytes, n2.Bytes)
		}
	})
}

// A replica that has run all along takes over without asking, and the dead leader leaves the set at once.
func TestFailoverNeedsNoCheck(t *testing.T) {
	withLimits(t, orders, make([]int64, 3), func(t *testing.T, w limited) {
		putAll(t, w.World, "n2", "orders", cutKeys)
		w.Start("n1", w.Kill("n1"))
		w.Until("n1 is back", func() bool { return settled(w.World, "orders", "n1") })
		pass(2 * time.Second)

		before := w.State()
		dead, _ := before.StoreOn("n3")
		w.Kill("n3")
		w.Until("others lead", func() bool {
			return !slices.ContainsFunc(w.State().ReplicasOf("orders"), func(r fsm.Replicas) bool { return r.Leader == dead.Number })
		})
		for n, row := range w.State().ReplicasOf("orders") {
			if before.ReplicasOf("orders")[n].Leader == dead.Number && slices.Contains(row.InSync, dead.Number) {
				t.Errorf("writes to shard %d still wait for its dead leader", n)
			}
		}

		w.Kill("n2")
		w.wantKeys(cutKeys)
	})
}

// The cleaner has written the shards anew and deleted their older records, and the disk loses the new ones.
func TestLogThatLostItsRewritesIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := limited{storetest.New(t, nil, "n1"), t}
		defer w.Close()
		w.Must(fsm.PutKeyspace{Keyspace: orders})
		for range 20 {
			putAll(t, w.World, "n1", "orders", cutKeys)
		}
		pass(5 * time.Second)

		disk := w.Kill("n1")
		first, _ := disk.Bounds()
		if first == 1 {
			t.Fatal("the log was not shortened")
		}

		disk.LoseAfter(first + 1)
		n1 := w.Boot("n1", disk)
		w.Until("the damage is found", func() bool { return n1.Store.Failure() != nil })
		if err := n1.Store.Failure(); !errors.Is(err, store.ErrLostRecords) {
			t.Errorf("the failure is %v", err)
		}
	})
}

// The node with the good copy was away, so the bad disk is the only one in sync.
func TestFormerReplicaWinsOverTheOnlyOneInSync(t *testing.T) {
	withLimits(t, fsm.Keyspace{Name: "orders", Shards: shards, Replicas: 2}, make([]int64, 2), func(t *testing.T, w limited) {
		_, before := w.Nodes()["n1"].Disk().Bounds()
		putAll(t, w.World, "n2", "orders", cutKeys)
		good := w.Kill("n2")
		for n := range 10 * shards {
			w.Until("a write", func() bool {
				return putWithin(t, 5*time.Second, w.Nodes()["n1"], "orders", fmt.Sprint("alone", n), "v") == nil
			})
		}

		bad := w.Kill("n1")
		bad.LoseAfter(before)
		w.Start("n1", bad)
		pass(time.Second)
		w.Start("n2", good)

		w.wantKeys(cutKeys)
		w.wantFaults("n2")
	})
}

// The change that appoints the former replica arrives after the only one in sync has stopped waiting for it.
func TestLateHandOverToAFormerReplicaUndoesNoWrite(t *testing.T) {
	withLimits(t, fsm.Keyspace{Name: "orders", Shards: shards, Replicas: 2}, make([]int64, 2), func(t *testing.T, w limited) {
		_, before := w.Nodes()["n1"].Disk().Bounds()
		putAll(t, w.World, "n2", "orders", cutKeys)
		good := w.Kill("n2")
		putNew := func(prefix string) {
			for n := range 10 * shards {
				w.Until("a write", func() bool {
					return putWithin(t, 5*time.Second, w.Nodes()["n1"], "orders", fmt.Sprint(prefix, n), "v") == nil
				})
			}
		}
		putNew("alone")

		bad := w.Kill("n1")
		bad.LoseAfter(before)
		slowJoins := func(cmd fsm.Command) {
			if change, isChange := cmd.(fsm.ChangeReplicas); isChange && change.Changes[0].Add != 0 {
				pass(15 * time.Second)
			}
		}
		n1 := w.Start("n1", bad)
		n1.Delay.Store(&slowJoins)
		pass(time.Second)
		n2 := w.Start("n2", good)
		putNew("new")
		n1.Delay.Store(nil)

		pass(time.Minute)
		if differing := n1.Store.FaultTotals()[store.FaultDiffers] + n2.Store.FaultTotals()[store.FaultDiffers]; differing > 0 {
			t.Errorf("%d replicas have differed from their leaders", differing)
		}
		if saved := bad.SavedKeys(); len(saved) > 0 {
			t.Errorf("n2 has led without %d keys that n1 had acknowledged", len(saved))
		}
	})
}

// The only witness has lost the same writes as the replica that leads.
func TestCopyWithNewerCommittedWritesIsSetAside(t *testing.T) {
	afterPowerCut(t, 2, func(t *testing.T, c cut) {
		c.Hide("shard-holds", "[]")
		c.start("n1")
		pass(time.Second)
		c.start("n2")

		c.wantFaults("n2", store.FaultSetAside)
		if saved := c.disks["n2"].SavedKeys(); len(saved) != cutKeys {
			t.Errorf("%d of %d keys were set aside", len(saved), cutKeys)
		}
	})
}

// An earlier release has let a damaged replica lead, so it lacks old entries and has the newest ones.
func TestReplicasThatDifferAreNamedAndSaved(t *testing.T) {
	withLimits(t, fsm.Keyspace{Name: "orders", Shards: shards, Replicas: 2}, make([]int64, 2), func(t *testing.T, w limited) {
		disk := w.Nodes()["n1"].Disk()
		_, holeFrom := disk.Bounds()
		putAll(t, w.World, "n2", "orders", 1)
		pass(2 * time.Second)
		_, holeTo := disk.Bounds()
		for n := range 10 * shards {
			w.Until("a write", func() bool {
				return putWithin(t, 5*time.Second, w.Nodes()["n1"], "orders", fmt.Sprint("new", n), "v") == nil
			})
		}

		c := cut{w, w.CutPower()}
		loseRecords(t, disk, holeFrom, holeTo)
		c.start("n1")
		pass(time.Second)
		c.start("n2")
		pass(30 * time.Second)

		var saved []string
		var differences []string
		for node, n := range w.Nodes() {
			saved = append(saved, n.Disk().SavedKeys()...)
			for _, f := range n.Store.Faults() {
				if f.Kind == store.FaultDiffers {
					differences = append(differences, fmt.Sprint(node, f.Leaders))
				}
			}
		}
		if got := fmt.Sprint(differences); got != "[n1[n2]]" && got != "[n2[n1]]" {
			t.Errorf("the followers that differ, with their leaders: %s", got)
		}
		if !slices.Contains(saved, "0") {
			t.Errorf("the key that only one side has is not among the saved ones: %v", saved)
		}
	})
}

// loseRecords takes the records after one, up to another, out of a log.
func loseRecords(t *testing.T, disk *storetest.Disk, after, upTo uint64) {
	var later [][]byte
	for _, last := disk.Bounds(); upTo < last; upTo++ {
		record, err := disk.Read(upTo + 1)
		if err != nil {
			t.Fatal(err)
		}
		later = append(later, record)
	}

	disk.LoseAfter(after)
	if err := disk.Append(later); err != nil {
		t.Fatal(err)
	}
}

func TestRecoverTellsEmptyShardsFromLostOnes(t *testing.T) {
	for _, replicas := range []int{1, 3} {
		t.Run(fmt.Sprint(replicas, " replicas"), func(t *testing.T) {
			withLimits(t, fsm.Keyspace{Name: "orders", Shards: shards, Replicas: replicas}, make([]int64, 3), func(t *testing.T, w limited) {
				putAll(t, w.World, "n1", "orders", 1)
				own, _ := w.State().StoreOn("n1")
				want := store.Recovery{Shards: shards, Empty: shards}
				for _, row := range w.State().ReplicasOf("orders") {
					if !slices.Contains(row.InSync, own.Number) {
						want.Lost++
					}
				}
				if slices.Contains(replicasOfKey(w.World, "0").InSync, own.Number) {
					want.Empty--
				}

				w.Must(fsm.RecordLeader{Node: "n1", Term: fsmtest.Term})
				disks := w.CutPower()
				w.Must(fsm.RecordLeader{Node: "n1", Term: fsmtest.Term + fsm.RecoverTermJump})
				w.Start("n1", disks["n1"])
				pass(time.Second)
				if got, err := w.store("n1").Recover(t.Context(), "orders", true); err != nil || got != want {
					t.Errorf("the recovery is %+v, %v; want %+v", got, err, want)
				}
			})
		})
	}
}

// The better replica responds, and cannot lead yet because its node is stopping.
func TestShardWaitsLongerForBetterReplica(t *testing.T) {
	afterPowerCut(t, 2, func(t *testing.T, c cut) {
		c.start("n1")
		pass(time.Second)
		stopN2 := func(int) {
			if n2 := c.Nodes()["n2"]; n2 != nil {
				n2.Store.HandOver(t.Context())
			}
		}
		c.Nodes()["n1"].Transfer.Store(&stopN2)
		c.start("n2")

		pass(30 * time.Second)
		c.wantFaults("n1", store.FaultWaiting)

		c.Nodes()["n1"].Transfer.Store(nil)
		c.Start("n2", c.Kill("n2"))
		c.wantKeys(cutKeys)
	})
}

// The node with the good copy has never stopped. It was cut off, and others have taken its place.
func TestBetterCopyThatWasCutOffIsSetAside(t *testing.T) {
	withLimits(t, fsm.Keyspace{Name: "orders", Shards: shards, Replicas: 2}, make([]int64, 2), func(t *testing.T, w limited) {
		n2 := passOverCutOffNode(t, w)
		n2.Cut.Store(nil)
		n2.Store.HandOver(t.Context()) // this makes it see the newest state
		w.wantFaults("n2", store.FaultSetAside)
		if saved := n2.Disk().SavedKeys(); len(saved) != cutKeys {
			t.Errorf("%d of %d keys were set aside", len(saved), cutKeys)
		}
		if left := w.held("n2").Bytes; left != 0 {
			t.Errorf("n2 still holds %d bytes", left)
		}
	})
}

// All other stores have restarted since the loss, so nobody remembers the leap.
func TestBetterCopyIsSetAsideAfterItsLeaderRestarts(t *testing.T) {
	withLimits(t, fsm.Keyspace{Name: "orders", Shards: shards, Replicas: 2}, make([]int64, 2), func(t *testing.T, w limited) {
		n2 := passOverCutOffNode(t, w)
		for n := range 10 * shards {
			w.Until("a write", func() bool {
				return putWithin(t, 5*time.Second, w.Nodes()["n1"], "orders", fmt.Sprint("new", n), "v") == nil
			})
		}
		disk1, disk3 := w.Kill("n1"), w.Kill("n3")
		w.Start("n1", disk1)
		w.Start("n3", disk3)
		pass(10 * time.Second)

		n2.Cut.Store(nil)
		n2.Store.HandOver(t.Context()) // this makes it see the newest state
		w.wantFaults("n2", store.FaultSetAside)
		if saved := n2.Disk().SavedKeys(); len(saved) != cutKeys {
			t.Errorf("%d of %d keys were set aside", len(saved), cutKeys)
		}
	})
}

func TestBetterCopyIsKeptWhileItsLeaderIsSilent(t *testing.T) {
	tier.Require(t, tier.CI)
	withLimits(t, fsm.Keyspace{Name: "orders", Shards: shards, Replicas: 2}, make([]int64, 2), func(t *testing.T, w limited) {
		n2 := passOverCutOffNode(t, w)
		held := w.held("n2").Bytes

		w.Hide("shard-holds", "no response")
		n2.Cut.Store(nil)
		n2.Store.HandOver(t.Context()) // this makes it see the newest state
		pass(6 * time.Minute)
		if left := w.held("n2").Bytes; left != held || held == 0 {
			t.Errorf("n2 holds %d of its %d bytes, although it could not ask the leader", left, held)
		}
	})
}

// passOverCutOffNode cuts n2 off with the only good copy, and has n1 lead from a bad disk until n3 has replaced n2.
func passOverCutOffNode(t *testing.T, w limited) *storetest.Node {
	_, before := w.Nodes()["n1"].Disk().Bounds()
	putAll(t, w.World, "n2", "orders", cutKeys)
	pass(2 * time.Second)

	n2 := w.Nodes()["n2"]
	n2.Cut.Store(w.State())
	bad := w.Kill("n1")
	bad.LoseAfter(before)
	row, _ := w.State().Nodes.Get("n2")
	w.Must(fsm.NodeDown{Node: "n2", Incarnation: row.Incarnation, Term: fsmtest.Term})

	w.Start("n1", bad)
	w.Start("n3", &storetest.Disk{})
	w.Until("n3 has replaced n2", func() bool { return settled(w.World, "orders", "n3") })
	pass(10 * time.Second) // otherwise a late hello from n1 could tell n2 of the leap, before n2 has asked
	return n2
}

// Two disks have lost the same writes. The good replica responds first, and the hand-over to it is still under way when the
// other bad one responds. If the appointed replica led meanwhile, its new epoch would rank it above the good one.
func TestReplicaThatIsBehindOneWitnessIgnoresTheOther(t *testing.T) {
	withLimits(t, fsm.Keyspace{Name: "orders", Shards: shards, Replicas: 3}, make([]int64, 3), func(t *testing.T, w limited) {
		putAll(t, w.World, "n2", "orders", cutKeys/2)
		pass(2 * time.Second)
		_, end1 := w.Nodes()["n1"].Disk().Bounds()
		_, end2 := w.Nodes()["n2"].Disk().Bounds()
		putAll(t, w.World, "n2", "orders", cutKeys)
		pass(2 * time.Second)

		c := cut{w, w.CutPower()}
		c.disks["n1"].LoseAfter(end1)
		c.disks["n2"].LoseAfter(end2)
		slowHandOver := func(cmd fsm.Command) {
			if _, isChange := cmd.(fsm.ChangeReplicas); isChange {
				pass(2 * time.Second)
			}
		}
		for _, node := range []string{"n1", "n3", "n2"} {
			c.Start(node, c.disks[node]).Delay.Store(&slowHandOver)
			pass(600 * time.Millisecond)
		}

		pass(15 * time.Second)
		c.wantFaults("n3")
		c.wantKeys(cutKeys)
	})
}

// A follower's "nothing is lacking" would let a dropped replica delete the only copy of some writes.
func TestOnlyALeaderJudgesADroppedReplica(t *testing.T) {
	withLimits(t, fsm.Keyspace{Name: "orders", Shards: shards, Replicas: 2}, make([]int64, 2), func(t *testing.T, w limited) {
		pass(time.Minute)

		judged := 0
		for name, n := range w.Nodes() {
			for _, shard := range n.Store.JudgedShards(t.Context()) {
				judged++
				if row, _ := w.State().ReplicasAt("orders", shard); w.State().NodeWith(row.Leader) != name {
					t.Errorf("%s judges shard %d, which it does not lead", name, shard)
				}
			}
		}
		if judged != shards {
			t.Errorf("%d of %d shards have a judge", judged, shards)
		}
	})
}
