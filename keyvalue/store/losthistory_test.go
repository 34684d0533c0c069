package store_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// inTwoHistories runs lost in a cluster of one node with a keyspace. The cluster then begins again without that, and goes on
// with kept before the node's disk returns. from is the first index that is lost.
func inTwoHistories(t *testing.T, lost, kept func(limited), returned func(w limited, disk *storetest.Disk, from uint64)) {
	synctest.Test(t, func(t *testing.T) {
		w := limited{storetest.New(t, nil, "n1"), t}
		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: shards, Replicas: 1}})
		putAll(t, w.World, "n1", "orders", 1)
		pass(2 * time.Second)

		fork := w.State()
		lost(w)
		pass(2 * time.Second)
		disk := w.Kill("n1")
		w.Close()

		w = limited{storetest.New(t, nil), t}
		defer w.Close()
		w.Replace(fork)
		kept(w)
		returned(w, disk, fork.Index()+1)
	})
}

// advance raises the revision above all of the lost history.
func advance(w limited) {
	for n := range 100 {
		w.Must(fsm.PutTemplate{Template: fsm.Template{Name: fmt.Sprint("t", n), Driver: "process", Command: fsm.SampleCommand}})
	}
}

func create(name string) func(limited) {
	return func(w limited) {
		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: name, Shards: shards, Replicas: 1}})
	}
}

func fillLater(w limited) {
	create("later")(w)
	putAll(w.t, w.World, "n1", "later", cutKeys)
}

func TestKeyspaceOfALostHistoryIsSavedOnce(t *testing.T) {
	inTwoHistories(t, fillLater, advance, func(w limited, disk *storetest.Disk, from uint64) {
		disk.LostLogs = map[string]uint64{"loss": from}
		for range 2 {
			w.Start("n1", disk)
			w.wantKeys(1)
			w.Kill("n1")
		}

		if saved := disk.SavedKeys(); len(saved) != cutKeys+1 {
			t.Errorf("%d keys were saved, want %d", len(saved), cutKeys+1)
		}
	})
}

func TestKeyspaceWithAReissuedIDGetsNoLostKeys(t *testing.T) {
	kept := func(w limited) {
		create("other")(w)
		advance(w)
	}
	inTwoHistories(t, fillLater, kept, func(w limited, disk *storetest.Disk, from uint64) {
		disk.LostLogs = map[string]uint64{"loss": from}
		n1 := w.Start("n1", disk)
		putAll(w.t, w.World, "n1", "other", 1)

		if v, err := n1.Store.Get(w.t.Context(), "other", "7"); err != nil || v.Revision != 0 {
			t.Errorf("a key of another keyspace: %+v, %v", v, err)
		}
		if !slices.Contains(disk.SavedKeys(), "7") {
			t.Error("that key was not saved")
		}
	})
}

// Nothing but the epochs on the disk shows this loss.
func TestOnlyReplicaOfALostEpochStaysWritable(t *testing.T) {
	lost := func(w limited) {
		advance(w)
		w.Start("n1", w.Kill("n1"))
		putAll(w.t, w.World, "n1", "orders", cutKeys-1)
	}
	inTwoHistories(t, lost, func(limited) {}, func(w limited, disk *storetest.Disk, _ uint64) {
		w.Start("n1", disk)
		putAll(w.t, w.World, "n1", "orders", cutKeys)
		w.Start("n1", w.Kill("n1"))

		w.wantKeys(cutKeys)
		if saved := disk.SavedKeys(); len(saved) != cutKeys-1 {
			t.Errorf("%d keys were saved, want %d", len(saved), cutKeys-1)
		}
	})
}

func TestLostEntriesThatTheStoreHasNotSeenSaveNothing(t *testing.T) {
	inTwoHistories(t, advance, advance, func(w limited, disk *storetest.Disk, from uint64) {
		disk.LostLogs = map[string]uint64{"loss": from}
		for range 2 { // the second time, the store has seen that index in the new history
			w.Start("n1", disk)
			w.wantKeys(1)
			w.Kill("n1")
		}

		if saved := disk.SavedKeys(); len(saved) > 0 {
			t.Errorf("%d keys were saved", len(saved))
		}
	})
}

// After a rollback, 0.5.0 trims the oldest records. An index without the handled losses would then count as affected by them.
func TestEachIndexIsLoggedWithTheHandledLosses(t *testing.T) {
	inTwoHistories(t, advance, advance, func(w limited, disk *storetest.Disk, from uint64) {
		disk.LostLogs = map[string]uint64{"loss": from}
		_, before := disk.Bounds()
		w.Start("n1", disk)
		putAll(w.t, w.World, "n1", "orders", 1)
		w.Kill("n1")

		indexes := 0
		for first, last := disk.Bounds(); last >= first && last > before; last-- {
			record, _ := disk.Read(last)
			if !bytes.HasPrefix(record, []byte(`l{"index"`)) {
				continue
			}
			indexes++
			if !bytes.Contains(record, []byte(`"loss"`)) {
				w.t.Errorf("the log has %s", record)
			}
		}
		if indexes == 0 {
			w.t.Error("the log has no new index")
		}
	})
}
