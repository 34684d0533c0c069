package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const labelHint = "compare the group's zones and node labels with: paceline node list -o wide"

// rebalancedWithin is how long a node may be ready before rebalancing has moved instances to it.
const rebalancedWithin = 15 * time.Minute

// capacityHint is the remedy for a group whose instances find no node.
func capacityHint(g *fsm.Group) string {
	switch {
	case g.Service.IsInternal():
		return "an internal service needs capacity on nodes that allow it; see INSTANCES in: paceline node list -o wide"
	case g.Service.IsRestricted():
		return "a service with access rules needs capacity on nodes with a private address; see INSTANCES in: paceline node list -o wide"
	case g.Project != "":
		return "a project needs capacity on nodes with a private address; see INSTANCES in: paceline node list -o wide"
	case g.EveryNode:
		return "free capacity on these nodes, lower the template's resources, or leave them out with --node-label"
	case len(g.NodeLabels) > 0:
		return "add or undrain nodes that have the group's node labels, or lower its size or its template's resources"
	}
	return "add or undrain nodes, or lower the group's size or its template's resources"
}

// noEligibleNode reports an every-node group that runs nowhere. Its size is 0, so no other rule does.
func noEligibleNode(d *diagnosis) {
	for _, g := range d.groups {
		if g.EveryNode && g.Desired == 0 && !g.Deleting {
			d.report(g.Name, time.Time{}, labelHint, "group %s runs on every node, but no ready node matches it", g.Name)
		}
	}
}

// instancesMisplaced reports instances that stay on a node without the group's node labels, or on a public address
// although their service is internal, or outside the group's zones.
func instancesMisplaced(d *diagnosis) {
	for _, g := range d.groups {
		if g.Deleting || g.EveryNode || g.lacksRoom {
			continue
		}

		if n := d.nodeOutsideZones(g); n != nil {
			d.report(g.Name, time.Time{}, cmp.Or(d.zoneHint(g), labelHint),
				"group %s still runs on node %s, outside its zones: no ready node in zone %s could replace an instance", g.Name, n.Name, listNames(g.Zones))
			continue
		}

		isMisplaced := func(i *fsm.Instance) bool { return i.State.Active() && d.State.IsMisplaced(g.Group, i) }
		if !slices.ContainsFunc(g.instances, isMisplaced) {
			continue
		}

		e := d.explain(g)
		if g.explanation == nil {
			d.markUnknown(g.Name)
		}
		if e.Unplaced > 0 && d.isExposed(g.Group, g.instances) {
			d.report(g.Name, time.Time{}, privateNodeHint, "group %s is %s, but still runs on a public address: %s", g.Name, privacyOf(g.Service), e.Sentence)
		} else if e.Unplaced > 0 {
			d.report(g.Name, time.Time{}, labelHint, "group %s still runs on nodes that lack its node labels: %s", g.Name, e.Sentence)
		}
	}
}

// nodeOutsideZones returns a node outside a group's zones on which it runs, if no node could take its place; otherwise nil.
// The planner does not move such instances. Machines have their own zones, and volumes hold a group on their node in any zone.
func (d *diagnosis) nodeOutsideZones(g *group) *fsm.Node {
	if len(g.Zones) == 0 {
		return nil
	}
	for _, n := range d.State.Nodes.All() {
		if n.State == fsm.NodeStateReady && g.Allows(n) {
			return nil
		}
	}

	for _, i := range g.instances {
		n, exists := d.State.Nodes.Get(i.Node)
		if exists && i.State.Active() && !g.InZone(n.Zone) && !d.State.IsMachine(i) && !d.State.UsesVolumes(i) {
			return n
		}
	}
	return nil
}

// zoneHint names a node that has left a group's zones since it got one of the group's instances, or returns "".
func (d *diagnosis) zoneHint(g *group) string {
	for _, i := range g.instances {
		n, exists := d.State.Nodes.Get(i.Node)
		if exists && g.InZone(i.Zone) && !g.InZone(n.Zone) && !d.State.IsMachine(i) && !d.State.UsesVolumes(i) {
			return fmt.Sprintf("node %s has moved from zone %s to %q; restart it with --zone %[2]s, add a node there, or change the group's --zone", n.Name, i.Zone, n.Zone)
		}
	}
	return ""
}

// instancesConcentrated reports groups that would lose most of their instances with one node, until they are spread again.
func instancesConcentrated(d *diagnosis) {
	for _, g := range d.groups {
		if !d.mayBeConcentrated(g) {
			continue
		}

		e := d.explain(g)
		if g.explanation == nil {
			d.markUnknown(g.Name)
		}
		if e.Concentration == "" {
			continue
		}

		hint := "unless a move has failed, they are moved one at a time after 5 minutes without failures, to a node that has been ready for 10; to spread them now: "
		if d.State.StopsFirst(g.Group) {
			hint = "a group that stops first is not rebalanced; to spread them: "
		}
		d.report(g.Name, time.Time{}, hint+"paceline group restart "+g.Name, "group %s is unevenly spread: %s", g.Name, e.Concentration)
	}
}

// mayBeConcentrated spares most groups a plan. It reports whether one node has most of a group's instances, and two
// more than a ready node that the group allows. A node that has just joined or returned counts only against a group that
// has all instances on one node: rebalancing is about to use it, and nobody has to act.
func (d *diagnosis) mayBeConcentrated(g *group) bool {
	perNode, most := map[string]int{}, 0
	for _, i := range g.instances {
		if i.Serves() {
			perNode[i.Node]++
			most = max(most, perNode[i.Node])
		}
	}
	if 2*most <= g.Desired {
		return false
	}

	for name, n := range d.State.Nodes.All() {
		isNew := d.Now.Sub(n.Since) < rebalancedWithin
		if isNew && len(perNode) > 1 {
			continue
		}
		if most-perNode[name] >= 2 && n.State == fsm.NodeStateReady && g.Allows(n) {
			return true
		}
	}
	return false
}

// isExposed reports whether an active instance of an internal service listens on a public address.
func (d *diagnosis) isExposed(g *fsm.Group, instances []*fsm.Instance) bool {
	return slices.ContainsFunc(instances, func(i *fsm.Instance) bool {
		n, exists := d.State.Nodes.Get(i.Node)
		return exists && i.State.Active() && g.IsExposedOn(n)
	})
}
