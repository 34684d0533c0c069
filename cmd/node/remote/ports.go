package remote

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/internalport"
)

// portsTimeout bounds a round of calls about ports. A node that does not respond in time is left out.
// If it cannot open a port, the group's status shows that later.
const portsTimeout = 500 * time.Millisecond

// portUse describes why a node cannot open a port for a service.
type portUse struct {
	// Own is the purpose for which the node itself uses the port.
	Own string `json:"own,omitempty"`
	// Problem is why its proxy could not open the port.
	Problem string `json:"problem,omitempty"`
	// Host is the node's address. Of several nodes with one, as in `paceline
	// dev`, one can open the port, which is enough.
	Host string `json:"host"`
}

// portUses has a portUse by node and port.
type portUses map[string]map[int]portUse

// problem returns why a node cannot open a port. It returns "" if another node on the same host has opened the port.
func (p portUses) problem(node string, port int) string {
	here := p[node][port]
	for other, ports := range p {
		if there, ok := ports[port]; ok && other != node && there.Host == here.Host && there.Problem == "" {
			return ""
		}
	}
	return withOwnUse(here.Problem, here.Own)
}

// withOwnUse appends the node's own use of a port, if it has one, to the reason why the port is not open.
func withOwnUse(problem, own string) string {
	if problem == "" || own == "" {
		return problem
	}
	return problem + " (the node uses it for " + own + ")"
}

// isPublicPort reports whether a service has a public listener on a port.
func isPublicPort(s *fsm.State, port int) bool {
	for _, g := range s.Groups.All() {
		if slices.Contains(g.Service.OwnPorts(), port) {
			return true
		}
	}
	return false
}

// PortOpener reports the service ports that a proxy could not open, each with the reason.
type PortOpener interface {
	PortErrors() map[int]string
}

// Listeners describes the addresses of this node.
type Listeners interface {
	// PortUse returns the purpose for which the node itself uses a port, or "".
	PortUse(port int) string
	// IsKeysPort reports whether a port is the one for durable keys, which is opened where internal ports are.
	IsKeysPort(port int) bool
	// PortHost identifies where the node opens internal or public ports, and reports whether it opens any.
	PortHost(internal bool) (host string, opens bool)
}

// PortsCluster is what [Ports] needs of the cluster.
type PortsCluster interface {
	Cluster
	// StrongState returns a state with every committed change.
	StrongState(ctx context.Context) (*fsm.State, error)
}

// Ports asks all nodes whether they can open the ports of services.
type Ports struct {
	cluster PortsCluster
	own     Listeners // set by Serve
}

// NewPorts returns the client.
func NewPorts(c PortsCluster) *Ports { return &Ports{cluster: c} }

// Serve responds with the reasons why this node cannot open ports. The opener is nil on a node
// without a proxy, where no service has a port.
func (p *Ports) Serve(own Listeners, opener PortOpener) {
	p.own = own
	p.serveOwnPort(own)
	callPorts.Serve(p.cluster, func(_ context.Context, ports []int) (map[int]portUse, error) {
		uses := map[int]portUse{}
		if opener == nil {
			return uses, nil
		}

		closed := opener.PortErrors()
		s := p.cluster.State()
		internal := internalport.OfServices(s)
		for _, port := range ports {
			isForKeys := own.IsKeysPort(port) && !isPublicPort(s, port)
			host, opens := own.PortHost(internal[port] || isForKeys)
			if opens {
				uses[port] = portUse{Own: own.PortUse(port), Problem: closed[port], Host: host}
			}
		}
		return uses, nil
	})
}

// Admit reports whether a command should be proposed. It refuses a group that asks for a
// port which a node uses itself. It drops, without an error, the report of a closed port that
// another node on the same host has opened.
func (p *Ports) Admit(ctx context.Context, c fsm.Command) (propose bool, err error) {
	switch c := c.(type) {
	case fsm.PutGroup:
		if err := p.checkGroups(ctx, []fsm.PutGroup{c}, nil); err != nil {
			return false, err
		}
	case fsm.ApplyDescriptions:
		if err := p.checkGroups(ctx, c.Groups, c.Templates); err != nil {
			return false, err
		}
	case fsm.Deploy:
		var templates []fsm.PutTemplate
		if c.Template != nil {
			templates = append(templates, *c.Template)
		}
		if err := p.checkGroups(ctx, []fsm.PutGroup{c.Group}, templates); err != nil {
			return false, err
		}
	case fsm.ReportPort:
		if c.Problem != "" && p.usesOfPorts(ctx, []int{c.Port}).problem(c.Node, c.Port) == "" {
			return false, nil
		}
	}
	return true, nil
}

// checkGroups checks the service ports and the fixed ports of the groups that a command writes.
func (p *Ports) checkGroups(ctx context.Context, groups []fsm.PutGroup, templates []fsm.PutTemplate) error {
	s := p.stateFor(ctx, groups)
	r := reservations{cluster: p.cluster, written: groups}
	for _, put := range groups {
		if err := p.checkPorts(ctx, r, &put.Group); err != nil {
			return err
		}
		if err := p.checkInternalPort(ctx, r, s, &put.Group); err != nil {
			return err
		}
		if err := p.checkFixedPort(ctx, r, s, &put.Group, templates); err != nil {
			return err
		}
	}
	return nil
}

// usesOfPorts asks all nodes about ports.
func (p *Ports) usesOfPorts(ctx context.Context, ports []int) portUses {
	if len(ports) == 0 {
		return nil
	}
	return callPorts.Gather(ctx, p.cluster, ports)
}

// Problems reports which nodes cannot open a port of a group, and why.
func (p *Ports) Problems(s *fsm.State, group string) (problems []string) {
	g, ok := s.Groups.Get(group)
	if !ok {
		return nil
	}
	ports := g.Service.NodePorts()
	uses := p.usesOfPorts(context.Background(), ports)
	for _, node := range slices.Sorted(maps.Keys(uses)) {
		for _, port := range ports {
			if why := uses.problem(node, port); why != "" {
				problems = append(problems, fmt.Sprintf("node %s cannot listen on port %d: %s", node, port, why))
			}
		}
	}
	return append(problems, p.fixedPortProblems(s, g)...)
}

// checkPorts refuses a group that asks for a port which a node uses itself. It asks the nodes, because each has its own
// flags. It skips ports that the group has already, so that a node that joined later cannot block changes to the group.
func (p *Ports) checkPorts(ctx context.Context, r reservations, g *fsm.Group) error {
	ports := g.Service.OwnPorts()
	if old, ok := p.cluster.State().Groups.Get(g.Name); ok {
		ports = slices.DeleteFunc(ports, func(port int) bool { return slices.Contains(old.Service.OwnPorts(), port) })
	}
	uses := p.usesOfPorts(ctx, ports)
	for _, node := range slices.Sorted(maps.Keys(uses)) {
		for _, port := range ports {
			if isLent(p.cluster.State(), node, g.Service, port) {
				continue
			}

			own := uses[node][port].Own
			isReserved, err := r.reserves(ctx, own)
			if err != nil {
				return err
			}
			if isReserved {
				return fsm.Errorf(fsm.Conflict, "group", g.Name, "cannot use port %d: node %s uses it for %s", port, node, own).
					WithHint("every node listens on a service's ports; choose a port that no node uses")
			}
		}
	}
	return nil
}

// isLent reports whether a node's HTTP listener serves a port of a service.
func isLent(s *fsm.State, node string, service *fsm.Service, port int) bool {
	n, exists := s.Nodes.Get(node)
	isHTTP := func(l fsm.Listener) bool { return l.Port == port && l.Protocol != fsm.ProtocolTCP }
	return exists && strings.HasSuffix(n.HTTP, ":"+strconv.Itoa(port)) && slices.ContainsFunc(service.Listeners, isHTTP)
}

// checkInternalPort refuses an internal service on a port that a node uses itself, unless the group has that port
// already. It concerns all nodes, also those with --traffic-addr off.
func (p *Ports) checkInternalPort(ctx context.Context, r reservations, s *fsm.State, g *fsm.Group) error {
	if !g.Service.IsInternal() || g.Service.Internal.Port == 0 {
		return nil
	}

	port := g.Service.Internal.Port
	old, exists := s.Groups.Get(g.Name)
	if exists && slices.Contains(old.Service.NodePorts(), port) {
		return nil
	}

	node, use, err := p.nodeUsing(ctx, r, port)
	if node == "" {
		return err
	}
	return fsm.Errorf(fsm.Conflict, "group", g.Name, "cannot use internal port %d: node %s uses it for %s", port, node, use).
		WithHint("every node listens on an internal service's port; choose another, or omit it to have one allocated")
}
