package diagnosis

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// dependenciesOf returns the groups that a group links or starts after. Those that it only waits for to complete, such as
// a migration, are not needed afterwards.
func (d *diagnosis) dependenciesOf(g *group) (list []*group) {
	add := func(name string) {
		if other := d.groupNamed[name]; other != nil && other != g {
			list = append(list, other)
		}
	}

	if t, err := d.State.TemplateAt(g.Template, g.Version); err == nil {
		for _, link := range t.Links {
			add(link.Group)
		}
	}
	for _, after := range g.StartAfter {
		if after.Until != fsm.UntilCompleted {
			add(after.Group)
		}
	}
	return list
}

// awaitsItsTurn reports whether a group that has had no instance waits for its runFirst or for the groups that it starts
// after, while none of their rollouts needs a person.
func (d *diagnosis) awaitsItsTurn(g *group) bool {
	isWaiting := d.State.AwaitedGroup(g.Group) != "" || d.State.AwaitedRun(g.Name) != nil
	if !isWaiting || len(g.instances) > 0 {
		return false
	}

	awaited := []*group{g}
	for k := 0; k < len(awaited); k++ {
		r := d.State.ActiveRollout(awaited[k].Name)
		if r != nil && r.NeedsPerson() {
			return false
		}

		for _, after := range awaited[k].StartAfter {
			other := d.groupNamed[after.Group]
			if other != nil && !slices.Contains(awaited, other) {
				awaited = append(awaited, other)
			}
		}
	}
	return true
}

// failingDependency returns the finding of a group's dependency that explains a finding of the group, or zero.
func (d *diagnosis) failingDependency(effect identity) identity {
	for _, other := range d.dependenciesOf(d.groupNamed[effect.name]) {
		for _, fault := range d.faultsForClients(other, slices.Contains(requestFaults, effect.code)) {
			if d.mayExplain(fault, effect) {
				return fault
			}
		}
	}
	return identity{}
}

// faultsForClients lists the findings that a group's clients feel, the most direct first; some may be zero. A group that
// only lacks some instances still serves. Faults of single requests explain only the clients' requests, not their crashes.
func (d *diagnosis) faultsForClients(g *group, withRequests bool) (faults []identity) {
	if g.healthy == g.unreachable {
		faults = append(faults, d.firstFound(g.Name, outages...), d.firstFound(g.Name, "group_degraded"))
	}
	faults = append(faults, d.firstFound(g.Name, loops...), d.firstFound(g.Name, "group_in_maintenance", groupNotServing))

	if withRequests {
		faults = append(faults, d.firstFound(g.Name, requestFaults...), d.faultOfAllNodes(g, trafficFaults...))
	}
	return faults
}

// faultOfAllNodes returns a fault of a group's nodes if all its healthy instances are on nodes that have one, or zero.
func (d *diagnosis) faultOfAllNodes(g *group, codes ...string) (fault identity) {
	for _, i := range g.instances {
		if !i.Serves() {
			continue
		}

		fault = d.firstFound(i.Node, codes...)
		if fault == (identity{}) {
			break
		}
	}
	return fault
}

// recoveredDependency returns a group's dependency whose instances all became healthy during a run of errors that has
// ended since, or nil. The dependency's own findings end before those of its clients.
func (d *diagnosis) recoveredDependency(g *group, run failingRun) *group {
	for _, other := range d.dependenciesOf(g) {
		back := other.servingSince()
		if back.After(time.Unix(run.FailingSince, 0).Add(-Step)) && run.until.Sub(back) <= reconnectTime {
			return other
		}
	}
	return nil
}
