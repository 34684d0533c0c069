package store_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

var multiCarts = fsm.Keyspace{Name: "carts", Shards: shards, Replicas: 3, Replication: fsm.Multi}

// writeCarts gives some keys a value through a node, or deletes them, and notes that.
func (w limited) writeCarts(node, prefix, value string, written map[string]string) {
	w.t.Helper()
	for n := range cutKeys {
		key := fmt.Sprint(prefix, n)
		var err error
		if value == "" {
			_, err = w.store(node).Delete(w.t.Context(), "carts", key, nil)
		} else {
			_, err = w.store(node).Put(w.t.Context(), "carts", key, []byte(value), 0, nil)
		}
		if err != nil {
			w.t.Fatal(err)
		}
		written[key] = value
	}
}

// afterForgottenDeletions runs a test on nodes without power. The disk of n1 is from before cutKeys keys were deleted.
func afterForgottenDeletions(t *testing.T, test func(t *testing.T, c cut, written map[string]string)) {
	withLimits(t, multiCarts, make([]int64, 3), func(t *testing.T, w limited) {
		written := map[string]string{}
		w.writeCarts("n2", "kept", "v", written)
		w.writeCarts("n2", "deleted", "v", written)
		pass(2 * time.Second)
		_, before := w.Nodes()["n1"].Disk().Bounds()
		w.writeCarts("n2", "deleted", "", written)
		pass(time.Minute)

		c := cut{w, w.CutPower()}
		c.disks["n1"].LoseAfter(before)
		test(t, c, written)
	})
}

func TestRevertedMultiReplicaDropsDeletedKeys(t *testing.T) {
	afterForgottenDeletions(t, func(t *testing.T, c cut, written map[string]string) {
		c.start("n1")
		c.writeCarts("n1", "unreplicated", "v", written)
		c.start("n2", "n3")

		c.Until("all have the last writes", func() bool { return same(c.World, written) })
		c.wantFaults("n1", store.FaultLostWrites)
		c.wantFaults("n2")
		if saved := c.disks["n1"].SavedKeys(); len(saved) != cutKeys {
			t.Errorf("%d of %d keys were set aside", len(saved), cutKeys)
		}
	})
}

// The answer of the second node arrives while the keys are saved for that of the first.
func TestRevertedMultiReplicaSavesKeysOnce(t *testing.T) {
	afterForgottenDeletions(t, func(t *testing.T, c cut, written map[string]string) {
		c.disks["n1"].SetAsideTime = time.Second
		c.start("n1", "n2", "n3")

		c.Until("all have the last writes", func() bool { return same(c.World, written) })
		pass(10 * time.Second)
		c.wantFaults("n1", store.FaultLostWrites)
		if saved := c.disks["n1"].SavedKeys(); len(saved) != cutKeys {
			t.Errorf("%d keys were set aside, want %d", len(saved), cutKeys)
		}
	})
}

func TestMultiReplicaDropsNothingThatItCannotSave(t *testing.T) {
	afterForgottenDeletions(t, func(t *testing.T, c cut, written map[string]string) {
		c.disks["n1"].FailSetAside(errors.New("disk full"))
		c.start("n1", "n2", "n3")
		c.wantFaults("n1", store.FaultDiffers)
		if v, err := c.store("n1").Get(t.Context(), "carts", "deleted0"); err != nil || v.Revision == 0 {
			t.Errorf("a key that was not saved is %v: %v", v, err)
		}

		c.disks["n1"].FailSetAside(nil)
		pass(10 * time.Second)
		c.Until("all have the last writes", func() bool { return same(c.World, written) })
		c.wantFaults("n1", store.FaultLostWrites)
	})
}

func TestMultiReplicaGetsItsOwnWritesBack(t *testing.T) {
	withLimits(t, multiCarts, make([]int64, 3), func(_ *testing.T, w limited) {
		written := map[string]string{}
		w.writeCarts("n1", "lost", "old", written)
		_, before := w.Nodes()["n1"].Disk().Bounds()
		w.writeCarts("n1", "lost", "new", written)
		pass(2 * time.Second)

		c := cut{w, w.CutPower()}
		c.disks["n1"].LoseAfter(before)
		c.start("n1")
		c.writeCarts("n1", "later", "v", written)
		c.start("n2", "n3")
		c.Until("all have the last writes", func() bool { return same(c.World, written) })
	})
}

// Each origin takes space in every message, so a restart under load must not add one.
func TestRestartedMultiReplicaWaitsForItsOrigin(t *testing.T) {
	withLimits(t, multiCarts, make([]int64, 3), func(t *testing.T, w limited) {
		w.writeCarts("n1", "k", "v", map[string]string{})
		pass(2 * time.Second)
		before := w.store("n1").MultiOrigins()

		w.Start("n1", w.Kill("n1"))
		w.writeCarts("n1", "k", "v", map[string]string{})
		if after := w.store("n1").MultiOrigins(); after != before {
			t.Errorf("the shards have %d origins, and had %d", after, before)
		}
	})
}

// Under release 0.5.0, a replica that had lost writes went on as if it had them.
func TestMultiReplicasThatDifferAreNamed(t *testing.T) {
	withLimits(t, multiCarts, make([]int64, 3), func(t *testing.T, w limited) {
		written := map[string]string{}
		_, before := w.Nodes()["n1"].Disk().Bounds()
		w.writeCarts("n1", "lost", "v", written)
		pass(2 * time.Second)
		_, last := w.Nodes()["n1"].Disk().Bounds()
		w.writeCarts("n1", "later", "v", written)
		pass(2 * time.Second)

		disk := w.Kill("n1")
		var later [][]byte
		for _, end := disk.Bounds(); last < end; last++ {
			record, _ := disk.Read(last + 1)
			later = append(later, record)
		}
		disk.LoseAfter(before)
		if err := disk.Append(later); err != nil {
			t.Fatal(err)
		}
		w.Start("n1", disk)

		for node, others := range map[string][]string{"n1": {"n2", "n3"}, "n2": {"n1"}} {
			w.wantFaults(node, store.FaultDiffers)
			if f := w.store(node).Faults(); len(f) == 1 && !slices.Equal(f[0].Peers, others) {
				t.Errorf("%s differs from %v, want %v", node, f[0].Peers, others)
			}
		}

		w.writeCarts("n2", "lost", "v", written)
		w.wantFaults("n1")
		w.wantFaults("n2")
	})
}
