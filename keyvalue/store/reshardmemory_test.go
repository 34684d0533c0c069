package store_test

import (
	"testing"
	"testing/synctest"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

func TestReshardsShareMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 8 << 20
		w := storetest.New(t, nil)
		defer w.Close()
		for _, name := range []string{"n1", "n2", "n3"} {
			w.Start(name, &storetest.Disk{MemoryLimit: limit})
		}
		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: shards, Replicas: 1}})
		s := w.Nodes()["n3"].Store
		fill(t, s, 60)

		usage, err := s.Usage(t.Context(), "orders")
		if err != nil {
			t.Fatal(err)
		}
		held := max(usage.Nodes[0].Bytes, usage.Nodes[1].Bytes, usage.Nodes[2].Bytes)
		free := limit*85/100 - held
		check := func(nodeBytes int64, replicas int) error {
			return s.CheckReshardsFit(t.Context(), w.State(), nodeBytes, map[string]int{"orders": replicas})
		}

		if err := check(free-usage.Bytes/2, 1); err != nil {
			t.Errorf("alone: %v", err)
		}
		if err := check(free-usage.Bytes/2, 3); !store.IsOutOfMemory(err) {
			t.Errorf("beside new replicas: %v", err)
		}

		defer stallSwitch(t, w)()
		beginReshard(t, w, byRange())
		if err := check(free-usage.Bytes/2, 1); !store.IsOutOfMemory(err) {
			t.Errorf("beside another reshard: %v", err)
		}
	})
}
