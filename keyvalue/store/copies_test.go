package store_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
	"github.com/pacelinehq/paceline/sharding"
)

// Each node tells of its own copy. A dead one is absent, and a deleted value is none.
func TestCopies(t *testing.T) {
	for _, replication := range []string{"", fsm.Multi} {
		inWorld(t, 3, fsm.Keyspace{Name: "orders", Shards: shards, Replication: replication}, func(t *testing.T, w *storetest.World) {
			s := w.Nodes()["n1"].Store
			v, err := s.Put(t.Context(), "orders", "k", make([]byte, 1000), 0, nil)
			if err != nil {
				t.Fatal(err)
			}
			k, _ := s.Keyspace(t.Context(), "orders")
			n, _ := sharding.ShardOf(k, "k")
			ask := map[string][]int{"n2": {n}, "n3": {n}}
			w.Until("n2 has the value", func() bool {
				c := s.Copies(t.Context(), k, ask, "k")["n2"][n]
				return c.Revision == v.Revision && c.Keys == 1 && c.Size == 1000 && len(c.Preview) == 256
			})
			if _, err := s.Delete(t.Context(), "orders", "k", nil); err != nil {
				t.Fatal(err)
			}
			w.Until("n2 has no value", func() bool { return s.Copies(t.Context(), k, ask, "k")["n2"][n].Revision == 0 })
			w.Kill("n3")
			if got := s.Copies(t.Context(), k, ask, "k"); len(got) != 1 || got["n2"] == nil {
				t.Errorf("without n3: %+v", got)
			}
		})
	}
}
