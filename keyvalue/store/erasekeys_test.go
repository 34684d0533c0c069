package store_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

func TestAnErasureNamesItsKeysToOtherNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := storetest.NewAt(t, fsm.OldestLevel, nil)
		defer w.Close()

		var observed atomic.Value
		w.Start("n1", &storetest.Disk{})
		w.Start("n2", &storetest.Disk{OnErasure: func(keys durablekeys.ErasedKeys) { observed.Store(fmt.Sprintf("%q", keys)) }})

		keys := durablekeys.ErasedKeys{Group: "lots", Keys: [][]byte{{0xff}}}
		w.Until("both nodes have confirmed", func() bool {
			nodes, _ := w.Nodes()["n1"].Store.Eraser().Force(t.Context(), "id", keys)
			return len(nodes) == 2 && !slices.ContainsFunc(nodes, func(n durablekeys.NodeErasure) bool { return !n.IsConfirmed })
		})
		if got, want := observed.Load(), `{"lots" ["\xff"]}`; got != want {
			t.Errorf("the other node has got %v, want %s", got, want)
		}
	})
}
