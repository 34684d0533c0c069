package sharding

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// maintenanceTime is how long a drained node keeps its spare replicas while it is down.
const maintenanceTime = 10 * time.Minute

// withSpares fills up a shard's new target with the drained nodes of its previous one. A replica that no other
// node can take is better kept than dropped, and copied again after the drain. Spares come last, so they do not lead.
func withSpares(s *fsm.State, k *fsm.Keyspace, target, previous []string, now time.Time) []string {
	if len(target) == 0 || !s.KeepsReplicasOnDrain(k) {
		return target
	}
	for _, name := range previous {
		n, ok := s.Nodes.Get(name)
		if !ok || !n.Drained() || len(target) >= k.Replicas || slices.Contains(target, name) {
			continue
		}
		if n.State != fsm.NodeStateDown || now.Before(n.Since.Add(maintenanceTime)) {
			target = append(target, name)
		}
	}
	return target
}
