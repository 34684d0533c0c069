package proxy

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// abandonDeposedOwners gives up the requests at the instances that have lost their durable keys in an outage. A frozen
// machine would keep them until they time out, and with them the clients' next requests. They are not repeated, because
// their writes may have taken effect. See ADR 128.
//
// This node's own instances are spared: if it runs, they get a 421 from the storage, and their requests start again.
// A turn can always run again, so it also leaves an owner that fails its health check, on any node.
func (p *Proxy) abandonDeposedOwners(t *target) {
	if !t.isDurable() || t.shards == nil {
		return
	}

	s := p.cfg.Cluster.State()
	for id, u := range t.all {
		if u.stats.inflight.Load() == 0 || (u.Node == p.cfg.Node && !u.hasTurns) {
			continue
		}

		i, exists := s.Instances.Get(id)
		isGone := exists && (i.Outage.IsOngoing() || (u.hasTurns && i.Health == fsm.Unhealthy))
		if isGone && !t.shards.hasOwner(id) {
			u.cancelWaits(true)
			u.h2c.Reset()
		}
	}
}

func (m *shardMap) hasOwner(id string) bool {
	return slices.ContainsFunc(m.Shards, func(s fsm.Shard) bool { return s.Owner == id })
}
