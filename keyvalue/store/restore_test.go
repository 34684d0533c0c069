package store_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
	"github.com/pacelinehq/paceline/sharding/replica"
)

var oneRange = fsm.Keyspace{Name: "orders", Strategy: fsm.ByRange, Replicas: 3}

// stageOn stages a keyspace, and waits until its replicas are placed.
func stageOn(w *storetest.World, k fsm.Keyspace) *fsm.Keyspace {
	live, _ := w.State().Keyspaces.Get(k.Name)
	staged := w.Must(fsm.StageKeyspace{Keyspace: k, Attempt: "a", Replaces: live.ID, MinRevision: 1000}).Value.(*fsm.Keyspace)
	w.Until("the staged shard is placed", func() bool { return len(w.State().ReplicasOf(staged.Name)[0].InSync) == 3 })
	return staged
}

// numbered returns entries with some numbers, which expire at a time unless that is 0.
func numbered(expires int64, numbers ...replica.Number) (list []*store.Entry) {
	for k, n := range numbers {
		list = append(list, &store.Entry{Key: fmt.Sprintf("\xff%d.%d", n, k), Value: "v", Number: n, At: expires})
	}
	return list
}

func numbersAt(t *testing.T, n *storetest.Node) (numbers []replica.Number) {
	t.Helper()
	k, _ := n.State().Keyspaces.Get("orders")
	err := n.Store.ReadShard(t.Context(), k, 0, "", func(page []*store.Entry) error {
		for _, e := range page {
			numbers = append(numbers, e.Number)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return numbers
}

func TestRestoreSurvivesTheLossOfALeader(t *testing.T) {
	inWorld(t, 3, oneRange, func(t *testing.T, w *storetest.World) {
		k := stageOn(w, oneRange)
		leader := w.State().NodeWith(w.State().ReplicasOf(k.Name)[0].Leader)
		others := w.Nodes()
		delete(others, leader)
		var via *storetest.Node
		for _, via = range others {
		}

		load := func(want fsm.Kind, after replica.Number, page []*store.Entry) {
			t.Helper()
			if err := via.Store.RestorePage(t.Context(), k, 0, after, page); fsm.KindOf(err) != want {
				t.Fatalf("a page after %d: %v, want %q", after, err, want)
			}
		}

		// A sweep of these would take a number of the new epoch, and leave none for the next page.
		load("", 0, numbered(w.Now().Add(time.Second).UnixMilli(), 3, 5))
		time.Sleep(time.Minute) //archtest:ok virtual time
		load("", 5, numbered(0, 7, 1<<24))

		w.Kill(leader)
		load("", 5, numbered(0, 7, 1<<24))
		load(fsm.Conflict, 2<<24, numbered(0, 3<<24))
		load(fsm.Conflict, 1<<24, numbered(0, 1<<50))
		load("", 1<<24, numbered(0, 2<<24))

		if _, err := via.Store.Put(t.Context(), k.Name, "k", nil, 0, nil); fsm.KindOf(err) != fsm.Conflict {
			t.Fatalf("a client's write to the staged keyspace: %v", err)
		}

		w.Must(fsm.CommitBackup{Backup: "b", Attempt: "a", Keyspaces: 1})
		if got := numbersAt(t, via); !slices.Equal(got, []replica.Number{7, 1 << 24, 2 << 24}) {
			t.Errorf("the restored numbers are %v", got)
		}
		written, err := via.Store.Put(t.Context(), "orders", "k", nil, 0, nil)
		if err != nil || written.Revision < 1000<<24 {
			t.Errorf("the next write has revision %d: %v", written.Revision, err)
		}
	})
}

func TestRestoreOfAMultiKeyspaceReachesEveryCopy(t *testing.T) {
	carts := oneRange
	carts.Replication = "multi"

	inWorld(t, 3, carts, func(t *testing.T, w *storetest.World) {
		k := stageOn(w, carts)
		for _, step := range []struct {
			after replica.Number
			page  []*store.Entry
		}{{0, numbered(w.Now().Add(time.Second).UnixMilli(), 3)}, {3, numbered(0, 5, 5)}, {3, numbered(0, 5, 5)}, {5, numbered(0, 9)}, {9, nil}} {
			time.Sleep(time.Minute) //archtest:ok virtual time, in which the first value expires
			if err := w.Nodes()["n1"].Store.RestorePage(t.Context(), k, 0, step.after, step.page); err != nil {
				t.Fatalf("a page after %d: %v", step.after, err)
			}
		}

		w.Must(fsm.CommitBackup{Backup: "b", Attempt: "a", Keyspaces: 1})
		for name, n := range w.Nodes() {
			if got := numbersAt(t, n); !slices.Equal(got, []replica.Number{5, 5, 9}) {
				t.Errorf("%s has %v", name, got)
			}
		}
	})
}

func TestCommitRefusesAStagedShardThatBeganAnew(t *testing.T) {
	cache := oneRange
	cache.InMemory = true

	inWorld(t, 3, cache, func(t *testing.T, w *storetest.World) {
		stageOn(w, cache)
		disks := map[string]*storetest.Disk{}
		for name := range w.Nodes() {
			disks[name] = w.Kill(name)
		}
		for name, disk := range disks {
			w.Start(name, disk)
		}

		_, err := w.Propose(t.Context(), fsm.CommitBackup{Backup: "b", Attempt: "a", Keyspaces: 1})
		if fsm.KindOf(err) != fsm.Conflict {
			t.Fatalf("the commit: %v", err)
		}
	})
}

func TestReadShardIsOfOneMoment(t *testing.T) {
	tier.Require(t, tier.CI)
	inWorld(t, 3, oneRange, func(t *testing.T, w *storetest.World) {
		n := w.Nodes()["n1"]
		putEach := func(letter string) {
			for key := range 8 {
				if err := putWithin(t, time.Minute, n, "orders", fmt.Sprint(key), strings.Repeat(letter, 300<<10)); err != nil {
					t.Fatal(err)
				}
			}
		}
		w.Until("the shard is placed", func() bool { return len(w.State().ReplicasOf("orders")[0].InSync) == 3 })
		putEach("a")

		k, _ := w.State().Keyspaces.Get("orders")
		pages, letters := 0, ""
		err := n.Store.ReadShard(t.Context(), k, 0, "", func(page []*store.Entry) error {
			pages++
			for _, e := range page {
				letters += e.Value[:1]
			}
			putEach("b")
			return nil
		})
		if err != nil || pages < 2 || letters != "aaaaaaaa" {
			t.Fatalf("read %q in %d pages: %v", letters, pages, err)
		}

		// A reader that stalls for too long gets an error, and not the rest of another moment.
		err = n.Store.ReadShard(t.Context(), k, 0, "", func([]*store.Entry) error {
			time.Sleep(6 * time.Minute) //archtest:ok virtual time
			return nil
		})
		if fsm.KindOf(err) != fsm.Conflict {
			t.Fatalf("after a stall: %v", err)
		}
	})
}

func TestRestoreOfAMultiKeyspaceSurvivesTheLossOfALeader(t *testing.T) {
	carts := oneRange
	carts.Replication = "multi"

	inWorld(t, 3, carts, func(t *testing.T, w *storetest.World) {
		k := stageOn(w, carts)
		leader := w.State().NodeWith(w.State().ReplicasOf(k.Name)[0].Leader)
		others := w.Nodes()
		delete(others, leader)
		var via *storetest.Node
		for _, via = range others {
		}

		// A sweep of this would give the other copies marks of today, below which they cannot write.
		if err := via.Store.RestorePage(t.Context(), k, 0, 0, numbered(w.Now().Add(time.Second).UnixMilli(), 3)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute) //archtest:ok virtual time

		w.Kill(leader)
		if err := via.Store.RestorePage(t.Context(), k, 0, 3, numbered(0, 5)); err != nil {
			t.Fatalf("the page at the next leader: %v", err)
		}
	})
}
