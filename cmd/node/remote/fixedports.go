package remote

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// serveOwnPort responds with the purpose for which this node itself uses a port, or "". Unlike the ports of
// services, fixed ports also concern nodes without a proxy.
func (p *Ports) serveOwnPort(own Listeners) {
	callOwnPort.Serve(p.cluster, func(_ context.Context, port int) (string, error) {
		return own.PortUse(port), nil
	})
}

// nodeUsing returns the first node that uses a port itself, and the purpose. It returns "" if no node reports one.
func (p *Ports) nodeUsing(ctx context.Context, r reservations, port int) (node, use string, err error) {
	uses := callOwnPort.Gather(ctx, p.cluster, port)
	for _, node := range slices.Sorted(maps.Keys(uses)) {
		isReserved, err := r.reserves(ctx, uses[node])
		if err != nil {
			return "", "", err
		}
		if isReserved {
			return node, uses[node], nil
		}
	}
	return "", "", nil
}

// checkFixedPort refuses a group whose template has a fixed port that a node uses itself, unless the
// group has that port already. written are the templates that the same command writes.
func (p *Ports) checkFixedPort(ctx context.Context, r reservations, s *fsm.State, g *fsm.Group, written []fsm.PutTemplate) error {
	port := fixedPortOf(s, g, written)
	old, exists := s.Groups.Get(g.Name)
	if port == 0 || (exists && slices.Contains(s.FixedPorts(old), port)) {
		return nil
	}

	node, use, err := p.nodeUsing(ctx, r, port)
	if node == "" {
		return err
	}
	return fsm.Errorf(fsm.Conflict, "group", g.Name, "cannot use fixed port %d of template %s: node %s uses it for %s", port, g.Template, node, use).
		WithHint("choose another port, or omit networking.port and listen on $PORT")
}

// fixedPortOf returns the fixed port of the version that a group will get, or 0.
func fixedPortOf(s *fsm.State, g *fsm.Group, written []fsm.PutTemplate) int {
	if g.Version != 0 {
		if t, err := s.TemplateAt(g.Template, g.Version); err == nil {
			return t.NodePort()
		}
	}

	for _, put := range written {
		if put.Template.Name == g.Template {
			return put.Template.NodePort()
		}
	}
	if t, exists := s.Templates.Get(g.Template); exists && g.Version == 0 {
		return t.NodePort()
	}
	return 0
}

// stateFor returns a state that has the groups' template versions. This node may not have applied the template's write
// yet, so it makes a strong read unless it has every version that the groups name. If that read fails, there is probably
// no leader and the command will fail too, so the node's own state is enough.
func (p *Ports) stateFor(ctx context.Context, groups []fsm.PutGroup) *fsm.State {
	s := p.cluster.State()
	isUncertain := func(put fsm.PutGroup) bool {
		_, err := s.TemplateAt(put.Group.Template, put.Group.Version)
		return put.Group.Version == 0 || err != nil
	}
	if !slices.ContainsFunc(groups, isUncertain) {
		return s
	}

	ctx, cancel := context.WithTimeout(ctx, portsTimeout)
	defer cancel()
	if newest, err := p.cluster.StrongState(ctx); err == nil {
		return newest
	}
	return s
}

// fixedPortProblems reports a node that uses a group's fixed port itself, for example because it joined later with
// other flags. It asks the nodes only after one of the group's instances has failed through its node's fault.
func (p *Ports) fixedPortProblems(s *fsm.State, g *fsm.Group) []string {
	port := fixedPortOf(s, g, nil)
	failed := false
	for _, i := range s.InstancesOf(g.Name) {
		failed = failed || i.NodeFault
	}
	if port == 0 || !failed {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.Background(), 2*portsTimeout)
	defer cancel()
	node, use, err := p.nodeUsing(ctx, reservations{cluster: p.cluster}, port)
	if err != nil || node == "" {
		return nil
	}
	return []string{fmt.Sprintf("node %s uses the fixed port %d for %s", node, port, use)}
}
