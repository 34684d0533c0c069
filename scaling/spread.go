package scaling

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// spread moves one instance of a quiet group to a node that has been back for a while, if
// the instance's zone, or its node within the zone, has two more. It launches the new instance,
// whose row makes the other one leave. Only instances from before the node's return
// move, so the moving ends. Machines do not run on their node, and stay.
func (v *view) spread() {
	if !v.isQuiet() || v.stopsFirst() || v.own.template.Driver == fsm.DriverWebhook || v.active() >= v.group.MaxSize+v.surge() {
		return
	}
	name, zones := v.group.Name, v.fleet.zoneCounts(v.group)
	back := slices.DeleteFunc(v.fleet.candidates(v.group, v.own.template), func(p *place) bool {
		return v.fleet.now.Sub(p.node.Since) < spreadAfter
	})
	v.fleet.shun(v.own.launched)
	to := pick(back, name, v.own.template, zones)
	if to == nil {
		return
	}
	crowded := those(v.own.usable, func(i *fsm.Instance) bool {
		from := v.fleet.named[i.Node]
		more := zones[from.node.Zone] - zones[to.node.Zone]
		if from.node.Zone == to.node.Zone {
			more = from.counts[name] - to.counts[name]
		}
		return more >= 2 && i.LaunchedAt.Before(to.node.Since) && !v.isProtected(i)
	})
	if len(crowded) == 0 {
		return
	}
	i := slices.MinFunc(crowded, v.victimOrder(&v.own))
	to.reserve(v.own.template)
	v.launch(&v.own, Placement{Nodes: []string{to.node.Name}},
		fsm.LaunchInstances{Moves: i.ID, Replaces: true, Cause: "rebalancing: moves an instance from " + i.Node + " to " + to.node.Name})
}

// isQuiet reports whether a group has all its instances, stable, and nothing has failed lately.
func (v *view) isQuiet() bool {
	unsettled := func(i *fsm.Instance) bool {
		if i.State.Terminal() {
			return hasFailed(i) && v.fleet.now.Sub(i.Since) < failurePenalty
		}
		return !serves(i) || v.isRetained(i) || i.StableAt.After(v.fleet.now)
	}
	return v.hasRollouts() && v.own.template != nil && v.rollout == nil && v.control == nil && len(v.out.Commands) == 0 &&
		len(v.own.usable) == v.group.Desired && v.active() == v.group.Desired && !slices.ContainsFunc(v.all, unsettled)
}
