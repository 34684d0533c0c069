package store_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// The leader pauses its writes to hand the shard over, and finds no successor. A third store refuses its copy meanwhile.
func TestRefusalsDuringAPauseAreRepeatedSlowly(t *testing.T) {
	keyspace := oneShard
	keyspace.Replicas = 2
	withLimits(t, keyspace, make([]int64, 2), func(t *testing.T, w limited) {
		w.write("orders", "k", 220, 0)

		var calls atomic.Int64
		disk := &storetest.Disk{FreeBytes: new(atomic.Int64)}
		disk.FreeBytes.Store(1 << 40)
		w.Start("n3", disk)
		slowNetwork(w.World, func(bytes int) time.Duration {
			calls.Add(1)
			return time.Duration(100+bytes) * time.Microsecond
		})
		keyspace.Replicas = 3
		w.Must(fsm.PutKeyspace{Keyspace: keyspace})
		w.Until("the copy has begun", func() bool { return w.held("n3").Bytes > 0 })
		disk.FreeBytes.Store(0)
		pass(3 * time.Second)

		row, _ := w.State().ReplicasAt("orders", 0)
		leader := w.State().NodeWith(row.Leader)
		w.Nodes()[map[string]string{"n1": "n2", "n2": "n1"}[leader]].Store.HandOver(t.Context())

		calls.Store(0)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		w.Nodes()[leader].Store.HandOver(ctx)
		if got := calls.Load(); got == 0 || got > 200 {
			t.Errorf("%d calls in a second, want a few for each pass", got)
		}
	})
}
