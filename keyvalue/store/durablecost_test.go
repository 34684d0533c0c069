//go:build !race

package store_test

import (
	"context"
	"testing"
)

// TestAllocationsOfADurableWrite counts those of all three stores. The limits are about a tenth above what it measures.
// The race detector would add its own.
func TestAllocationsOfADurableWrite(t *testing.T) {
	skipWithEveryValue(t)
	withLots(t, threeDisks(), func(t *testing.T, w lots) {
		owner, nodes := w.owner("42"), w.replicas("42")
		changes := []string{"1", "2"}
		revision := uint64(0)

		for _, c := range []struct {
			where, node string
			limit       float64
		}{
			{"at the leader", nodes[0], 127},
			{"forwarded", nodes[1], 154},
		} {
			keys := w.Nodes()[c.node].Store.DurableKeys()
			got := testing.AllocsPerRun(1000, func() {
				revision = w.must(keys.Write(context.Background(), owner, set(revision, "bid", changes[revision%2]))).Revision
			})

			t.Logf("%s: %.0f allocations", c.where, got)
			if got > c.limit {
				t.Errorf("at most %.0f allocations are allowed", c.limit)
			}
		}
	})
}
