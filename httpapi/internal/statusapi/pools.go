package statusapi

import (
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/poolapi"
)

// addPools lists the pools, those with problems first.
func (v *overview) addPools() {
	var pools []client.PoolSummary
	for name, p := range v.state.NodePools.All() {
		pools = append(pools, client.PoolSummary{
			Name: name, Min: p.Min, Max: p.Max, Counts: poolapi.CountMachines(v.state.MachinesOf(name)),
			Suspended: p.Suspended, Deleting: p.Deleting, Waiting: p.Status.Waiting,
		})
	}
	v.out.Pools = v.troubledFirst(client.ProblemPool, pools, func(p client.PoolSummary) string { return p.Name })
}

// addMachines names the pools of nodes, and adds the machines that are no nodes yet, or no longer.
func (v *overview) addMachines() {
	for id, m := range v.state.PoolMachines.All() {
		if m.State == fsm.PoolMachineDeleted {
			continue
		}

		n, isNode := v.nodes[id]
		if !isNode {
			n = &client.NodeSummary{Name: id, State: client.NodeJoining, Since: m.RequestedAt, Zone: m.Zone}
			v.nodes[id] = n
		}
		n.Pool = m.Pool

		switch {
		case m.State == fsm.PoolMachineDeleting:
			n.State, n.Since, n.Drained = client.NodeLeaving, m.Since, false
		case !isNode && !m.IsOnItsWay(): // it was removed because it was down
			n.State, n.Since = string(fsm.NodeStateDown), m.Since
		}
	}
}
