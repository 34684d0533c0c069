package store

import (
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// backlogPercent is the share of the lowest limit that a store's writes to multi keyspaces may be ahead of the other
	// copies. Admission cannot see these bytes, so they are what the limit may be exceeded by.
	backlogPercent = 5
	// backlogWait is how long a write waits for the others to catch up. After that it goes ahead.
	backlogWait = time.Second
)

// awaitBacklog slows down writes to multi keyspaces that outrun replication.
func (e *engine) awaitBacklog(ctx context.Context) {
	for range backlogWait / minSweepPause {
		m := e.memory
		if m.backlog.Load() < m.peers.Load().lowestLimit/100*backlogPercent {
			return
		}

		wake(m.wakeSweep)
		if !async.Sleep(ctx, minSweepPause) {
			return
		}
	}
}

// settleBacklog notes that the other copies have all writes to a shard. Those that do not respond are not waited for.
func (e *engine) settleBacklog(s *shard) {
	if s.multi.backlog == 0 {
		return
	}

	peers := e.memory.peers.Load().byStore
	lags := func(store uint64) bool {
		isInSync := slices.Contains(s.multi.Row().InSync, store)
		return isInSync && s.multi.Ahead(store) && time.Since(peers[store].asked) < shardsLapse
	}
	if !slices.ContainsFunc(s.multi.Others(), lags) {
		s.multi.backlog = 0
	}
}
