package store_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// recoverCluster restarts all nodes with an older state, as `cluster recover` does from a node that was behind.
func recoverCluster(w *storetest.World, old *fsm.State, times uint64) {
	disks := map[string]*storetest.Disk{}
	for name := range w.Nodes() {
		disks[name] = w.Kill(name)
	}

	w.Replace(old)
	for n := range times + 1 {
		w.Must(fsm.RecordLeader{Node: "n1", Term: 1 + n*fsm.RecoverTermJump})
	}
	for name, disk := range disks {
		w.Start(name, disk)
	}
}

func TestRecoveryFindsALostSwitch(t *testing.T) {
	to := byRange("k1", "k2", "k5")
	for name, c := range map[string]struct {
		knowsBegin bool
		recoveries uint64
	}{"the switch is lost": {true, 1}, "the whole reshard is lost": {false, 1}, "recovered twice": {false, 2}} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 3, *orders.WithLayout(byRange("k2", "k5")), func(t *testing.T, w *storetest.World) {
				fill(t, w.Nodes()["n3"].Store, 30)
				old := w.State()
				if c.knowsBegin {
					delaySwitch(w, func() { old = w.State() })
				}
				reshard(t, w, to)
				values := fill(t, w.Nodes()["n3"].Store, 60)
				time.Sleep(5 * time.Second) //archtest:ok virtual time; the logs are shortened

				recoverCluster(w, old, c.recoveries)
				if _, err := w.Propose(t.Context(), fsm.AbortReshard{Keyspace: "orders"}); c.knowsBegin && err == nil {
					t.Error("the only copy can be aborted")
				}

				verify(t, recoverOrders(t, w), values)
				awaitSwitch(t, w, to)
			})
		})
	}
}

func TestRecoveryAbortsACopy(t *testing.T) {
	inWorld(t, 3, orders, func(t *testing.T, w *storetest.World) {
		values := fill(t, w.Nodes()["n3"].Store, 30)
		beginReshard(t, w, byRange("k2"))
		recoverCluster(w, w.State(), 1)

		verify(t, recoverOrders(t, w), values)
		awaitSwitch(t, w, byHash(shards))
	})
}

func TestRecoveryFindsASplitAfterALostAbort(t *testing.T) {
	inWorld(t, 3, orders, func(t *testing.T, w *storetest.World) {
		values := fill(t, w.Nodes()["n3"].Store, 30)
		beginReshard(t, w, byRange("k2"))
		old := w.State()
		w.Must(fsm.AbortReshard{Keyspace: "orders"})
		if _, err := w.Nodes()["n3"].Store.Split(t.Context(), "orders", 2*shards); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) //archtest:ok virtual time

		recoverCluster(w, old, 1)
		verify(t, recoverOrders(t, w), values)
		awaitSwitch(t, w, byHash(2*shards))
	})
}

func recoverOrders(t *testing.T, w *storetest.World) *store.Store {
	s := w.Nodes()["n3"].Store
	w.Until("the keyspace is recovered", func() bool {
		_, err := s.Recover(t.Context(), "orders", false)
		return err == nil && !w.State().NeedsRecovery("orders")
	})
	return s
}
