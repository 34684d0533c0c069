package store_test

import (
	"sync"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// A shard's row changes between the read and the proposal of a recovery. It must be recovered too.
func TestRecoverRepeatsForChangedShards(t *testing.T) {
	inWorld(t, 3, fsm.Keyspace{Name: "orders", Shards: shards, Replicas: 1}, func(t *testing.T, w *storetest.World) {
		w.Until("the shards are there", func() bool { return settled(w, "orders", "n3") })
		ledByLostNode := func() (count int) {
			for _, row := range w.State().ReplicasOf("orders") {
				if w.State().NodeWith(row.Leader) == "n3" {
					count++
				}
			}
			return count
		}
		w.Kill("n3")
		lost := ledByLostNode()

		var once sync.Once
		w.Nodes()["n1"].Delay.Store(new(func(c fsm.Command) {
			if change, is := c.(fsm.ChangeReplicas); is && change.Changes[0].Alone {
				once.Do(func() { change.Changes[0].Version-- })
			}
		}))

		recovered, err := w.Nodes()["n1"].Store.Recover(t.Context(), "orders", true)
		if err != nil || lost == 0 || recovered.Shards != lost || ledByLostNode() != 0 {
			t.Errorf("recovered %d of %d shards, and %d are left: %v", recovered.Shards, lost, ledByLostNode(), err)
		}
	})
}
