package store_test

import (
	"errors"
	"iter"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
	"github.com/pacelinehq/paceline/sharding/aside"
)

var (
	badSector   = storetest.ReadFault{Err: syscall.EIO}
	flippedBit  = storetest.ReadFault{FlipsBit: true}
	hangingRead = storetest.ReadFault{Hangs: true}
)

// spoil gives a fault to a key's value on some nodes.
func (w *large) spoil(key string, fault storetest.ReadFault, nodes ...string) (repair func()) {
	var repairs []func()
	for _, node := range nodes {
		repairs = append(repairs, w.Nodes()[node].Disk().Spoil(markOf(key), fault))
	}
	return func() {
		for _, repair := range repairs {
			repair()
		}
	}
}

// faultsOf waits for a store's next review, and returns its faults of a kind.
func (w *large) faultsOf(node string, kind store.FaultKind) []store.Fault {
	pass(3 * time.Second)
	return slices.DeleteFunc(w.store(node).Faults(), func(f store.Fault) bool { return f.Kind != kind })
}

func (w *large) awaitHealthyLogs() {
	w.t.Helper()
	w.Until("the bad records have left the logs", func() bool { return !slices.ContainsFunc(w.disks, (*storetest.Disk).IsSpoiled) })
}

// watchReplicas returns a check that no shard has changed its replicas or its epoch. A store that opens again changes both.
func (w *large) watchReplicas() (wantUnchanged func()) {
	before := w.State().ReplicasOf(lotsData)
	return func() {
		w.t.Helper()
		for n, row := range w.State().ReplicasOf(lotsData) {
			if row.Version != before[n].Version {
				w.t.Errorf("shard %d has changed from %+v to %+v", n, before[n], row)
			}
		}
	}
}

// wantPromptKeys reads and writes keys of all shards for some seconds, and among them one of alice's shard.
func (w *large) wantPromptKeys() {
	w.t.Helper()
	keys := []string{w.neighborOf("alice"), "new-1", "new-2", "new-3", "new-4", "new-5", "new-6"}
	for range 10 {
		for _, key := range keys {
			began := time.Now()
			w.put(key, began.String())
			w.wantValue(key)
			if took := time.Since(began); took > 100*time.Millisecond { // of virtual time
				w.t.Fatalf("%s has taken %s", key, took)
			}
		}
		pass(time.Second)
	}
}

func TestSlowLargeValueOfALeaderArrivesAndIsNoFault(t *testing.T) {
	for name, fault := range map[string]storetest.ReadFault{"slow": {Delay: time.Second}, "hanging": hangingRead} {
		t.Run(name, func(t *testing.T) {
			withLargeValues(t, threeDisks(), func(t *testing.T, w *large) {
				nodes := w.replicas("alice")
				defer w.spoil("alice", fault, nodes[0])()

				for _, node := range nodes[:2] {
					if got, err := w.read(node, w.owner("alice")); err != nil || valuesOf(got) != "text="+w.values["alice"] {
						t.Errorf("%s leads, and %s has read %.40q: %v", nodes[0], node, valuesOf(got), err)
					}
				}
				if found := w.badValues(); found != 0 {
					t.Errorf("the stores have found %d bad values", found)
				}
			})
		})
	}
}

func TestSlowLargeValueOfALastCopyArrives(t *testing.T) {
	withLargeValues(t, []*storetest.Disk{{}}, func(_ *testing.T, w *large) {
		w.spoil("alice", storetest.ReadFault{Delay: time.Second}, "n1")
		w.wantValue("alice")
	})
}

func TestHangingLargeValueDelaysNoOtherKey(t *testing.T) {
	withLargeValues(t, threeDisks(), func(t *testing.T, w *large) {
		wantUnchanged := w.watchReplicas()
		repair := w.spoil("alice", hangingRead, "n1", "n2", "n3")
		defer repair()

		var readers sync.WaitGroup
		defer readers.Wait()
		owner := w.owner("alice")
		for node := range w.Nodes() {
			readers.Go(func() {
				if _, err := w.read(node, owner); err == nil {
					t.Errorf("%s has read a value that no disk returns", node)
				}
			})
		}
		w.force("first") // so that each store's cleaner meets the value too
		w.wantPromptKeys()
		wantUnchanged()

		readers.Wait()
		repair()
		w.wantIntact()
	})
}

func TestHangingLargeValueInACopyDelaysNoWrite(t *testing.T) {
	withLargeValues(t, threeDisks(), func(t *testing.T, w *large) {
		nodes := w.replicas("alice")
		away := w.Kill(nodes[2])
		pass(3 * time.Second)
		w.put("alice", "missed")
		repair := w.spoil("alice", hangingRead, nodes[:2]...)
		defer repair()

		w.Start(nodes[2], away)
		w.wantPromptKeys()
		if inSync := w.replicas("alice"); len(inSync) != 2 || slices.Contains(inSync, nodes[2]) {
			t.Errorf("%v are in sync, and %s lacks a value", inSync, nodes[2])
		}

		repair()
		w.awaitSettled()
		w.wantIntact()
	})
}

func TestBadLargeValueComesFromAnotherReplica(t *testing.T) {
	for name, c := range map[string]struct {
		fault    storetest.ReadFault
		isCached bool
	}{
		"a bad sector":               {badSector, false},
		"a flipped bit":              {flippedBit, false},
		"a flipped bit in the cache": {flippedBit, true},
	} {
		t.Run(name, func(t *testing.T) {
			disks := []*storetest.Disk{{IsCached: c.isCached}, {IsCached: c.isCached}, {IsCached: c.isCached}}
			withLargeValues(t, disks, func(t *testing.T, w *large) {
				leader, wantUnchanged := w.replicas("alice")[0], w.watchReplicas()
				w.spoil("alice", c.fault, leader)
				w.wantValue("alice")

				if bad, lost := w.faultsOf(leader, store.FaultBadValue), w.faultsOf(leader, store.FaultLostValue); len(bad) != 1 || len(lost) != 0 {
					t.Errorf("the leader reports %+v", w.store(leader).Faults())
				}
				w.awaitHealthyLogs()
				wantUnchanged()
				w.wantIntact()
			})
		})
	}
}

func TestBadLargeValueThatFailsLateLeavesTheLog(t *testing.T) {
	withLargeValues(t, threeDisks(), func(_ *testing.T, w *large) {
		defer w.spoil("alice", storetest.ReadFault{Delay: 30 * time.Second, Err: syscall.EIO}, w.replicas("alice")[0])()
		w.wantValue("alice")
		w.awaitHealthyLogs()
		w.wantValues()
	})
}

func TestThreeStoresWithDifferentBadLargeValuesRepairEachOther(t *testing.T) {
	withLargeValues(t, threeDisks(), func(t *testing.T, w *large) {
		wantUnchanged := w.watchReplicas()
		w.spoil("alice", flippedBit, "n1", "n2")
		w.spoil(w.neighborOf("alice"), badSector, "n2", "n3")
		w.spoil("lot-47", flippedBit, "n3", "n1")

		w.erase("first")
		w.awaitHealthyLogs()
		for node := range w.Nodes() {
			if len(w.faultsOf(node, store.FaultBadValue)) == 0 {
				t.Errorf("%s has found no bad value", node)
			}
		}
		wantUnchanged()
		w.wantIntact()
	})
}

// isLostValue reports whether an error is that of a lost value. It reaches logs, so it must not name the key.
func isLostValue(err error) bool {
	return fsm.KindOf(err) == fsm.Unavailable && strings.Contains(err.Error(), "cannot be read from a disk") && !strings.Contains(err.Error(), "alice")
}

// wantLost checks that alice alone fails, and that the leader's faults name her.
func (w *large) wantLost() {
	w.t.Helper()
	if _, err := w.read(w.node(), w.owner("alice")); !isLostValue(err) {
		w.t.Fatalf("a read of the lost value has ended with %v", err)
	}

	lost := w.faultsOf(w.replicas("alice")[0], store.FaultLostValue)
	if len(lost) != 1 || lost[0].Keyspace != lotsData || !slices.Equal(lost[0].Keys, []string{"alice"}) {
		w.t.Errorf("the leader reports %+v", lost)
	}
	for key := range w.values {
		if key != "alice" {
			w.wantValue(key)
		}
	}
}

func (w *large) wantNothingLost() {
	w.t.Helper()
	for node := range w.Nodes() {
		if lost := w.faultsOf(node, store.FaultLostValue); len(lost) > 0 {
			w.t.Errorf("%s still reports %+v", node, lost)
		}
	}
}

func TestLostLargeValueFailsOnlyItsKey(t *testing.T) {
	tier.Require(t, tier.CI)
	rewritten := func(w *large, version string) []durablekeys.Value {
		w.values["alice"] = largeValue("alice", version)
		return set(0, "text", w.values["alice"]).Values
	}
	cures := map[string]func(*large){
		"its owner overwrites it": func(w *large) {
			w.must(w.write("n1", w.owner("alice"), durablekeys.Change{Revision: 1, Values: rewritten(w, "second")}))
		},
		"an operator sets the same value": func(w *large) {
			w.repairAlice(durablekeys.Repair{Action: durablekeys.Set, Values: rewritten(w, "first")})
			w.sweepAlice()
		},
		"an operator replaces the key": func(w *large) {
			w.repairAlice(durablekeys.Repair{Action: durablekeys.Replace, Values: rewritten(w, "second")})
			w.sweepAlice()
		},
		"an operator deletes the key": func(w *large) {
			w.deleteAlice()
			delete(w.values, "alice")
		},
	}

	for name, cure := range cures {
		t.Run(name, func(t *testing.T) {
			withLargeValues(t, []*storetest.Disk{{}}, func(t *testing.T, w *large) {
				w.spoil("alice", flippedBit, "n1")
				w.wantLost()

				w.disks = append(w.disks, &storetest.Disk{})
				w.Start("n2", w.disks[1])
				pass(20 * time.Second)
				before := w.disks[0].Size()
				pass(2 * time.Minute)
				if inSync := w.replicas("alice"); len(inSync) != 1 || !w.disks[0].IsSpoiled() {
					t.Fatalf("the lost value was skipped, and %v are in sync", inSync)
				}
				if grown := w.disks[0].Size() - before; grown > largeBytes {
					t.Errorf("the log has grown by %d bytes without a write", grown)
				}

				cure(w)
				w.awaitSettled()
				w.awaitHealthyLogs()
				w.wantNothingLost()
				w.wantIntact()
			})
		})
	}
}

func TestLostLargeValueReturnsWithAReplica(t *testing.T) {
	withLargeValues(t, threeDisks(), func(t *testing.T, w *large) {
		nodes := w.replicas("alice")
		away := w.Kill(nodes[2])
		pass(3 * time.Second)
		w.spoil("alice", badSector, nodes[:2]...)
		w.wantLost()

		w.Start(nodes[2], away)
		w.awaitSettled()
		w.wantValue("alice")
		w.awaitHealthyLogs()
		w.wantNothingLost()
		w.wantIntact()
	})
}

// savedCopies stands for the directory of replicas that were set aside. It publishes only copies with all their entries.
type savedCopies struct {
	mu      sync.Mutex
	values  []string
	refused int
}

func (s *savedCopies) save(origin aside.Origin, all iter.Seq[*store.Entry]) error {
	list := slices.Collect(all)

	s.mu.Lock()
	defer s.mu.Unlock()
	if len(list) != origin.Entries {
		s.refused++
		return errors.New("the copy is incomplete")
	}

	for _, e := range list {
		s.values = append(s.values, e.Value)
	}
	return nil
}

// count returns how often a value was published, and how many copies were refused.
func (s *savedCopies) count(value string) (published, refused int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(slices.DeleteFunc(slices.Clone(s.values), func(other string) bool { return other != value })), s.refused
}

func TestUnreadLargeValueOfALostHistoryIsNotSetAside(t *testing.T) {
	var saved savedCopies
	disk := &storetest.Disk{SaveCopy: saved.save}
	afterLostLargeValues(t, disk, func(t *testing.T, w *large) {
		repair := disk.Spoil(markOf("alice"), badSector)
		n1 := w.Boot("n1", disk)
		pass(5 * time.Second)
		if empty, refused := saved.count(""); empty != 0 || refused == 0 || n1.Store.Serves(w.context(), "n1") {
			t.Fatalf("%d empty values were published, %d copies were refused, and the store has the failure %v", empty, refused, n1.Store.Failure())
		}

		repair()
		w.awaitSettled()
		for key, value := range w.values {
			if published, _ := saved.count(value); published == 0 {
				t.Errorf("%s was not saved", key)
			}
		}
		w.wantIntact()
	})
}

func TestUnreadLargeValueOfABetterCopyIsNotSetAside(t *testing.T) {
	afterPowerCut(t, 2, func(t *testing.T, c cut) {
		c.start("n1")
		pass(25 * time.Second)
		c.writeToAllShards()

		var saved savedCopies
		better := c.disks["n2"]
		better.IsEager, better.SaveCopy = true, saved.save
		repair := better.Spoil("secret", badSector)
		c.start("n2")
		pass(10 * time.Second)
		if empty, refused := saved.count(""); empty != 0 || refused == 0 || settled(c.World, "orders", "n2") {
			t.Fatalf("%d empty values were published, and %d copies were refused; n2 may have dropped its replicas", empty, refused)
		}

		repair()
		c.Until("n2 is back", func() bool { return settled(c.World, "orders", "n2") })
		if published, _ := saved.count("secret"); published != cutKeys {
			t.Errorf("%d of %d values were set aside", published, cutKeys)
		}
	})
}
