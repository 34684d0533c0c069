package diagnosis

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const declarePorts = "declare the ports that other services use: with expose in a Compose file, or else in the template's container.ports"

// portsUnlisted reports a group with allPorts whose node cannot find or reach the ports of a container.
func portsUnlisted(d *diagnosis) {
	for _, g := range d.groups {
		for _, i := range g.instances {
			if g.AllPorts && i.State == fsm.Running && i.Listening != nil && i.Listening.Problem != "" {
				d.report(g.Name, time.Time{}, declarePorts, "undeclared ports of group %s on node %s may be closed: %s", g.Name, i.Node, i.Listening.Problem)
			}
		}
	}
}

// portsWithheld reports undeclared ports that a node keeps from a group's project, because an outsider would get them too.
func portsWithheld(d *diagnosis) {
	for _, g := range d.groups {
		port := firstUndeclaredPort(g)
		if port == 0 {
			continue
		}

		outsiders := d.State.OutsideLinks(g.Group)
		for _, node := range slices.Sorted(maps.Keys(outsiders)) {
			if d.hasClientOn(node, g) {
				hint := fmt.Sprintf("%s; group %s reaches declared ports too", declarePorts, outsiders[node])
				d.report(g.Name, time.Time{}, hint, "undeclared ports of group %s are closed on node %s: group %s links it there from outside project %s, "+
					"and must not reach ports such as %d", g.Name, node, outsiders[node], g.Project, port)
			}
		}
	}
}

// firstUndeclaredPort returns a port that a running instance of a group with allPorts lists but does not publish, or 0.
func firstUndeclaredPort(g *group) int {
	for _, i := range g.instances {
		for _, port := range i.ListeningPorts() {
			if g.AllPorts && i.State == fsm.Running && i.AddressOf(port) == "" {
				return port
			}
		}
	}
	return 0
}

// hasClientOn reports whether a node runs an instance of another group of a group's project.
func (d *diagnosis) hasClientOn(node string, g *group) bool {
	isThere := func(i *fsm.Instance) bool { return i.Node == node && !i.State.Terminal() }
	return slices.ContainsFunc(d.groups, func(other *group) bool {
		return other != g && other.Project == g.Project && slices.ContainsFunc(other.instances, isThere)
	})
}
