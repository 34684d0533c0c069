package store_test

import (
	"strconv"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// The disk is also that of Raft and of the live keyspaces.
func TestRestoreDoesNotFillADisk(t *testing.T) {
	inWorld(t, 3, oneRange, func(t *testing.T, w *storetest.World) {
		k := stageOn(w, oneRange)
		row := w.State().ReplicasOf(k.Name)[0]
		leader := w.Nodes()[w.State().NodeWith(row.Leader)]
		if err := leader.Store.RestorePage(t.Context(), k, 0, 0, numbered(0, 1)); err != nil {
			t.Fatal(err)
		}

		for _, full := range row.InSync {
			_, _ = leader.Call(t.Context(), w.State().NodeWith(row.Leader), "shard-full", strconv.AppendUint(nil, full, 10))
		}
		if err := leader.Store.RestorePage(t.Context(), k, 0, 1, numbered(0, 2)); fsm.KindOf(err) != fsm.OutOfMemory {
			t.Errorf("a page for full disks: %v", err)
		}
	})
}
