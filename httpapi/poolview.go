package httpapi

import (
	"maps"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// seesProviderErrors reports whether the caller may read what a provider has printed, which may quote credentials.
func (c *call) seesProviderErrors() bool {
	return Access(c.caller.Role).allows(Admin) && c.reveals("", "")
}

// poolView returns a pool with its machines, as the caller may see them. It shares no map that it changes with the state.
func (c *call) poolView(s *fsm.State, row *fsm.NodePool) *client.Pool {
	machines := s.MachinesOf(row.Name)
	p := &client.Pool{NodePool: *row, Counts: countMachines(machines), Machines: make([]fsm.PoolMachine, len(machines))}
	for k, m := range machines {
		p.Machines[k] = *m
	}

	if !c.seesProviderErrors() {
		hideProviderErrors(p)
	}
	return p
}

func hideProviderErrors(p *client.Pool) {
	hide := func(text *string) {
		if *text != "" {
			*text = client.HiddenProviderError
		}
	}

	hide(&p.Status.ProviderError)
	for k := range p.Machines {
		hide(&p.Machines[k].Error)
	}

	p.Status.Backoffs = maps.Clone(p.Status.Backoffs)
	for zone, b := range p.Status.Backoffs {
		hide(&b.Error)
		p.Status.Backoffs[zone] = b
	}
}

func countMachines(machines []*fsm.PoolMachine) (counts client.PoolCounts) {
	for _, m := range machines {
		switch {
		case m.IsOnItsWay():
			counts.Joining++
		case m.State == fsm.PoolMachineJoined:
			counts.Nodes++
		case m.State != fsm.PoolMachineDeleted:
			counts.Leaving++
		}
	}
	return counts
}

// addPools lists the pools, those with problems first.
func (v *overview) addPools() {
	var pools []client.PoolSummary
	for name, p := range v.state.NodePools.All() {
		pools = append(pools, client.PoolSummary{
			Name: name, Min: p.Min, Max: p.Max, Counts: countMachines(v.state.MachinesOf(name)),
			Suspended: p.Suspended, Deleting: p.Deleting, Waiting: p.Status.Waiting,
		})
	}
	v.out.Pools = troubledFirst(v, client.ProblemPool, pools, func(p client.PoolSummary) string { return p.Name })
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
