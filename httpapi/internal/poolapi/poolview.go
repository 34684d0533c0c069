package poolapi

import (
	"maps"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// seesProviderErrors reports whether the caller may read what a provider has printed, which may quote credentials.
func seesProviderErrors(c *api.Call) bool {
	return c.HasRole(api.Admin) && c.Reveals("", "")
}

// poolView returns a pool with its machines, as the caller may see them. It shares no map that it changes with the state.
func poolView(c *api.Call, s *fsm.State, row *fsm.NodePool) *client.Pool {
	machines := s.MachinesOf(row.Name)
	p := &client.Pool{NodePool: *row, Counts: CountMachines(machines), Machines: make([]fsm.PoolMachine, len(machines))}
	for k, m := range machines {
		p.Machines[k] = *m
	}

	if !seesProviderErrors(c) {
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

// CountMachines counts the machines of a pool by their phase.
func CountMachines(machines []*fsm.PoolMachine) (counts client.PoolCounts) {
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
