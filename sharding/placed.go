package sharding

import (
	"context"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// HasPlaced reports whether a state's plans give a node every replica that the coordinator would give it now. It proposes
// nothing, so any node can ask. The result is false while a plan depends on the memory of a node that has not reported.
func (c *Coordinator) HasPlaced(ctx context.Context, s *fsm.State, node string) bool {
	var capacity *Capacity // nil until a plan needs it
	askCapacity := func() *Capacity {
		if capacity == nil {
			capacity = NewCapacity(s, c.memory.NodeMemory(ctx, s))
		}
		return capacity
	}

	for _, k := range s.Keyspaces.All() {
		if k.HasOwners() {
			continue
		}

		plans, _ := c.planReplicas(s, k, askCapacity)
		for _, plan := range plans {
			row, _ := s.ReplicasAt(k.Name, plan.Shard)
			if slices.Contains(plan.Target, node) && !slices.Contains(row.Target, node) {
				return false
			}
		}
	}
	return capacity == nil || !capacity.lacksReport
}
