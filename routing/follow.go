package routing

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// Cluster is what routing needs of the cluster.
type Cluster interface {
	fsm.Cluster
	// Confirmed reports whether a leader has confirmed this node's state since
	// the node started. Before, what the state does not have may exist.
	Confirmed() bool
}

// followPause keeps full passes apart when the watch ends again and again.
const followPause = 20 * time.Millisecond

// Follow calls use with the state now, and again after each change that
// concerns routing, until ctx ends. Changes that come while use runs are taken
// together.
func Follow(ctx context.Context, c Cluster, use func(*fsm.State)) {
	for ctx.Err() == nil {
		s := c.State()
		use(s)
		seen := s.Index()
		for changes, err := range c.Watch(ctx, seen) {
			if err != nil || changes.Reset {
				break
			}
			if changes.Index <= seen || !concerns(changes) {
				continue
			}
			s = c.State()
			use(s)
			seen = s.Index()
		}
		async.Sleep(ctx, followPause)
	}
}

// concerns reports whether a change set has changed what is routed: a service
// or its endpoints (whose index then moves), the keys of the session cookies,
// the zones and weights of nodes, maintenance, the versions that a rollout compares, passwords, or shard maps.
func concerns(set fsm.ChangeSet) bool {
	for _, c := range set.Changes {
		switch c.Table {
		case fsm.TableServiceIndexes, fsm.TableNodes, fsm.TableSessionKeys, fsm.TableRollouts, fsm.TableMaintenances, fsm.TableSecrets,
			fsm.TableKeyspaces, fsm.TableShards:
			return true
		}
	}
	return false
}
