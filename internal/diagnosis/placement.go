package diagnosis

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const labelHint = "compare the group's zones and node labels with: paceline node list -o wide"

// capacityHint is the remedy for a group whose instances find no node.
func capacityHint(g *fsm.Group) string {
	switch {
	case g.Service.IsInternal():
		return "an internal service needs capacity on nodes that allow it; see INTERNAL in: paceline node list -o wide"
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
// although their service is internal.
func instancesMisplaced(d *diagnosis) {
	for _, g := range d.groups {
		isMisplaced := func(i *fsm.Instance) bool { return i.State.Active() && d.State.IsMisplaced(g.Group, i) }
		if g.Deleting || g.EveryNode || g.lacksRoom || !slices.ContainsFunc(g.instances, isMisplaced) {
			continue
		}

		e := d.explain(g)
		if g.explanation == nil {
			d.markUnknown(g.Name)
		}
		if e.Unplaced > 0 && d.isExposed(g.Group, g.instances) {
			d.report(g.Name, time.Time{}, privateNodeHint, "group %s is internal, but still runs on a public address: %s", g.Name, e.Sentence)
		} else if e.Unplaced > 0 {
			d.report(g.Name, time.Time{}, labelHint, "group %s still runs on nodes that lack its node labels: %s", g.Name, e.Sentence)
		}
	}
}

// isExposed reports whether an active instance of an internal service listens on a public address.
func (d *diagnosis) isExposed(g *fsm.Group, instances []*fsm.Instance) bool {
	return slices.ContainsFunc(instances, func(i *fsm.Instance) bool {
		n, exists := d.State.Nodes.Get(i.Node)
		return exists && i.State.Active() && g.IsExposedOn(n)
	})
}
