package remote

import (
	"context"
	"maps"
	"net"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/conditions"
	"github.com/pacelinehq/paceline/routing/nodeaddr"
)

// Conditions asks all nodes for their conditions.
type Conditions struct{ cluster Cluster }

// NewConditions returns the client.
func NewConditions(c Cluster) *Conditions { return &Conditions{cluster: c} }

// Serve responds with this node's report, which must not wait for the disk.
func (c *Conditions) Serve(report func(leaderIndex uint64) conditions.Report) {
	callConditions.Serve(c.cluster, func(_ context.Context, index uint64) (conditions.Report, error) {
		return report(index), nil
	})
}

// Collect implements [conditions.Nodes]. Nodes that do not respond are left out.
func (c *Conditions) Collect(ctx context.Context, index uint64) map[string]conditions.Report {
	return callConditions.Gather(ctx, c.cluster, index)
}

// Unopened returns the ports that a node's proxy cannot open, each with the reason. Of several nodes on one
// host only one can open a port, so a port that a neighbor has opened is left out. If a neighbor does not
// respond, it may have opened any of them, and Unopened returns none.
func (p *Ports) Unopened(ctx context.Context, node string, opener PortOpener) map[int]string {
	failed := opener.PortErrors()
	if len(failed) == 0 {
		return nil
	}
	for port, reason := range failed {
		failed[port] = withOwnUse(reason, p.own.PortUse(port))
	}

	neighbors := neighborsOf(p.cluster.State(), node)
	if len(neighbors) == 0 {
		return failed
	}

	uses := p.usesOfPorts(ctx, slices.Collect(maps.Keys(failed)))
	if slices.ContainsFunc(neighbors, func(name string) bool { return uses[name] == nil }) {
		return nil
	}
	maps.DeleteFunc(failed, func(port int, _ string) bool { return uses.problem(node, port) == "" })
	return failed
}

// neighborsOf returns the other nodes that are not down and are on the same host as a node.
func neighborsOf(s *fsm.State, node string) (names []string) {
	own, ok := s.Nodes.Get(node)
	if !ok {
		return nil
	}

	hostOf := func(n *fsm.Node) string {
		host, _, _ := net.SplitHostPort(nodeaddr.Of(n)) // empty for a node without an API
		return host
	}
	for name, n := range s.Nodes.All() {
		if name != node && n.State != fsm.NodeStateDown && hostOf(n) == hostOf(own) {
			names = append(names, name)
		}
	}
	return names
}
