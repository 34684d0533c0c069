package hostnames

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// The name of a group with allPorts also has the ports that its instances list, declared or not. The list only adds:
// a declared port keeps its route. See ADR 114.

// listedDialTimeout bounds an attempt at one instance, which may include a handshake with its node.
const listedDialTimeout = 5 * time.Second

var errOutsider = errors.New("a container from outside the project can use this relay")

// listingInstances returns the instances behind a relay whose listed ports are open on this node.
func (d *Directory) listingInstances(s *fsm.State, relay string) (list []*fsm.Instance) {
	if project, set, isSet := parseSet(relay); isSet { // no link leads to a set
		return slices.DeleteFunc(s.SetInstances(project, set), func(i *fsm.Instance) bool {
			g, _ := s.Groups.Get(i.Group) // it is a member
			return !g.AllPorts
		})
	}

	g, exists := s.Groups.Get(relay)
	if !exists || !g.AllPorts || s.OutsideLinks(g)[d.node] != "" {
		return nil
	}
	for _, i := range s.InstancesOf(g.Name) {
		if takesConnections(g, i) {
			list = append(list, i)
		}
	}
	return list
}

// withListedPorts adds the listed ports of a relay's instances to its sorted open ports. They need no probe.
func (d *Directory) withListedPorts(s *fsm.State, relay string, ports []int) []int {
	for _, i := range d.listingInstances(s, relay) {
		ports = append(ports, i.ListeningPorts()...)
	}

	slices.Sort(ports)
	return slices.Compact(ports)
}

// undeclaredEndpoints returns where a connection to an undeclared port is tried, in order. Each has the address of its
// instance's main port, which a guard can probe.
func (d *Directory) undeclaredEndpoints(s *fsm.State, relay string, port int) []endpoint {
	_, _, isSet := parseSet(relay)

	var healthy, others []endpoint
	for _, i := range d.listingInstances(s, relay) {
		isUndeclared := slices.Contains(i.ListeningPorts(), port) && i.AddressOf(port) == ""
		switch {
		case !isUndeclared, s.IsReachedThroughNode(i), isSet && d.failsLocally(i.ID):
		case i.Serves():
			healthy = append(healthy, endpoint{instance: i, address: i.Address})
		default:
			others = append(others, endpoint{instance: i, address: i.Address})
		}
	}

	if len(healthy) > 0 {
		return order(s, relay, healthy)
	}
	return order(s, relay, others)
}

// dialUndeclared connects to an instance that lists a port without having declared it.
func (d *Directory) dialUndeclared(ctx context.Context, relay string, port int) (_ *net.TCPConn, label string, err error) {
	s := d.cluster.State()
	endpoints := d.undeclaredEndpoints(s, relay, port)
	if len(endpoints) == 0 {
		return nil, "", errNoRoute
	}
	if err := d.checkNoOutsider(ctx, s, relay); err != nil {
		return nil, "", err
	}

	isUnreachable := map[string]bool{} // by node
	for _, e := range endpoints {
		if isUnreachable[e.instance.Node] {
			continue
		}

		var conn *net.TCPConn
		attempt, cancel := context.WithTimeout(ctx, listedDialTimeout)
		conn, err = d.dialListed(attempt, e.instance, port)
		cancel()
		if err == nil {
			return conn, e.label(), nil
		}
		isUnreachable[e.instance.Node] = fsm.KindOf(err) == fsm.Unavailable
	}
	return nil, "", err
}

// checkNoOutsider returns an error unless the relay of a group is only in networks of its project.
// It asks the engine, because a container can still run when the state has ended it, or is too old to know it.
// A group that cannot be linked now is checked too: a container that linked it before may be left.
func (d *Directory) checkNoOutsider(ctx context.Context, s *fsm.State, relay string) error {
	g, isGroup := s.Groups.Get(relay)
	if !isGroup { // no link leads to a set
		return nil
	}

	networks, err := d.relayNetworks(ctx, relay)
	if err != nil {
		return err
	}
	for _, network := range networks {
		if projectOfNetwork(s, network) != g.Project {
			return errOutsider
		}
	}
	return nil
}

// projectOfNetwork returns the project of the containers in a network of [networkOf], or "" if none is known.
func projectOfNetwork(s *fsm.State, network string) string {
	kind, name, _ := strings.Cut(network, ".")
	if kind == "project" {
		return name
	}

	if g, exists := s.Groups.Get(name); exists && kind == "group" {
		return g.Project
	}
	return ""
}
