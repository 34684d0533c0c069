package store

import (
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// A frozen or vanished leader breaks no connection. A write of a durable key that was forwarded to it would wait for its
// timeout, and so would the key's later requests in an owner that has a lock for each key. So the write ends with an unknown
// outcome once the cluster has dropped that leader. Its revision keeps it from overwriting a later write.

// watchDropAfter is how long a forwarded write waits before it watches the state. Most have ended by then.
const watchDropAfter = 100 * time.Millisecond

// untilDropped returns a context that ends when the cluster has dropped a node from a shard.
func untilDropped(ctx context.Context, c Cluster, keyspace string, shard replica.ID, node string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	watch := time.AfterFunc(watchDropAfter, func() {
		for !isDropped(c.State(), keyspace, shard, node) && async.Sleep(ctx, retryEvery) {
		}
		cancel()
	})

	return ctx, func() {
		watch.Stop()
		cancel()
	}
}

// isDropped reports whether a node that should have a shard is not in sync. A leader that hands its shard over is not dropped:
// it still responds, and the write can then be sent again.
func isDropped(st *fsm.State, keyspace string, shard replica.ID, node string) bool {
	k, exists := st.Keyspaces.Get(keyspace)
	if !exists {
		return false
	}

	n, exists := shard.NumberIn(k)
	row, _ := st.ReplicasAt(keyspace, n)
	isInSync := slices.ContainsFunc(row.InSync, func(store uint64) bool { return st.NodeWith(store) == node })
	return exists && !isInSync && slices.Contains(row.Target, node)
}
