package node

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
)

// portsTimeout bounds the question to all nodes about ports of services. Nodes
// that do not answer in time are left out: what keeps them from opening a port
// shows in the group's status later.
const portsTimeout = 500 * time.Millisecond

// portUse is what keeps a node from opening a port for a service.
type portUse struct {
	// Own is what the node itself has the port for.
	Own string `json:"own,omitempty"`
	// Problem is why its proxy could not open the port.
	Problem string `json:"problem,omitempty"`
	// Host is the node's address. Of several nodes with one, as in `paceline
	// dev`, one can open the port, which is enough.
	Host string `json:"host"`
}

// portUses are those of nodes and ports.
type portUses map[string]map[int]portUse

// problem says why a node cannot open a port, unless its neighbour has.
func (p portUses) problem(node string, port int) string {
	here := p[node][port]
	for other, ports := range p {
		if there, ok := ports[port]; ok && other != node && there.Host == here.Host && there.Problem == "" {
			return ""
		}
	}
	return here.Problem
}

func (n *Node) handlePorts() {
	handleJSON(n, callPorts, func(_ context.Context, ports []int) (any, error) {
		uses := map[int]portUse{}
		if n.proxy != nil { // else no service has a port here
			closed := n.proxy.PortErrors()
			for _, port := range ports {
				uses[port] = portUse{Own: n.cfg.PortUse(port), Problem: closed[port], Host: n.cfg.InstanceHost()}
			}
		}
		return uses, nil
	})
}

// usesOfPorts asks all nodes about ports.
func (n *Node) usesOfPorts(ctx context.Context, ports []int) portUses {
	raw, err := json.Marshal(ports)
	if err != nil || len(ports) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, portsTimeout)
	defer cancel()
	return gather[map[int]portUse](ctx, n, callPorts, raw)
}

// closedPorts says which nodes cannot open a port of a group's service, and why.
func (n *Node) closedPorts(s *fsm.State, group string) (problems []string) {
	g, ok := s.Groups.Get(group)
	if !ok {
		return nil
	}
	ports := g.Service.OwnPorts()
	uses := n.usesOfPorts(context.Background(), ports)
	for _, node := range slices.Sorted(maps.Keys(uses)) {
		for _, port := range ports {
			if why := uses.problem(node, port); why != "" {
				problems = append(problems, fmt.Sprintf("node %s cannot listen on port %d: %s", node, port, why))
			}
		}
	}
	return problems
}

// checkPorts refuses a group that asks for a port which a node has for itself.
// The nodes are asked, because they may have different ports and change them.
// Ports that the group has already are left out: a node that joined later must
// not keep it from being changed.
func (n *Node) checkPorts(ctx context.Context, g *fsm.Group) error {
	ports := g.Service.OwnPorts()
	if old, ok := n.cluster.State().Groups.Get(g.Name); ok {
		ports = slices.DeleteFunc(ports, func(port int) bool { return slices.Contains(old.Service.OwnPorts(), port) })
	}
	uses := n.usesOfPorts(ctx, ports)
	for _, node := range slices.Sorted(maps.Keys(uses)) {
		for _, port := range ports {
			if own := uses[node][port].Own; own != "" {
				return fsm.Errorf(fsm.Conflict, "group", g.Name, "cannot have port %d: node %s needs it for %s", port, node, own).
					WithHint("every node opens the ports of services; choose one that no node uses")
			}
		}
	}
	return nil
}

// portGuard is the cluster for the API and the proxy, whose commands about ports
// are checked with the other nodes first.
type portGuard struct {
	*cluster.Cluster
	node *Node
}

// Propose implements [httpapi.Cluster] and [proxy.Proposer].
func (p portGuard) Propose(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	switch c := c.(type) {
	case fsm.PutGroup:
		if err := p.node.checkPorts(ctx, &c.Group); err != nil {
			return fsm.Result{}, err
		}
	case fsm.ApplyDescriptions:
		for _, put := range c.Groups {
			if err := p.node.checkPorts(ctx, &put.Group); err != nil {
				return fsm.Result{}, err
			}
		}
	case fsm.ReportPort:
		if c.Problem != "" && p.node.usesOfPorts(ctx, []int{c.Port}).problem(c.Node, c.Port) == "" {
			return fsm.Result{}, nil
		}
	}
	return p.Cluster.Propose(ctx, c)
}
