package store_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

func TestRecoverOfDamagedStoreNamesTheSalvage(t *testing.T) {
	inWorld(t, 3, fsm.Keyspace{Name: "orders", Shards: shards, Replicas: 1}, func(t *testing.T, w *storetest.World) {
		w.Until("the shards are there", func() bool { return settled(w, "orders", "n3") })
		w.Nodes()["n3"].Cut.Store(w.State())

		n3, _ := w.State().Nodes.Get("n3")
		damage := []fsm.NodeCondition{{Type: fsm.ConditionStoreDamaged, Message: "corrupt"}}
		w.Must(fsm.RecordConditions{Node: "n3", Incarnation: n3.Incarnation, Term: fsmtest.Term, Conditions: damage})

		_, err := w.Nodes()["n1"].Store.Recover(t.Context(), "orders", true)
		refusal, isRefused := errors.AsType[*fsm.Error](err)
		if !isRefused || !strings.Contains(refusal.Hint, "paceline keyspace salvage") {
			t.Errorf("the error is %#v", err)
		}
	})
}
