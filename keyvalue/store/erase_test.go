package store_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cluster/wal"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/storesearch"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
	"github.com/pacelinehq/paceline/sharding"
)

// secrets are what the key "alice" has had: an overwritten value, its last value, and the response in a receipt.
var secrets = []string{"secret-past", "secret-present", "secret-response"}

// otherKeys is how many keys must survive each pass.
const otherKeys = 12

// erasing is a cluster in which alice has her secrets.
type erasing struct {
	lots
	disks []*storetest.Disk
}

func withSecrets(t *testing.T, disks []*storetest.Disk, test func(*testing.T, erasing)) {
	withLots(t, disks, func(t *testing.T, l lots) {
		w := erasing{l, disks}
		for n := range otherKeys {
			w.must(w.update("n1", fmt.Sprint("other", n), set(0, "name", fmt.Sprintf(`"kept-%d"`, n))))
		}

		w.must(w.update("n1", "alice", set(0, "name", `"secret-past"`)))
		w.step("alice", func(shard entries.Shard, now time.Time) (entries.Result, error) {
			turn := entries.Turn{Key: "alice", Cause: &entries.Receipt{Name: "request", Keep: time.Minute}}
			view, err := turn.Begin(shard, now)
			if err != nil {
				return entries.Result{}, err
			}

			effects := entries.Effects{Values: set(0, "name", `"secret-present"`).Values}
			return turn.Commit(shard, view.Version, &effects, []byte("HTTP/1.1 200 OK\r\n\r\nsecret-response"), now)
		})
		test(t, w)
	})
}

// step runs a transaction at the leader of a key's shard, and waits for its commit.
func (w erasing) step(key string, run func(entries.Shard, time.Time) (entries.Result, error)) {
	w.t.Helper()
	leader := w.Nodes()[w.replicas(key)[0]]
	pending, err := leader.Store.Turns().Apply(w.context(), &turns.Step{Group: "lots", Key: key, Run: run})
	if err == nil {
		err = pending.Wait(w.context())
	}
	if err != nil {
		w.t.Fatal(err)
	}
}

// deleteAlice deletes the key whole, as an operator's repair and its sweep do.
func (w erasing) deleteAlice() {
	w.t.Helper()
	w.repairAlice(durablekeys.Repair{Action: durablekeys.Delete})
	w.sweepAlice()
}

func (w erasing) repairAlice(r durablekeys.Repair) {
	r.Key, r.ID = "alice", "repair"
	w.step("alice", func(shard entries.Shard, now time.Time) (entries.Result, error) {
		return entries.Apply(shard, entries.HeadName("alice"), &entries.Request{Op: entries.Repair, Repair: &r, StartBy: now.Add(time.Second)}, now)
	})
}

func (w erasing) sweepAlice() {
	w.step("alice", func(shard entries.Shard, now time.Time) (entries.Result, error) {
		return entries.Apply(shard, entries.HeadName("alice"), &entries.Request{Op: entries.Sweep, Renewed: math.MaxUint64}, now)
	})
}

// force asks n1 once, and returns what keeps each node that has not confirmed.
func (w erasing) force(id string) map[string]string {
	w.t.Helper()
	nodes, err := w.Nodes()["n1"].Store.Eraser().Force(w.context(), id, durablekeys.ErasedKeys{})
	if err != nil || len(nodes) != len(w.disks) {
		w.t.Fatalf("the nodes are %+v: %v", nodes, err)
	}

	waiting := map[string]string{}
	for _, n := range nodes {
		if !n.IsConfirmed {
			waiting[n.Node] = n.Obstacle
		}
	}
	return waiting
}

func (w erasing) erase(id string) {
	w.t.Helper()
	for range 1000 {
		if len(w.force(id)) == 0 {
			return
		}
		pass(100 * time.Millisecond)
	}
	w.t.Fatalf("these nodes have not confirmed: %q", w.force(id))
}

// wantWaiting checks that a node does not confirm, and why.
func (w erasing) wantWaiting(id, node, obstacle string) {
	w.t.Helper()
	w.force(id)
	pass(8 * time.Second)
	if got, isWaiting := w.force(id)[node]; !isWaiting || !strings.Contains(got, obstacle) {
		w.t.Fatalf("the waiting nodes are %q; want %s with %q", w.force(id), node, obstacle)
	}
}

// recordsOf returns the content of a log in memory.
func recordsOf(disk *storetest.Disk) (all []byte) {
	first, last := disk.Bounds()
	for at := first; at <= last; at++ {
		record, _ := disk.Read(at) // it may have been dropped meanwhile
		all = append(all, record...)
	}
	return all
}

func secretsIn(disk *storetest.Disk) []string {
	all := recordsOf(disk)
	return slices.DeleteFunc(slices.Clone(secrets), func(s string) bool { return !bytes.Contains(all, []byte(s)) })
}

func (w erasing) wantSecrets(want []string, disks ...*storetest.Disk) {
	w.t.Helper()
	for _, disk := range disks {
		if got := secretsIn(disk); !slices.Equal(got, want) {
			w.t.Errorf("the disk of n%d has %q, want %q", slices.Index(w.disks, disk)+1, got, want)
		}
	}
}

// wantOthersAfterPowerCut checks that the disks alone have the other keys.
func (w erasing) wantOthersAfterPowerCut() {
	w.t.Helper()
	for node, disk := range w.CutPower() {
		w.Start(node, disk)
	}
	pass(3 * time.Second)

	for n := range otherKeys {
		if got := valuesOf(w.must(w.read("n1", w.owner(fmt.Sprint("other", n))))); got != fmt.Sprintf(`name="kept-%d"`, n) {
			w.t.Errorf("other key %d has %q", n, got)
		}
	}
	for name, n := range w.Nodes() {
		if faults := n.Store.Faults(); len(faults) > 0 {
			w.t.Errorf("node %s reports %+v", name, faults)
		}
	}
}

// TestErasedValuesLeaveTheFiles searches real segment files, around a reshard and the return of a node that has missed the deletion.
func TestErasedValuesLeaveTheFiles(t *testing.T) {
	tier.Require(t, tier.CI)
	var dirs []string
	disks := threeDisks()
	for _, disk := range disks {
		dir := t.TempDir()
		dirs = append(dirs, dir)
		disk.OpenLog = func() (store.Log, error) { return wal.PrepareRecords(dir) }
	}

	withSecrets(t, disks, func(t *testing.T, w erasing) {
		w.Reshard(lotsData, fsm.Layout{Shards: 7})
		away := w.Kill("n3")
		pass(3 * time.Second)
		w.deleteAlice()
		for _, dir := range dirs {
			if found := storesearch.Find(t, dir, secrets...); !slices.Equal(found, secrets) {
				t.Fatalf("before the erasure, the search finds only %q", found)
			}
		}

		w.wantWaiting("id", "n3", "down")
		w.Start("n3", away)
		w.erase("id")
		for n, dir := range dirs {
			if found := storesearch.Find(t, dir, append(secrets, "kept-1")...); !slices.Equal(found, []string{"kept-1"}) {
				t.Errorf("the files of n%d have %q", n+1, found)
			}
		}
		w.wantOthersAfterPowerCut()
	})
}

func TestErasureAfterChanges(t *testing.T) {
	tier.Require(t, tier.CI)
	events := map[string]func(erasing){
		"other kinds of keyspaces share the log": func(w erasing) {
			for _, k := range []fsm.Keyspace{{Name: "multi", Shards: 2, Replication: fsm.Multi}, {Name: "cache", Shards: 2, InMemory: true}} {
				w.Must(fsm.PutKeyspace{Keyspace: k})
				pass(3 * time.Second)
				putAll(w.t, w.World, "n1", k.Name, 4)
			}
			w.deleteAlice()
		},
		"nothing": func(w erasing) { w.deleteAlice() },
		"split": func(w erasing) {
			w.deleteAlice()
			if _, err := w.Nodes()["n1"].Store.Split(w.context(), lotsData, 16); err != nil {
				w.t.Fatal(err)
			}
		},
		"a reshard has copied the values": func(w erasing) {
			isStuck := w.stickReshard()
			w.deleteAlice()
			w.wantWaiting("id", "n2", "being resharded")
			isStuck.Store(false)
		},
		"a reshard, and a node returns": func(w erasing) {
			w.Reshard(lotsData, fsm.Layout{Shards: 7})
			disk := w.Kill("n3")
			pass(3 * time.Second)
			w.deleteAlice()
			w.wantWaiting("id", "n3", "down")
			w.wantSecrets(secrets, disk)
			w.Start("n3", disk)
		},
		"a node returns, and gets no shard back": func(w erasing) {
			disk := w.Kill("n3")
			pass(30 * time.Second)
			w.deleteAlice()
			w.Must(fsm.DrainNode{Node: "n3", Drain: true})
			w.Start("n3", disk)
			w.wantWaiting("id", "n3", "not in sync")
			w.age(10 * time.Minute) // the shards lack a replica, so they keep their tombstones
		},
		"a sweep is late": func(w erasing) {
			w.repairAlice(durablekeys.Repair{Action: durablekeys.Delete})
			w.wantWaiting("id", "n2", "is not finished")
			w.sweepAlice()
		},
		"an earlier erasure": func(w erasing) {
			w.erase("earlier")
			w.deleteAlice()
		},
		"the receipt expires": func(w erasing) {
			w.must(w.update("n1", "alice", set(0, "name", `"public"`)))
			pass(time.Minute + entries.ClockMargin + 3*time.Second)
		},
	}

	for name, event := range events {
		t.Run(name, func(t *testing.T) {
			withSecrets(t, threeDisks(), func(t *testing.T, w erasing) {
				w.wantSecrets(secrets, w.disks...)
				event(w)
				w.erase("id")
				w.wantSecrets(nil, w.disks...)
				w.wantOthersAfterPowerCut()
			})
		})
	}
}

// stickReshard begins a reshard that copies the keys, and does not switch while the result is true.
func (w erasing) stickReshard() *atomic.Bool {
	isStuck := new(atomic.Bool)
	isStuck.Store(true)
	for _, n := range w.Nodes() {
		n.Delay.Store(new(func(c fsm.Command) {
			for range 60 {
				if _, isSwitch := c.(fsm.SwitchLayout); isSwitch && isStuck.Load() {
					pass(time.Second)
				}
			}
		}))
	}

	k := w.keyspace(lotsData)
	w.Must(sharding.BeginReshard(k, k.CompleteLayout(fsm.Layout{Shards: 7})))
	pass(5 * time.Second)
	return isStuck
}

// A follower learns of a commit later than the client does. Until then its rewrite would keep the value.
func TestErasureWaitsUntilFollowersKnowTheCommit(t *testing.T) {
	withSecrets(t, threeDisks(), func(t *testing.T, w erasing) {
		slowNetwork(w.World, func(int) time.Duration { return 100 * time.Millisecond })
		for round := range 10 { // one of them begins a pass just after the commit
			secret := fmt.Sprint("secret-of-round-", round)
			w.must(w.update("n1", "bob", set(0, "name", `"`+secret+`"`)))
			pass(time.Until(time.Now().Truncate(time.Second).Add(time.Second + time.Duration(round)*100*time.Millisecond)))
			w.must(w.update("n1", "bob", set(0, "name", `"public"`)))
			w.erase(secret)

			for _, disk := range w.disks {
				if bytes.Contains(recordsOf(disk), []byte(secret)) {
					t.Fatalf("a disk still has %s", secret)
				}
			}
		}
	})
}

func TestErasureIsConfirmedAgainAfterANewCopy(t *testing.T) {
	withSecrets(t, threeDisks(), func(t *testing.T, w erasing) {
		w.disks = append(w.disks, &storetest.Disk{SpareLog: 64 * mib})
		w.Must(fsm.RegisterNode{Node: fsm.Node{Name: "n4", Incarnation: 1}}, fsm.DrainNode{Node: "n4", Drain: true})
		w.Start("n4", w.disks[3])
		w.deleteAlice()
		w.erase("id")

		w.Must(fsm.DrainNode{Node: "n4"})
		w.Until("n4 has shards", func() bool { return settled(w.World, lotsData, "n4") })
		if _, isWaiting := w.force("id")["n4"]; !isWaiting {
			t.Error("n4 still confirms a pass from before its copies")
		}
		w.erase("id")
	})
}

func TestErasureIsConfirmedAgainAfterACopyReplacesAReplica(t *testing.T) {
	withSecrets(t, threeDisks(), func(t *testing.T, w erasing) {
		w.erase("id")
		follower := slices.Max(w.replicas("alice")[1:]) // not n1, which is asked
		w.Nodes()[follower].Cut.Store(w.State())
		w.deleteAlice()
		for n := range 6 { // more than the leader keeps in order for a follower
			w.must(w.update("n1", "alice", set(0, "large", `"`+strings.Repeat(fmt.Sprint(n), mib/2)+`"`)))
		}
		w.age(time.Hour) // the leader forgets the deletion, so the follower needs a copy from nothing

		w.Nodes()[follower].Cut.Store(nil)
		w.Nodes()[follower].Store.HandOver(t.Context()) // this makes it see the newest state
		pass(10 * time.Second)
		if waiting := slices.Collect(maps.Keys(w.force("id"))); !slices.Equal(waiting, []string{follower}) {
			t.Errorf("after a copy to %s, the waiting nodes are %q", follower, waiting)
		}
	})
}

const secretName = "contacts/someone@example.org"

// eraseName deletes and erases a value with a secret name.
func (w erasing) eraseName(meanwhile func(round int)) {
	w.t.Helper()
	w.must(w.update("n1", "alice", set(0, secretName, "1")))
	w.deleteAlice()
	w.wantNameErased(meanwhile)
}

// wantNameErased forces an erasure, and checks that no disk has the secret name once all nodes have confirmed.
func (w erasing) wantNameErased(meanwhile func(round int)) {
	w.t.Helper()
	for round := 0; len(w.force("id")) > 0; round++ {
		if round == 60 {
			w.t.Fatalf("these nodes have not confirmed: %q", w.force("id"))
		}
		meanwhile(round)
		pass(time.Second)
	}
	for n, disk := range w.disks {
		if bytes.Contains(recordsOf(disk), []byte(secretName)) {
			w.t.Errorf("n%d has confirmed, and still has the name", n+1)
		}
	}
}

func TestErasureRemovesTheNamesOfValues(t *testing.T) {
	t.Run("one node", func(t *testing.T) {
		withSecrets(t, threeDisks()[:1], func(_ *testing.T, w erasing) { w.eraseName(func(int) {}) })
	})

	t.Run("beside further deletions and erasures", func(t *testing.T) {
		withSecrets(t, threeDisks(), func(_ *testing.T, w erasing) {
			w.eraseName(func(round int) {
				name := fmt.Sprint("item", round)
				w.must(w.update("n1", "busy", set(0, name, "1")))
				w.must(w.update("n1", "busy", durablekeys.Change{Values: []durablekeys.Value{{Name: name}}}))
				w.force(name)
			})
		})
	})

	t.Run("behind many other tombstones", func(t *testing.T) {
		withSecrets(t, threeDisks(), func(_ *testing.T, w erasing) {
			for _, change := range []func(entries.Shard, string){func(s entries.Shard, name string) { s.Put(name, "1") }, entries.Shard.Delete} {
				w.step("alice", func(shard entries.Shard, _ time.Time) (entries.Result, error) {
					for n := range 5000 {
						change(shard, fmt.Sprint("i{alice}", n))
					}
					return entries.Result{}, nil
				})
			}
			pass(5 * time.Second)
			w.eraseName(func(int) {})
		})
	})
}

// No value is deleted, so only the entry's own tombstone can make the erasure wait.
func TestErasureRemovesTheAtOfIndexEntries(t *testing.T) {
	withSecrets(t, threeDisks(), func(_ *testing.T, w erasing) {
		for _, list := range [][]durablekeys.IndexEntry{{{Index: "i", At: []byte(`["` + secretName + `"]`)}}, nil} {
			w.step("bob", func(shard entries.Shard, now time.Time) (entries.Result, error) {
				turn := entries.Turn{Key: "bob"}
				view, beginErr := turn.Begin(shard, now)
				index, indexErr := entries.NewIndexChange([]string{"i"}, list)
				result, err := turn.Commit(shard, view.Version, &entries.Effects{Values: set(0, "v", "1").Values, Index: index}, nil, now)
				return result, errors.Join(beginErr, indexErr, err)
			})
		}
		w.wantNameErased(func(int) {})
	})
}

// The tombstones stay for ten minutes, because n3 is away.
func TestErasureOfNamesDoesNotDelayTheDailyPass(t *testing.T) {
	withSecrets(t, threeDisks(), func(t *testing.T, w erasing) {
		w.Kill("n3")
		pass(3 * time.Second)
		w.deleteAlice()
		w.wantWaiting("id", "n2", "names of deleted values")
		w.wantSecrets(secrets, w.disks[1])

		w.age(-time.Hour) // the log's age is in the future now, so a pass is due
		w.wantSecrets(nil, w.disks[1])
		w.wantWaiting("id", "n2", "names of deleted values")
	})
}

func TestErasureWaitsForDiskSpace(t *testing.T) {
	disks := threeDisks()
	disks[1].FreeBytes = new(atomic.Int64)
	disks[1].FreeBytes.Store(1 << 30)

	withSecrets(t, disks, func(t *testing.T, w erasing) {
		w.deleteAlice()
		disks[1].FreeBytes.Store(40 * mib)
		w.wantWaiting("id", "n2", "40 MiB free")
		w.wantSecrets(secrets, disks[1])

		disks[1].FreeBytes.Store(1 << 30)
		w.erase("id")
		w.wantSecrets(nil, disks...)
	})
}

// boundedLog is a disk of a fixed size, whose appends take time.
type boundedLog struct {
	*storetest.Disk
	size *atomic.Int64
}

func (l boundedLog) Free() (int64, error) { return l.size.Load() - l.Size(), nil }

func (l boundedLog) Append(records [][]byte) error {
	pass(20 * time.Millisecond)
	return l.Disk.Append(records)
}

// Clients must not use up the space that a pass has counted on: the log could never shrink again.
func TestErasureFinishesOnATightDiskUnderWrites(t *testing.T) {
	tier.Require(t, tier.CI)
	log := boundedLog{&storetest.Disk{}, new(atomic.Int64)}
	log.size.Store(1 << 30)
	log.OpenLog = func() (store.Log, error) { return log, nil }

	withSecrets(t, []*storetest.Disk{log.Disk}, func(t *testing.T, w erasing) {
		large := set(0, "large", `"`+strings.Repeat("x", mib/2)+`"`)
		for n := range 128 {
			w.must(w.update("n1", fmt.Sprint("large", n), large))
		}
		w.deleteAlice()
		log.size.Store(2*log.Size() + 52*mib)

		w.force("id")
		for n := 0; len(w.force("id")) > 0; n++ {
			if n == 2000 {
				t.Fatalf("the pass does not end: %q", w.force("id"))
			}
			if first, _ := log.Bounds(); first == 1 && w.force("id")["n1"] == "" && log.Size() > 66*mib { // it has begun
				// It adds no data, which the limit on large values would refuse. A full store still does.
				_, _ = w.update("n1", "large0", set(0, "large", fmt.Sprintf(`"%04d%s"`, n, strings.Repeat("y", mib/2-4))))
			}
			pass(10 * time.Millisecond)
		}
		w.wantSecrets(nil, log.Disk)
	})
}

// timedLog notes when each append of a whole piece began.
type timedLog struct {
	boundedLog
	pieces chan time.Time
}

func (l timedLog) Append(records [][]byte) error {
	if len(slices.Concat(records...)) > mib/4 {
		l.pieces <- time.Now()
	}
	return l.boundedLog.Append(records)
}

func TestAnErasureRestsUnlessTheDiskIsShort(t *testing.T) {
	const values = 16
	for spare, want := range map[int64]time.Duration{1024 * mib: 80 * time.Millisecond, 60 * mib: 20 * time.Millisecond} {
		log := timedLog{boundedLog: boundedLog{&storetest.Disk{}, new(atomic.Int64)}}
		log.size.Store(1 << 30)
		log.OpenLog = func() (store.Log, error) {
			log.pieces = make(chan time.Time, 4*values)
			return log, nil
		}

		withSecrets(t, []*storetest.Disk{log.Disk}, func(t *testing.T, w erasing) {
			for n := range values {
				w.must(w.update("n1", fmt.Sprint("large", n), set(0, "large", `"`+strings.Repeat("x", mib/2)+`"`)))
				<-log.pieces
			}
			log.size.Store(2*log.Size() + spare)
			pass(2 * time.Second) // the store measures its disk
			w.erase("id")

			var gaps []time.Duration
			for last := <-log.pieces; len(log.pieces) > 0; {
				next := <-log.pieces
				gaps, last = append(gaps, next.Sub(last)), next
			}
			slices.Sort(gaps)
			if len(gaps) != values-1 || gaps[len(gaps)/4].Round(10*time.Millisecond) != want {
				t.Errorf("with %d MiB to spare, the pieces of 20ms began after %v; want %v", spare/mib, gaps, want)
			}
		})
	}
}

// brokenLog fails to drop records, or stops appending after some appends, as if its node had lost power.
type brokenLog struct {
	*storetest.Disk
	keepsRecords *atomic.Bool
	appendsLeft  *atomic.Int64
}

func (l brokenLog) DropBefore(at uint64) error {
	if l.keepsRecords.Load() {
		return nil // it may delete only some
	}
	return l.Disk.DropBefore(at)
}

func (l brokenLog) Append(records [][]byte) error {
	if l.appendsLeft.Add(-1) == -1 {
		return errors.New("the power is cut")
	}
	return l.Disk.Append(records)
}

func breakLog(disk *storetest.Disk) brokenLog {
	l := brokenLog{disk, new(atomic.Bool), new(atomic.Int64)}
	l.appendsLeft.Store(-1)
	disk.OpenLog = func() (store.Log, error) { return l, nil }
	return l
}

func TestErasureIsNotConfirmedWhileOldRecordsStay(t *testing.T) {
	disks := threeDisks()
	log := breakLog(disks[1])

	withSecrets(t, disks, func(t *testing.T, w erasing) {
		w.deleteAlice()
		pass(15 * time.Second) // for the tombstones
		log.keepsRecords.Store(true)
		w.wantWaiting("id", "n2", "old records")

		log.keepsRecords.Store(false)
		w.erase("id")
		w.wantSecrets(nil, disks...)
	})
}

// The only replica crashes at each write of a pass in turn.
func TestErasureLosesNothingInACrash(t *testing.T) {
	disks := []*storetest.Disk{{}}
	log := breakLog(disks[0])

	withSecrets(t, disks, func(t *testing.T, w erasing) {
		w.deleteAlice()
		for appends := range int64(50) {
			log.appendsLeft.Store(appends)
			w.erase(fmt.Sprint("id", appends))
			hasCrashed := log.appendsLeft.Swap(-1) < 0

			w.wantSecrets(nil, disks...)
			w.wantOthersAfterPowerCut()
			if !hasCrashed && appends > 4 {
				return
			}
		}
		t.Fatal("a pass of four shards takes 50 writes")
	})
}

// age sets how far the clocks are ahead, and gives the stores time for a pass.
func (w erasing) age(d time.Duration) {
	for _, n := range w.Nodes() {
		n.Skew.Store(int64(d))
	}
	pass(5 * time.Second)
}

func TestErasureIsDailyAndOutlastsRestarts(t *testing.T) {
	withSecrets(t, threeDisks(), func(t *testing.T, w erasing) {
		w.age(-17 * time.Hour) // the log's age is in the future now, so a pass is due
		w.wantSecrets(secrets[1:], w.disks...)

		w.must(w.update("n1", "alice", set(0, "name", `"secret-past"`)))
		w.deleteAlice()
		w.Must(fsm.DrainNode{Node: "n3", Drain: true}, fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: lotsData, Shards: 4, Replicas: 2}})
		w.Until("n3 has no shards", func() bool { return !slices.Contains(w.replicas("alice"), "n3") })

		w.wantOthersAfterPowerCut() // the new processes have the right time, 17 hours after that pass
		pass(2 * time.Minute)
		w.wantSecrets(secrets, w.disks...)

		w.age(3 * time.Hour)
		w.wantSecrets(nil, w.disks...)
		n1 := w.Nodes()["n1"]
		if backlog := n1.Store.Eraser().Backlog(); n1.Now().Sub(backlog.Since) > time.Minute || backlog.Obstacle != "" {
			t.Errorf("after the pass, the backlog is %+v", backlog)
		}
	})
}

// A reshard that never ends keeps the proof from being complete, but not values from leaving the disks.
func TestErasureFallsBackWhenItCannotCatchUp(t *testing.T) {
	withSecrets(t, threeDisks(), func(t *testing.T, w erasing) {
		pass(2 * time.Minute) // a store that has just started reports no backlog
		w.deleteAlice()
		defer w.stickReshard().Store(false)
		w.wantWaiting("id", "n2", "being resharded")
		w.wantSecrets(secrets, w.disks...)

		w.age(3 * time.Hour)
		w.wantSecrets(nil, w.disks...)
		w.wantWaiting("id", "n2", "being resharded")

		n2 := w.Nodes()["n2"]
		if backlog := n2.Store.Eraser().Backlog(); backlog.Since.IsZero() || n2.Now().Sub(backlog.Since) < 3*time.Hour {
			t.Errorf("a pass that has not caught up has cleared the backlog: %+v", backlog)
		}
	})
}

func TestErasureIsDueForALogOfAnEarlierRelease(t *testing.T) {
	withSecrets(t, threeDisks(), func(t *testing.T, w erasing) {
		w.Must(fsm.DeleteGroup{Group: "lots"}, fsm.DeleteKeyspace{Keyspace: lotsData})
		for node, disk := range w.CutPower() {
			disk.Replace(`"unerased"`, `"whatever"`)
			w.Start(node, disk)
		}
		w.wantSecrets(secrets, w.disks...)

		w.age(21 * time.Hour)
		w.wantSecrets(nil, w.disks...)
	})
}

func TestErasureIsDueAfterAnAbortedReshard(t *testing.T) {
	withSecrets(t, threeDisks(), func(t *testing.T, w erasing) {
		w.Reshard(lotsData, fsm.Layout{Shards: 1}) // so that n4 gets no shard of this layout
		disk := &storetest.Disk{SpareLog: 64 * mib}
		w.Start("n4", disk)
		hasValues := func() bool { return bytes.Contains(recordsOf(disk), []byte("kept-")) }

		isStuck := w.stickReshard()
		w.Until("n4 has values in the new layout", hasValues)
		w.Must(fsm.AbortReshard{Keyspace: lotsData}, fsm.DrainNode{Node: "n4", Drain: true})
		isStuck.Store(false)

		w.age(21 * time.Hour)
		if hasValues() {
			t.Error("n4 keeps the values of the aborted reshard")
		}
	})
}

func TestErasureIsNotDueWithoutDurableKeys(t *testing.T) {
	inWorld(t, 3, orders, func(t *testing.T, w *storetest.World) {
		n1 := w.Nodes()["n1"]
		pass(2 * time.Minute)
		n1.Skew.Store(int64(48 * time.Hour))
		pass(3 * time.Second)

		if backlog := n1.Store.Eraser().Backlog(); !backlog.Since.IsZero() {
			t.Errorf("the backlog is %+v", backlog)
		}
	})
}
