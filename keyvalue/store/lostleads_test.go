package store_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

func TestAStoreThatFailsAgainDoesNotLeadAtOnce(t *testing.T) {
	inWorld(t, 3, fsm.Keyspace{Name: "orders", Shards: 1}, func(t *testing.T, w *storetest.World) {
		isSettled := func() bool {
			row, _ := w.State().ReplicasAt("orders", 0)
			return len(row.Target) > 0 && settled(w, "orders", row.Target[0])
		}
		w.Until("the shard is placed", isSettled)
		putAll(t, w, "n1", "orders", 5)

		fail := func() (timeToReturn time.Duration) {
			row, _ := w.State().ReplicasAt("orders", 0)
			next, _ := w.State().StoreOn(row.Target[1])
			change := fsm.ReplicaChange{Version: row.Version, Lead: next.Number, Drop: row.Leader}
			w.Must(fsm.ChangeReplicas{Keyspace: "orders", Term: fsmtest.Term, Changes: []fsm.ReplicaChange{change}})

			began := time.Now()
			w.Until("the first store leads again", isSettled)
			time.Sleep(time.Second) //archtest:ok virtual time
			return time.Since(began)
		}

		if took := fail(); took > 5*time.Second {
			t.Errorf("after one failure, the lead returned in %s", took)
		}
		if took := fail(); took < 30*time.Second || took > 35*time.Second {
			t.Errorf("after two, the lead returned in %s", took)
		}
	})
}
