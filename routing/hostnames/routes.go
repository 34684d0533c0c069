package hostnames

import (
	"cmp"
	"math/rand/v2"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// endpoint is a port of an instance.
type endpoint struct {
	instance *fsm.Instance
	address  string
	// isOpen says that the port counts as open without a probe.
	isOpen bool
	// isWatched says that the instance's node will list the port once it opens.
	isWatched bool
}

// newEndpoint returns a declared port of an instance, with what the instance's list of listening ports says about it.
func newEndpoint(g *fsm.Group, i *fsm.Instance, address string) endpoint {
	e := endpoint{instance: i, address: address}
	if !g.AllPorts || i.Ports == nil { // only containers are listed
		return e
	}

	isComplete := i.Listening == nil || i.Listening.Problem == ""
	for _, p := range *i.Ports {
		if i.AddressOf(p.Container) == address {
			e.isOpen = slices.Contains(i.ListeningPorts(), p.Container)
			e.isWatched = isComplete
		}
	}
	return e
}

// route says where connections to one port of a group can go.
type route struct {
	// healthy instances come first. The others run, and are used only if no healthy one has the port open.
	healthy, others []endpoint
	// proxyPort is the port of the node's own proxy that serves this one, or 0. The proxy balances each request, holds
	// it while there is no instance, and wakes a group of size 0.
	proxyPort int
	// proxyWaits says that the proxy is worth asking while no instance is healthy.
	proxyWaits bool
}

// routesOf returns the routes of a group, by the port that clients name.
func routesOf(s *fsm.State, g *fsm.Group) map[int]*route {
	routes := map[int]*route{}
	at := func(port int) *route {
		if routes[port] == nil {
			routes[port] = &route{}
		}
		return routes[port]
	}

	mainPorts := declaredMainPorts(s, g, g.Release())
	for _, i := range s.InstancesOf(g.Name) {
		for port, address := range addressesOf(s, g, i) {
			if address == i.Address { // also of an ended instance: a group of size 0 has no other record of its image's port
				mainPorts = append(mainPorts, port)
			}

			// A member may open a further port for one transfer, and its peer connects sooner than a list could travel.
			e := newEndpoint(g, i, address)
			e.isOpen = e.isOpen || (g.Set != "" && address != i.Address)

			switch {
			case !takesConnections(g, i), s.IsReachedThroughNode(i):
			case i.Serves():
				e.isOpen = e.isOpen || (address == i.Address && checksMainPort(s, g, i))
				at(port).healthy = append(at(port).healthy, e)
			default:
				at(port).others = append(at(port).others, e)
			}
		}
	}

	if g.Service.IsInternal() && g.Set == "" { // the proxy would follow a member's checks
		service := g.Service.WithDefaults().Internal
		for _, port := range mainPorts {
			if r := at(port); !r.hasOtherThanMain() {
				r.proxyPort, r.proxyWaits = service.Port, service.Protocol == fsm.ProtocolHTTP || g.Desired == 0
			}
		}
	}
	return routes
}

// takesConnections reports whether a group's name may lead to one of its instances. Peers need a set member's own name
// in order to become healthy, so that name depends on no check.
func takesConnections(g *fsm.Group, i *fsm.Instance) bool {
	e, isRouted := i.Endpoint()
	if g.Set != "" {
		return isRouted && i.State != fsm.Draining
	}
	return isRouted && !e.Draining
}

func checksMainPort(s *fsm.State, g *fsm.Group, i *fsm.Instance) bool {
	t, err := s.TemplateAt(i.Template, i.Version)
	if err != nil {
		return false
	}

	if g.DockerChecks != nil && t.HealthCheck == nil { // the check may be waived, or pass on another port
		return false
	}

	check := g.Check(t)
	return check.Port == 0 && slices.Contains([]string{fsm.CheckTCP, fsm.CheckHTTP, fsm.CheckGRPC}, check.Type)
}

// hasOtherThanMain reports whether the port is not the main one of some instance, as after a version has changed that.
func (r *route) hasOtherThanMain() bool {
	return slices.ContainsFunc(slices.Concat(r.healthy, r.others), func(e endpoint) bool { return e.address != e.instance.Address })
}

// declaredMainPorts lists the ports by which a group and a release name their instances' main port.
func declaredMainPorts(s *fsm.State, g *fsm.Group, r fsm.Release) (ports []int) {
	if g.Service.IsInternal() {
		ports = append(ports, g.Service.Internal.Port)
	}

	t, err := s.TemplateAt(r.Template, r.Version)
	if err == nil && t.Networking != nil {
		ports = append(ports, cmp.Or(t.Networking.ContainerPort, t.Networking.Port))
	}
	return slices.DeleteFunc(ports, func(port int) bool { return port == 0 })
}

// addressesOf returns where the ports of an instance are, by the number that clients name.
func addressesOf(s *fsm.State, g *fsm.Group, i *fsm.Instance) map[int]string {
	if i.Address == "" {
		return nil
	}

	addresses := map[int]string{}
	for _, port := range declaredMainPorts(s, g, i.Release()) {
		addresses[port] = i.Address
	}
	if i.Ports != nil {
		for _, p := range *i.Ports {
			addresses[p.Container] = i.AddressOf(p.Container)
		}
	}
	return addresses
}

// order returns the endpoints that a connection tries: those of the pool that a rollout gives it, by chance, and then
// those on down nodes.
func order(s *fsm.State, group string, endpoints []endpoint) []endpoint {
	var onDownNodes []endpoint
	split, pools := s.TrafficSplit(group), map[fsm.Pool][]endpoint{}
	for _, k := range rand.Perm(len(endpoints)) {
		if e := endpoints[k]; s.IsOnDownNode(e.instance) {
			onDownNodes = append(onDownNodes, e)
		} else {
			pool := split.PoolOf(e.instance)
			pools[pool] = append(pools[pool], e)
		}
	}

	canServe := func(p fsm.Pool) bool { return len(pools[p]) > 0 }
	return append(pools[split.Resolve(split.PoolAt(rand.Uint64()), canServe)], onDownNodes...)
}
