package store_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// A multi copy serves as soon as its node is back, however long that was away.
func TestReadShardWaitsForAMultiCopyThatWasAway(t *testing.T) {
	carts := fsm.Keyspace{Name: "carts", Strategy: fsm.ByRange, Replicas: 3, Replication: fsm.Multi}

	inWorld(t, 3, carts, func(t *testing.T, w *storetest.World) {
		putAll(t, w, "n1", "carts", 1)
		k, _ := w.State().Keyspaces.Get("carts")
		count := func(n *storetest.Node) (keys int) {
			t.Helper()
			err := n.Store.ReadShard(t.Context(), k, 0, "", func(page []*store.Entry) error {
				keys += len(page)
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			return keys
		}

		disk := w.Kill("n3")
		putAll(t, w, "n1", "carts", 50)
		time.Sleep(tier.Pick(time.Minute, 15*time.Minute, time.Hour)) //archtest:ok virtual time

		back := w.Start("n3", disk)
		back.Transfer.Store(new(func(int) { time.Sleep(100 * time.Millisecond) })) //archtest:ok virtual time
		if keys := count(back); keys != 50 {
			t.Errorf("read %d of 50 keys", keys)
		}

		// Copies on nodes that are down are not waited for.
		w.Kill("n1")
		w.Kill("n2")
		time.Sleep(time.Minute) //archtest:ok virtual time
		if keys := count(back); keys != 50 {
			t.Errorf("the last copy has %d of 50 keys", keys)
		}
	})
}
