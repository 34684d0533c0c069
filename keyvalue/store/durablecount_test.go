package store_test

import (
	"fmt"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys"
)

// Each key counts once, although it has several entries on three nodes. Without one leader, the count is a lower bound.
func TestDurableKeysAreCounted(t *testing.T) {
	withLots(t, threeDisks(), func(t *testing.T, w lots) {
		const keys = 20
		for n := range keys + 1 {
			w.must(w.update("n1", fmt.Sprint(n), set(0, "bid", "1")))
		}
		w.must(w.update("n1", fmt.Sprint(keys), durablekeys.Change{Values: []durablekeys.Value{{Name: "bid"}}}))

		nodes := w.replicas("0")
		count := func() []durablekeys.Census { return w.Nodes()[nodes[1]].Store.CountDurableKeys(w.context()) }
		want := durablekeys.Census{Group: "lots", Keys: keys, IsComplete: true}
		if got := count(); len(got) != 1 || got[0] != want {
			t.Errorf("the counts are %+v", got)
		}

		w.Kill(nodes[0])
		if got := count()[0]; got.IsComplete || got.Keys == 0 || got.Keys >= keys {
			t.Errorf("without a leader, the counts are %+v", got)
		}
		w.Until("other nodes count its shards", func() bool { return count()[0] == want })
	})
}
