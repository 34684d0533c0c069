package fsm

import (
	"cmp"
	"fmt"
	"slices"
)

// InternalListener makes a service private: each node opens its port only on loopback and to that node's containers, and no
// public listener routes to it.
type InternalListener struct {
	// Port is the same on every node. If omitted, the service keeps its port, or the cluster allocates one from 17000
	// to 17999.
	Port int `json:"port,omitempty"`
	// Protocol is "http" (the default) or "tcp".
	Protocol string `json:"protocol,omitempty"`
}

// The cluster allocates internal ports from this range. It lies below the default ports of instances and below the
// kernel's ephemeral ports, so that neither takes an internal port while a node restarts.
const (
	FirstInternalPort = 17000
	LastInternalPort  = FirstInternalPort + allocatedInternalPorts - 1

	allocatedInternalPorts = 1000
)

func (l *InternalListener) protocol() string { return cmp.Or(l.Protocol, ProtocolHTTP) }

// String returns the port and protocol, as in "5432/tcp".
func (l *InternalListener) String() string { return fmt.Sprintf("%d/%s", l.Port, l.protocol()) }

// IsInternal reports whether the service is private. It is false for nil, a group without a service.
func (s *Service) IsInternal() bool { return s != nil && s.Internal != nil }

// NodePorts lists the ports that every node opens for the service alone: its internal port, or its [Service.OwnPorts].
func (s *Service) NodePorts() []int {
	if s.IsInternal() && s.Internal.Port != 0 {
		return []int{s.Internal.Port}
	}
	return s.OwnPorts()
}

func (s *Service) validateInternal(f *fieldErrors) {
	if s.Internal == nil {
		return
	}

	f.port("service.internal.port", s.Internal.Port)
	f.check(s.Internal.protocol() == ProtocolHTTP || s.Internal.protocol() == ProtocolTCP, "service.internal.protocol", "must be http or tcp")

	const excluded = "is for public services; remove it, or make the service public (--internal=false)"
	f.check(len(s.Listeners) == 0, "service.listeners", excluded)
	f.check(len(s.Hosts) == 0, "service.hosts", excluded)
	f.check(s.PathPrefix == "", "service.pathPrefix", excluded)
	f.check(s.HTTPS == nil, "service.https", excluded)
	f.check(len(s.AllowFrom) == 0, "service.allowFrom", excluded)
	f.check(s.BasicAuthSecret == "", "service.basicAuthSecret", excluded)
}

// checkInternalPort refuses two services that need the same port, if one of them is internal. A public listener on
// 0.0.0.0 covers loopback too.
func checkInternalPort(g, other *Group) error {
	if !g.Service.IsInternal() && !other.Service.IsInternal() {
		return nil
	}

	for _, port := range g.Service.NodePorts() {
		if !slices.Contains(other.Service.NodePorts(), port) {
			continue
		}
		err := Errorf(Conflict, "group", g.Name, "cannot listen on port %d: the service of group %q has it", port, other.Name)
		switch {
		case other.Deleting:
			return err.WithHint("that group is being deleted; wait until its instances have ended")
		case g.Service.IsInternal():
			return err.WithHint("choose another port, or omit it to get a free one")
		}
		return err.WithHint("choose another port")
	}
	return nil
}

// checkStaysPrivate refuses a write that would publish an internal service by omission, as that of an old file or of a
// client that does not know the field. old is nil for a new group.
func checkStaysPrivate(g, old *Group) error {
	if old == nil || !old.Service.IsInternal() || g.Service == nil || g.Service.IsInternal() || len(g.Service.Listeners) > 0 {
		return nil
	}
	return Errorf(Conflict, "group", g.Name, "has an internal service, which this change would make public").
		WithHint("keep service.internal; to publish the service, use --internal=false or set service.listeners ([{}] is the shared listener)")
}

// assignInternalPort gives an internal service that names no port the one that it has, or a free one. old is nil for a
// new group.
func (tx *Tx) assignInternalPort(g, old *Group) error {
	if !g.Service.IsInternal() || g.Service.Internal.Port != 0 {
		return nil
	}

	service, listener := *g.Service, *g.Service.Internal // the command's own values stay as they are
	service.Internal = &listener
	g.Service = &service

	if old != nil && old.Service.IsInternal() {
		listener.Port = old.Service.Internal.Port
		return nil
	}

	release := g.Release()
	if t, exists := tx.Templates.Get(g.Template); exists && g.Version == 0 {
		release.Version = t.Version
	}
	listener.Port = tx.allocateInternalPort(tx.nodePortOf(release))
	if listener.Port == 0 {
		return Errorf(Exhausted, "group", g.Name, "cannot get an internal port: %d to %d are all in use", FirstInternalPort, LastInternalPort).
			WithHint("choose a port outside that range: --internal=PORT")
	}
	return nil
}

// allocateInternalPort returns a free port other than except, or 0. It continues after the last one that it returned,
// so the port of a deleted service is reused last: a node that is behind still forwards it to the old instances.
func (tx *Tx) allocateInternalPort(except int) int {
	taken := tx.portsInUse()
	taken[except] = true

	cluster, hasIdentity := tx.Clusters.Get(clusterKey)
	port := 0
	if hasIdentity {
		port = cluster.LastInternalPort
	}

	for range allocatedInternalPorts {
		port++
		if port < FirstInternalPort || port > LastInternalPort {
			port = FirstInternalPort
		}
		if taken[port] {
			continue
		}

		if hasIdentity {
			tx.edit(&tx.State.Clusters, cluster, func(c *ClusterInfo) { c.LastInternalPort = port })
		}
		return port
	}
	return 0
}

// portsInUse returns the service ports and fixed ports of all groups, and those that the command will still write.
func (tx *Tx) portsInUse() map[int]bool {
	ports := slices.Clone(tx.declaredPorts)
	for _, g := range tx.Groups.All() {
		ports = append(ports, g.Service.NodePorts()...)
		ports = append(ports, tx.FixedPorts(g)...)
	}

	taken := map[int]bool{}
	for _, port := range ports {
		taken[port] = true
	}
	return taken
}

// declaredPorts lists the ports that the descriptions name, which must not be allocated to a group that sorts first.
func (c ApplyDescriptions) declaredPorts() (ports []int) {
	for _, p := range c.Templates {
		ports = append(ports, p.Template.NodePort())
	}
	for _, p := range c.Groups {
		ports = append(ports, p.Group.Service.NodePorts()...)
	}
	return ports
}

// checkPrivateDriver refuses machines behind an internal or restricted service: no node can tell who reaches their addresses.
func checkPrivateDriver(g *Group, t *Template) error {
	if !g.IsPrivate() || t.Driver != DriverWebhook {
		return nil
	}
	if g.Project != "" {
		return Errorf(Invalid, "group", g.Name, "cannot be in a project with %s v%d: the machines of the webhook driver have addresses of their own", t.Name, t.Version)
	}
	if !g.Service.IsInternal() {
		return Errorf(Invalid, "group", g.Name, "cannot have access rules with %s v%d: clients could bypass them at the machines' own addresses", t.Name, t.Version).
			WithHint("use the driver process or docker, or restrict the machines with security groups")
	}
	return Errorf(Invalid, "group", g.Name, "cannot have an internal service with %s v%d: the machines of the webhook driver have addresses of their own", t.Name, t.Version).
		WithHint("use the driver process or docker, or restrict the machines with security groups")
}

// keepServicesPrivate runs after a restore. A service that is internal in the live state, old, and public in the
// snapshot keeps its live settings, so that an old snapshot publishes nothing.
func (tx *Tx) keepServicesPrivate(old *State) {
	for name, live := range old.Groups.All() {
		g, restored := tx.Groups.Get(name)
		if !restored || !live.Service.IsInternal() || g.Service == nil || g.Service.IsInternal() {
			continue
		}

		g = tx.edit(&tx.State.Groups, g, func(g *Group) { g.Service = nil }) // frees its public ports
		service, listener := *live.Service, *live.Service.Internal
		service.Internal = &listener
		if tx.portsInUse()[listener.Port] {
			listener.Port = tx.allocateInternalPort(0)
		}
		if listener.Port != 0 {
			tx.edit(&tx.State.Groups, g, func(g *Group) { g.Service = &service })
		}

		tx.record(name, Activity{Type: ActivityKeptInternal, Cause: "the service is public in the restored snapshot, and was not published"})
	}
}
