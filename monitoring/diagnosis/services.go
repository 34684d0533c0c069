package diagnosis

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/routing/nodeaddr"
	"github.com/pacelinehq/paceline/scaling/deploy/permit"
)

const privateNodeHint = "restart the nodes with " + permit.PrivateFlags + "; then restart the groups"

func groupInMaintenance(d *diagnosis) {
	for name, m := range d.State.Maintenances.All() {
		d.report(name, m.Since, "to end it: paceline group maintenance "+name+" --off", "group %s is in maintenance: its requests get 503", name)
	}
}

// publicAddress reports a node that starts no instance, also before any group needs one, or that has one on a public
// address. A private network does not close the fixed port of such a container.
func publicAddress(d *diagnosis) {
	for name, n := range d.State.Nodes.All() {
		isRefused := func(driver string) bool { return permit.IsPublic(n, &fsm.Template{Driver: driver}) }
		if n.State != fsm.NodeStateDown && slices.ContainsFunc(n.Drivers, isRefused) {
			d.report(name, time.Time{}, privateNodeHint, "node %s starts no instances: they would listen on a public address", name)
		}
	}

	for _, i := range d.State.Instances.All() {
		address, err := netip.ParseAddrPort(i.Address)
		isPublic := err == nil && !nodeaddr.IsPrivate(address.Addr())
		if isPublic && i.State.Active() && !d.State.IsMachine(i) {
			d.report(i.Node, time.Time{}, "give the node a private address (paceline network setup --help); then run: paceline group restart "+i.Group,
				"node %s has instances on a public address, such as %s at %s", i.Node, i.ID, address)
		}
	}
}

// noPrivateNode reports a group that selects only nodes that would expose its instances. More
// capacity would not help, so it takes the place of no_capacity.
func noPrivateNode(d *diagnosis) {
	for _, g := range d.groups {
		if g.Deleting || (g.MaxSize == 0 && !g.EveryNode) {
			continue
		}

		exposing := d.onlyPublicNodes(g.Group)
		if len(exposing) == 0 {
			continue
		}

		detail := "instances listen on a public address on " + listNames(exposing)
		if g.active > 0 {
			detail += ", and the group still has " + format.Count(g.active, "instance")
		}

		g.lacksRoom = true
		d.report(g.Name, time.Time{}, privateNodeHint, "no node may run group %s: %s", g.Name, detail)
	}
}

// privacyOf says why a service needs nodes with private instance addresses.
func privacyOf(s *fsm.Service) string {
	if s.IsInternal() {
		return "internal"
	}
	return "restricted"
}

// onlyPublicNodes lists the ready nodes that a group selects if all of them would expose it, and otherwise none.
func (d *diagnosis) onlyPublicNodes(g *fsm.Group) (exposing []string) {
	t, err := d.State.TemplateAt(g.Template, g.Version)
	for name, n := range d.State.Nodes.All() {
		switch {
		case n.State != fsm.NodeStateReady || !g.Selects(n):
		case g.IsExposedOn(n) || (err == nil && permit.IsPublic(n, t)):
			exposing = append(exposing, name)
		default:
			return nil
		}
	}
	return exposing
}

// linkMissing reports a group that cannot launch, because a service that it links is gone or no longer internal.
func linkMissing(d *diagnosis) {
	for _, g := range d.groups {
		t, err := d.State.TemplateAt(g.Template, g.Version)
		if err != nil || g.Deleting {
			continue
		}

		for _, link := range t.Links {
			target, exists := d.State.Groups.Get(link.Group)
			if !exists || !target.Service.IsInternal() {
				d.report(g.Name, time.Time{}, "deploy "+link.Group+" with --internal, or remove the link: paceline deploy "+g.Name+" --unlink "+link.Group,
					"group %s cannot launch instances: it links %s, which is no internal service", g.Name, link.Group)
			}
		}
	}
}

// callerUnlinked reports a group that has connected to internal services that do not admit it. The group's own log may
// show only a reset connection.
func callerUnlinked(d *diagnosis) {
	for _, g := range d.groups {
		services := d.unlinkedServices(g.Name)
		if len(services) > 0 {
			hint := "point the program at its own service, or add the link: paceline deploy " + g.Name + " --link " + strings.Join(services, " --link ")
			d.report(g.Name, time.Time{}, hint, "group %s connected to the internal service %s without a link, and is refused",
				g.Name, strings.Join(services, " and "))
		}
	}
}

// unlinkedServices returns the services at which a node has noticed a group that they still do not admit, sorted.
func (d *diagnosis) unlinkedServices(group string) (services []string) {
	for _, n := range d.nodes {
		if r, isRecent := d.recentReport(n.name); isRecent {
			services = append(services, r.Unlinked[group]...)
		}
	}

	slices.Sort(services)
	return slices.DeleteFunc(slices.Compact(services), func(service string) bool { return d.State.ServiceAdmits(service, group) })
}
