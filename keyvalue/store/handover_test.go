package store_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
	"github.com/pacelinehq/paceline/sharding"
)

// A node restarts and gets a shard back, but the proposal for that is slow. A write that comes
// meanwhile must go to the next leader: the old one could lose the shard in the middle of it.
func TestWritesWaitForASlowHandOver(t *testing.T) {
	inWorld(t, 3, orders, func(t *testing.T, w *storetest.World) {
		w.Until("the shards are there", func() bool { return settled(w, "orders", "n1") })
		keyspace, _ := w.State().Keyspaces.Get("orders")
		shard, _ := sharding.ShardOf(keyspace, "k")
		leader := func() string {
			row, _ := w.State().ReplicasAt("orders", shard)
			return w.State().NodeWith(row.Leader)
		}

		restarted := leader()
		disk := w.Kill(restarted)
		w.Until("another node leads", func() bool { return leader() != restarted && leader() != "" })
		interim := leader()

		var proposed atomic.Bool
		handsOver := func(c fsm.ReplicaChange) bool { return c.Shard == shard && c.Lead != 0 }
		w.Nodes()[interim].Delay.Store(new(func(c fsm.Command) {
			if change, is := c.(fsm.ChangeReplicas); is && slices.ContainsFunc(change.Changes, handsOver) {
				proposed.Store(true)
				<-time.After(600 * time.Millisecond) // of the bubble
			}
		}))
		w.Start(restarted, disk)
		w.Until("the hand-over is proposed", proposed.Load)
		<-time.After(400 * time.Millisecond)

		if err := putWithin(t, 5*time.Second, w.Nodes()[interim], "orders", "k", "v"); err != nil {
			t.Fatal(err)
		}
		if leader() == interim {
			t.Error("the old leader accepted a write while it was handing the shard over")
		}
	})
}
