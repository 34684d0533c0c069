package scaling

import (
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// spread moves one instance of a quiet group to a node that has been ready for a while. It launches the new
// instance, whose row makes the other one leave. Each move makes the group more even, so the moving ends.
func (v *view) spread() {
	if !v.isQuiet() || v.stopsFirst() || v.active() >= v.group.MaxSize+v.surge() {
		return
	}

	v.fleet.shun(v.own.launched)
	to, crowded := v.imbalance(func(p *place) bool {
		return v.fleet.now.Sub(p.node.Since) >= spreadAfter && !p.shunned && !v.hasFailedMove(p)
	})
	crowded = those(crowded, func(i *fsm.Instance) bool { return v.fleet.now.Sub(i.LaunchedAt) >= moveAfter })
	if len(crowded) == 0 {
		return
	}

	i := slices.MinFunc(crowded, v.victimOrder(&v.own))
	to.reserve(v.own.template)
	v.launch(&v.own, Placement{Nodes: []string{to.node.Name}},
		fsm.LaunchInstances{Moves: i.ID, Replaces: true, Cause: "rebalancing: moves an instance from " + i.Node + " to " + to.node.Name})
}

// imbalance returns the best of the accepted nodes for which there are crowded instances: those whose zone, or whose
// node within the same zone, has two more. It returns nil if there is none. Machines do not run on their node, and stay.
func (v *view) imbalance(accepts func(*place) bool) (to *place, crowded []*fsm.Instance) {
	if v.own.template == nil || v.own.template.Driver == fsm.DriverWebhook {
		return nil, nil
	}

	name, zones := v.group.Name, v.fleet.zoneCounts(v.group)
	most := 0                   // the count of the fullest zone
	fullest := map[string]int{} // the count of each zone's fullest node
	for _, i := range v.own.usable {
		from := v.fleet.named[i.Node]
		most = max(most, zones[from.node.Zone])
		fullest[from.node.Zone] = max(fullest[from.node.Zone], from.counts[name])
	}

	targets := slices.DeleteFunc(v.fleet.candidates(v.group, v.own.template), func(p *place) bool {
		evensOut := most-zones[p.node.Zone] >= 2 || fullest[p.node.Zone]-p.counts[name] >= 2
		return !evensOut || !accepts(p)
	})
	to = pick(targets, name, v.own.template, zones)
	if to == nil {
		return nil, nil
	}

	crowded = those(v.own.usable, func(i *fsm.Instance) bool {
		from := v.fleet.named[i.Node]
		more := zones[from.node.Zone] - zones[to.node.Zone]
		if from.node.Zone == to.node.Zone {
			more = from.counts[name] - to.counts[name]
		}
		return more >= 2 && !v.isProtected(i)
	})
	if len(crowded) == 0 {
		return nil, nil
	}
	return to, crowded
}

func (v *view) hasFailedMove(p *place) bool {
	return slices.ContainsFunc(v.ended, func(i *fsm.Instance) bool { return i.Node == p.node.Name && v.isFailedMove(i) })
}

// isFailedMove reports whether an instance that rebalancing has launched lately failed soon after, by its own fault.
// The group may not work on that node, and each further move would cost it a working instance.
func (v *view) isFailedMove(i *fsm.Instance) bool {
	failedSoon := hasFailed(i) && !i.NodeFault && i.Since.Sub(i.LaunchedAt) < moveProbation
	return i.Moves != "" && failedSoon && !v.outdated(i) && v.fleet.now.Sub(i.Since) < failedMovePause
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

// concentration says that one node has most of the group's instances although rebalancing could move one, or returns "".
func (v *view) concentration() string {
	if v.updating || v.perNode != nil || v.volumes != nil || v.group.Deleting {
		return ""
	}

	serving := those(v.own.usable, serves)
	perNode := map[string]int{}
	for _, i := range serving {
		perNode[i.Node]++
	}

	for node, n := range perNode {
		if n < 2 || 2*n <= max(len(serving), v.group.Desired) {
			continue
		}

		fact := fmt.Sprintf("%d of its %d instances run on node %s", n, len(serving), node)
		if to, _ := v.imbalance(func(p *place) bool { return !v.hasFailedMove(p) }); to != nil {
			return fact
		}
		if to, _ := v.imbalance(v.hasFailedMove); to != nil {
			return fmt.Sprintf("%s; a move to %s has failed, and is not repeated for a day", fact, to.node.Name)
		}
	}
	return ""
}
