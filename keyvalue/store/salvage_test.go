package store_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cluster/wal"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/storesearch"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
	"github.com/pacelinehq/paceline/sharding"
)

const acceptCommand = "paceline keyspace salvage --accept-loss"

func (w onFiles) shardOf(key string) int {
	n, _ := sharding.ShardOf(w.keyspace(lotsData), entries.HeadName(key))
	return n
}

// saveInEveryShard writes new keys, so that each shard has a write behind all earlier records.
func (w onFiles) saveInEveryShard(prefix string) {
	w.t.Helper()
	saved := map[int]bool{}
	for n := 0; len(saved) < w.keyspace(lotsData).Shards; n++ {
		if key := fmt.Sprint(prefix, n); !saved[w.shardOf(key)] {
			w.save(key)
			saved[w.shardOf(key)] = true
		}
	}
}

// zero destroys the record in which a node has the value of a key.
func (w onFiles) zero(node, key string) {
	w.t.Helper()
	w.damage(node, valueMark(key), storesearch.ZeroSector)
}

// cutPowerWithHoles writes the keys a, b and c, ends all nodes, and destroys one key's record on each of the first nodes.
func (w onFiles) cutPowerWithHoles(keys ...string) {
	w.t.Helper()
	for _, key := range []string{"a", "b", "c"} {
		w.save(key)
		w.saveInEveryShard("after-" + key)
	}

	w.CutPower()
	for n, key := range keys {
		w.zero(fmt.Sprint("n", n+1), key)
	}
}

func (w onFiles) awaitAdvice(text string, nodes ...string) {
	w.t.Helper()
	for _, node := range nodes {
		w.Until(node+" advises "+text, func() bool { return strings.Contains(w.Nodes()[node].Store.RepairAdvice(), text) })
	}
}

// wantClosed checks that some stores stay closed, with their files in place.
func (w onFiles) wantClosed(nodes ...string) {
	w.t.Helper()
	pass(15 * time.Second)
	for _, node := range nodes {
		if w.Nodes()[node].Store.IsOpen() || len(wal.Directory(w.dir(node)).SetAsideCopies()) > 0 {
			w.t.Fatalf("%s has replaced its files", node)
		}
	}
}

func (w onFiles) salvage(acceptLoss bool) store.Salvage {
	w.t.Helper()
	report, err := w.Nodes()["n1"].Store.Salvage(w.context(), acceptLoss)
	if err != nil {
		w.t.Fatal(err)
	}
	return report
}

func TestSalvageJoinsLogsWithHolesApart(t *testing.T) {
	tier.Require(t, tier.CI)
	for _, level := range []int{fsm.OldestLevel, fsm.NewestLevel} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			withFilesAt(t, level, 3, func(t *testing.T, w onFiles) {
				w.cutPowerWithHoles("a", "b", "c")
				checks := []func(){w.guardFiles("n1"), w.guardFiles("n2"), w.guardFiles("n3")}

				w.boot("n1", "n2", "n3")
				w.wantWritten()
				if report := w.salvage(true); len(report.Stores) > 0 {
					t.Errorf("the report is %+v", report)
				}

				w.save("d")
				w.erase("id")
				w.CutPower()
				w.boot("n1", "n2", "n3")
				w.wantWritten()
				for _, check := range checks {
					check()
				}
			})
		})
	}
}

func TestSalvageKeepsReceiptsAndDeletions(t *testing.T) {
	tier.Require(t, tier.CI)
	withFiles(t, 3, func(t *testing.T, w onFiles) {
		turn := entries.Turn{Key: "alice", Cause: &entries.Receipt{Name: "request", Keep: time.Hour}}
		w.step("alice", func(shard entries.Shard, now time.Time) (entries.Result, error) {
			view, err := turn.Begin(shard, now)
			if err != nil {
				return entries.Result{}, err
			}
			filling := strings.Repeat("x", 2000)
			return turn.Commit(shard, view.Version, &entries.Effects{}, []byte("HTTP/1.1 200 OK\r\n\r\n"+filling+valueMark("alice")+filling), now)
		})
		w.save("deleted")
		w.must(w.update("n1", "deleted", durablekeys.Change{Values: []durablekeys.Value{{Name: "text"}}}))
		w.written["deleted"] = ""
		w.cutPowerWithHoles("alice", "deleted", "c")

		w.boot("n1", "n2", "n3")
		w.wantWritten()
		w.step("alice", func(shard entries.Shard, now time.Time) (entries.Result, error) {
			view, err := turn.Begin(shard, now)
			if err == nil && !view.IsDone {
				err = errors.New("the repeat of a request runs again")
			}
			return entries.Result{}, err
		})
	})
}

func TestSalvageAfterASplit(t *testing.T) {
	tier.Require(t, tier.CI)
	withFiles(t, 3, func(t *testing.T, w onFiles) {
		w.save("early")
		w.saveInEveryShard("before")
		if _, err := w.Nodes()["n1"].Store.Split(w.context(), lotsData, 16); err != nil {
			t.Fatal(err)
		}
		w.Until("the parts have settled", func() bool { return settled(w.World, lotsData, "n1") })
		w.cutPowerWithHoles("early", "a", "c")

		w.boot("n1", "n2", "n3")
		w.wantWritten()
	})
}

func TestSalvageReportsAWriteWithoutAGoodCopy(t *testing.T) {
	tier.Require(t, tier.CI)
	withFiles(t, 3, func(t *testing.T, w onFiles) {
		w.cutPowerWithHoles("b", "b", "b")
		oldEpoch := w.owner("a").Epoch
		w.boot("n1", "n2", "n3")
		w.awaitAdvice("all replicas of some shards are damaged; keyspace lots-data has lost up to", "n1", "n2", "n3")

		report := w.salvage(false)
		if len(report.Stores) != 3 || len(report.Losses) != 1 || !slices.Equal(report.Losses[0].Lost, []int{w.shardOf("b")}) {
			t.Fatalf("the report is %+v", report)
		}
		w.wantClosed("n1", "n2", "n3")

		w.salvage(true)
		w.written["b"] = ""
		w.wantWritten()
		if w.owner("a").Epoch == oldEpoch {
			t.Error("the owners may still use what they have cached")
		}
	})
}

// The lost write has moved an entry, and a later one has stored the head that lists only the new entry.
func TestSalvageLeavesNoIndexEntryThatOutlivesItsKey(t *testing.T) {
	tier.Require(t, tier.CI)
	withFiles(t, 3, func(t *testing.T, w onFiles) {
		filling := strings.Repeat("x", 2000)
		for n, reply := range []string{
			`{"values": {"v": 1}, "index": {"i": [{"at": ["kept"]}, {"at": ["old"]}]}}`,
			`{"values": {"v": "` + filling + valueMark("moved") + filling + `"}, "index": {"i": [{"at": ["kept"]}, {"at": ["new"]}]}}`,
			`{"values": {"v": 3}}`,
		} {
			w.commitReply("moved", reply)
			w.saveInEveryShard(fmt.Sprint("after-", n, "-"))
		}
		w.cutPowerWithHoles("moved", "moved", "moved")
		w.boot("n1", "n2", "n3")
		w.awaitAdvice(acceptCommand, "n1", "n2", "n3")
		w.salvage(true)
		w.wantWritten()

		page, err := w.Nodes()["n1"].Store.Turns().ReadIndex(w.context(), "lots", durablekeys.IndexQuery{Index: "i"})
		if err != nil || len(page.Entries) != 1 || string(page.Entries[0].At) != `["kept"]` {
			t.Errorf("the index has %s, and the error is %v", page.Entries, err)
		}
	})
}

// commitReply commits a turn of a key.
func (w onFiles) commitReply(key, text string) {
	w.t.Helper()
	reply, err := turnjson.ParseReply([]byte(text), 0)
	if err != nil {
		w.t.Fatal(err)
	}

	w.step(key, func(shard entries.Shard, now time.Time) (entries.Result, error) {
		turn := entries.Turn{Key: key}
		view, beginErr := turn.Begin(shard, now)
		result, err := turn.Commit(shard, view.Version, &reply.Effects, nil, now)
		return result, errors.Join(beginErr, err)
	})
}

func TestSalvageAcceptsNoGreaterLoss(t *testing.T) {
	tier.Require(t, tier.CI)
	withFiles(t, 3, func(t *testing.T, w onFiles) {
		free := limitSpace(w, "n1", "n2", "n3")
		w.cutPowerWithHoles("b", "b", "b")
		w.boot("n1", "n2", "n3")
		w.awaitAdvice(acceptCommand, "n1", "n2", "n3")
		w.salvage(true)
		w.awaitAdvice("free disk space", "n1", "n2", "n3")

		for _, node := range []string{"n1", "n2", "n3"} {
			w.zero(node, "c")
		}
		free.Store(1 << 30)
		w.awaitAdvice(acceptCommand, "n1", "n2", "n3")
		w.wantClosed("n1", "n2", "n3")

		w.salvage(true)
		w.written["b"], w.written["c"] = "", ""
		w.wantWritten()
	})
}

// tightDirectory reports some free space to a salvage.
type tightDirectory struct {
	wal.Directory
	free *atomic.Int64
}

type tightLog struct {
	store.StagedLog
	free *atomic.Int64
}

func (d tightDirectory) Stage() (store.StagedLog, error) {
	log, err := d.Directory.Stage()
	return tightLog{log, d.free}, err
}

func (l tightLog) Free() (int64, error) { return l.free.Load(), nil }

// limitSpace leaves the next processes of some nodes no space for a salvage.
func limitSpace(w onFiles, nodes ...string) (free *atomic.Int64) {
	free = new(atomic.Int64)
	for _, node := range nodes {
		w.disk(node).Directory = tightDirectory{wal.Directory(w.dir(node)), free}
	}
	return free
}

func TestSalvageWaitsForDiskSpace(t *testing.T) {
	tier.Require(t, tier.CI)
	withFiles(t, 3, func(t *testing.T, w onFiles) {
		free := limitSpace(w, "n1", "n2", "n3")
		w.cutPowerWithHoles("a", "b", "c")
		w.boot("n1", "n2", "n3")
		w.awaitAdvice("free disk space", "n1", "n2", "n3")
		w.wantClosed("n1", "n2", "n3")
		if _, err := w.Nodes()["n1"].Store.Salvage(w.context(), true); fsm.KindOf(err) != fsm.Conflict {
			t.Errorf("an acceptance without a loss: %v", err)
		}

		free.Store(1 << 30)
		w.wantWritten()
	})
}

func TestSalvageNamesADeadNodeFirst(t *testing.T) {
	withFiles(t, 3, func(t *testing.T, w onFiles) {
		w.cutPowerWithHoles("b", "b")
		w.boot("n1", "n2")
		w.awaitAdvice("start node n3 first", "n1", "n2")
		w.wantClosed("n1", "n2")

		w.boot("n3")
		w.wantWritten()
	})
}

func TestSalvageSavesABetterReplicaThatReturns(t *testing.T) {
	tier.Require(t, tier.CI)
	withFiles(t, 3, func(t *testing.T, w onFiles) {
		w.cutPowerWithHoles("b", "b")
		w.boot("n1", "n2")
		w.awaitAdvice(acceptCommand, "n1", "n2")
		if report := w.salvage(true); !slices.Equal(report.Silent, []string{"n3"}) {
			t.Errorf("the report is %+v", report)
		}
		w.written["b"] = ""
		w.wantWritten()

		w.boot("n3")
		w.Until("n3 has saved the lost key", func() bool { return slices.Contains(w.disk("n3").SavedKeys(), entries.HeadName("b")) })
		w.wantWritten()
	})
}

// Only the slow node has the last write, and no other log shows that it is missing.
func TestSalvageWaitsForAStoreThatOpens(t *testing.T) {
	withFiles(t, 3, func(t *testing.T, w onFiles) {
		w.save("a", "b")
		w.saveInEveryShard("after")
		w.save("last")
		w.CutPower()
		for node, key := range map[string]string{"n1": "a", "n2": "b"} {
			w.zero(node, key)
			w.damage(node, valueMark("last"), func(file []byte, at int) { clear(file[at/512*512:]) })
		}

		w.disk("n3").OpenTime = 30 * time.Second
		w.boot("n1", "n2", "n3")
		w.awaitAdvice("it waits for the store of node n3", "n1", "n2")
		w.wantWritten()
	})
}

func TestSalvageWaitsForNodesThatListNoFragments(t *testing.T) {
	withFiles(t, 3, func(t *testing.T, w onFiles) {
		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "single", Shards: 4, Replicas: 1}})
		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: 4, MinInSync: 3}}) // so that n1 stays in sync
		w.Until("the shards are there", func() bool { return settled(w.World, "single", "n1") && settled(w.World, "orders", "n1") })
		pass(2 * time.Second)
		w.cutPowerWithHoles("a")

		var isListing atomic.Bool
		for _, node := range []string{"n2", "n3"} {
			w.disk(node).Refuses = func(method string) bool { return method == "shard-extents" && !isListing.Load() }
		}
		w.boot("n1", "n2", "n3")
		w.awaitAdvice("it waits for the data of node n2, n3", "n1")

		isListing.Store(true)
		w.awaitAdvice("keyspace single may have lost writes", "n1")
		if report := w.salvage(true); len(report.Losses) != 1 {
			t.Errorf("the report is %+v", report)
		}
		w.wantWritten()
	})
}

func TestSalvageSurvivesTheDeathOfASource(t *testing.T) {
	tier.Require(t, tier.CI)
	withFiles(t, 3, func(t *testing.T, w onFiles) {
		free := limitSpace(w, "n2", "n3")
		w.cutPowerWithHoles("a", "b", "c")

		var pages atomic.Int64
		for _, node := range []string{"n2", "n3"} {
			w.disk(node).Refuses = func(method string) bool { return method == "shard-fragment" && pages.Add(1) == 1 }
		}
		w.boot("n1", "n2", "n3")
		w.Until("a merge has failed", func() bool { return pages.Load() > 0 })
		w.Kill("n2")
		w.Kill("n3")
		w.wantClosed("n1")
		if staged, _ := filepath.Glob(w.dir("n1") + ".*"); len(staged) > 0 {
			t.Errorf("the failed merge has left %v", staged)
		}

		free.Store(1 << 30)
		w.boot("n2", "n3")
		w.wantWritten()
	})
}

func TestSalvageOfMultiShardsAsksFirst(t *testing.T) {
	tier.Require(t, tier.CI)
	withFiles(t, 3, func(t *testing.T, w onFiles) {
		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "carts", Shards: 4, Replication: fsm.Multi}})
		w.Until("the shards are there", func() bool { return settled(w.World, "carts", "n1") })
		filling := strings.Repeat("x", 2000)
		keys := []string{"cart1", "cart2", "cart3"}
		for _, key := range keys {
			w.Until("a write", func() bool {
				return putWithin(t, time.Second, w.Nodes()["n1"], "carts", key, filling+valueMark(key)+filling) == nil
			})
			pass(time.Second)
		}
		w.cutPowerWithHoles(keys...)

		w.boot("n1", "n2", "n3")
		w.awaitAdvice("keyspace carts may have lost writes in 4 shards", "n1", "n2", "n3")
		w.wantClosed("n1", "n2", "n3")
		w.salvage(true)
		w.wantWritten()
		for name, n := range w.Nodes() {
			for _, key := range keys {
				if v, err := n.Store.Get(w.context(), "carts", key); err != nil || !strings.Contains(string(v.Value), valueMark(key)) {
					t.Errorf("%s has %d bytes of %s: %v", name, len(v.Value), key, err)
				}
			}
		}
	})
}

func TestSalvageEndsWhenTheLogCanBeReadAgain(t *testing.T) {
	tier.Require(t, tier.CI)
	withFiles(t, 1, func(t *testing.T, w onFiles) {
		w.cutPowerWithHoles()
		var restore func()
		w.damage("n1", valueMark("a"), func(file []byte, at int) {
			good := slices.Clone(file)
			restore = func() { w.damage("n1", valueMark("c"), func(file []byte, _ int) { copy(file, good) }) }
			storesearch.ZeroSector(file, at)
		})
		w.boot("n1")
		w.awaitAdvice(acceptCommand, "n1")

		restore()
		pass(time.Minute)
		w.wantWritten()
	})
}

func TestSalvageEndsWhenTheOperatorRenamesTheStore(t *testing.T) {
	tier.Require(t, tier.CI)
	withFiles(t, 1, func(t *testing.T, w onFiles) {
		w.cutPowerWithHoles("b")
		w.boot("n1")
		w.awaitAdvice(acceptCommand, "n1")
		if err := os.Rename(w.dir("n1"), w.dir("n1")+".old"); err != nil {
			t.Fatal(err)
		}
		w.Until("an empty store is open", w.Nodes()["n1"].Store.IsOpen)

		w.Kill("n1")
		if err := errors.Join(os.RemoveAll(w.dir("n1")), os.Rename(w.dir("n1")+".old", w.dir("n1"))); err != nil {
			t.Fatal(err)
		}
		w.boot("n1")
		w.awaitAdvice(acceptCommand, "n1")
		w.salvage(true)
		w.written["b"] = ""
		w.wantWritten()
	})
}

func TestSalvageOfALinkedDirectoryLeavesTheFilesBesideIt(t *testing.T) {
	tier.Require(t, tier.CI)
	withFiles(t, 1, func(t *testing.T, w onFiles) {
		w.cutPowerWithHoles("b")
		before := w.aloneIn("b")
		dir := w.dir("n1")
		if err := errors.Join(os.Rename(dir, dir+".linked"), os.Symlink(dir+".linked", dir)); err != nil {
			t.Fatal(err)
		}
		w.boot("n1")
		w.awaitAdvice(acceptCommand, "n1")
		w.salvage(true)
		w.awaitAdvice("the salvaged files are in "+dir+".salvaged", "n1")
		w.wantClosed("n1")

		w.Kill("n1")
		if err := errors.Join(os.RemoveAll(dir+".linked"), os.Rename(dir+".salvaged", dir+".linked")); err != nil {
			t.Fatal(err)
		}
		w.boot("n1")
		w.written["b"] = ""
		w.wantWritten()
		alone := w.aloneIn("b")
		if alone <= before {
			t.Error("the loss has begun no new epochs")
		}

		w.Kill("n1")
		w.boot("n1")
		w.wantWritten()
		if w.aloneIn("b") != alone {
			t.Error("a restart has begun new epochs again")
		}
	})
}

func (w onFiles) aloneIn(key string) uint64 {
	row, _ := w.State().ReplicasAt(lotsData, w.shardOf(key))
	return row.Alone
}

func TestSalvageDoubtsALogThatSpansALostHistory(t *testing.T) {
	tier.Require(t, tier.CI)
	withFiles(t, 3, func(t *testing.T, w onFiles) {
		w.save("early")
		w.CutPower()
		for _, node := range []string{"n1", "n2", "n3"} {
			w.disk(node).LostLogs = map[string]uint64{"loss": 1 << 40}
		}
		w.boot("n1", "n2", "n3")
		w.wantWritten()
		w.Until("the shards have settled", func() bool { return settled(w.World, lotsData, "n1") })

		w.cutPowerWithHoles("a", "b", "c")
		w.boot("n1", "n2", "n3")
		w.awaitAdvice("keyspace lots-data may have lost writes", "n1", "n2", "n3")
		w.salvage(true)
		w.wantWritten()
	})
}

// A loss that is not counted shows no change in its numbers when it grows.
func TestSalvageAsksAgainAfterANewHole(t *testing.T) {
	tier.Require(t, tier.CI)
	withFiles(t, 1, func(t *testing.T, w onFiles) {
		free := limitSpace(w, "n1")
		w.save("early")
		w.saveInEveryShard("before")
		w.CutPower()
		w.disk("n1").LostLogs = map[string]uint64{"loss": 1 << 40} // leaves all shards in doubt
		w.boot("n1")
		w.wantWritten()
		w.cutPowerWithHoles("b")

		w.boot("n1")
		w.awaitAdvice(acceptCommand, "n1")
		w.salvage(true)
		w.awaitAdvice("free disk space", "n1")

		w.zero("n1", "early")
		free.Store(1 << 30)
		w.awaitAdvice(acceptCommand, "n1")
		w.wantClosed("n1")
	})
}

func TestSalvageListsADamagedStoreThatHasNoAdviceYet(t *testing.T) {
	withFiles(t, 3, func(t *testing.T, w onFiles) {
		w.Kill("n3").OpenTime = 30 * time.Second
		w.boot("n3")
		w.markDamaged("n2", "n3") // n2 is open, and its condition is outdated

		if report := w.salvage(false); len(report.Stores) != 1 || report.Stores[0].Node != "n3" || !strings.Contains(report.Stores[0].Advice, "still reading") {
			t.Errorf("the report is %+v", report)
		}
	})
}

func (w onFiles) markDamaged(nodes ...string) {
	for _, node := range nodes {
		row, _ := w.State().Nodes.Get(node)
		damage := []fsm.NodeCondition{{Type: fsm.ConditionStoreDamaged, Message: "corrupt"}}
		w.Must(fsm.RecordConditions{Node: node, Incarnation: row.Incarnation, Term: fsmtest.Term, Conditions: damage})
	}
}

// The leader is dead, and its two followers are damaged. A fourth store could take the shards over, empty.
func TestSalvageComesBeforeARecovery(t *testing.T) {
	withFiles(t, 3, func(t *testing.T, w onFiles) {
		w.cutPowerWithHoles("b", "b")
		w.boot("n1", "n2")
		w.markDamaged("n1", "n2")
		w.Start("n4", &storetest.Disk{})

		_, err := w.Nodes()["n4"].Store.Recover(w.context(), lotsData, true)
		refusal, isRefused := errors.AsType[*fsm.Error](err)
		if !isRefused || !strings.Contains(refusal.Hint, "paceline keyspace salvage") {
			t.Errorf("the error is %#v", err)
		}
	})
}
