package fsm

import (
	"slices"
	"strconv"
)

// Every node's proxy listens on the ports of all services, and an instance with a fixed port
// listens on its node. Whoever binds a shared port first gets the other's requests, and a reboot
// changes the order. So from LevelOperations on, a group cannot add a port that:
//
//	it adds as      another group has as   refused for
//	a fixed port    a service port         everybody
//	a service port  a fixed port           everybody
//	a fixed port    a fixed port           tokens that do not cover the other group
//	a service port  a service port         the same; checkRoutes has the rules for everybody
//
// The port of an internal service is a service port. Ports that a group has already always pass, so an
// old conflict blocks no deploy.

// NodePort returns the fixed port that the template's instances bind on their node, or 0. The
// machines of a provisioner have addresses of their own.
func (t *Template) NodePort() int {
	if t.Networking == nil || t.Driver == DriverWebhook {
		return 0
	}
	return t.Networking.Port
}

// FixedPorts lists the fixed ports that a group's instances have, or get without a further change:
// those of its release, of the release that a failing rollout returns to, and of living instances.
func (s *State) FixedPorts(g *Group) (ports []int) {
	add := func(r Release) {
		port := s.nodePortOf(r)
		if port != 0 && !slices.Contains(ports, port) {
			ports = append(ports, port)
		}
	}

	add(g.Release())
	if r := s.ActiveRollout(g.Name); r != nil {
		add(r.From)
	}
	for _, i := range s.InstancesOf(g.Name) {
		if !i.State.Terminal() {
			add(i.Release())
		}
	}
	return ports
}

func (s *State) nodePortOf(r Release) int {
	t, err := s.TemplateAt(r.Template, r.Version)
	if err != nil {
		return 0
	}
	return t.NodePort()
}

// groupPorts are the ports of a group before a command changes it.
type groupPorts struct {
	group   string
	fixed   []int
	service []int
	// current is the fixed port of the group's release.
	current int
}

func (s *State) portsOf(group string) groupPorts {
	g, exists := s.Groups.Get(group)
	if !exists {
		return groupPorts{group: group}
	}
	return groupPorts{group: group, fixed: s.FixedPorts(g), service: g.Service.NodePorts(), current: s.nodePortOf(g.Release())}
}

// checkNewPorts refuses the ports that a group has gained, if they are taken. It runs after
// all writes of a command, so the order of groups in one apply does not matter.
func (tx *Tx) checkNewPorts(before groupPorts) error {
	g, exists := tx.Groups.Get(before.group)
	if !exists || tx.Level() < LevelOperations {
		return nil
	}

	fixed := tx.nodePortOf(g.Release())
	hadBoth := fixed == before.current && slices.Contains(before.service, fixed)
	if slices.Contains(g.Service.NodePorts(), fixed) && !hadBoth {
		return Errorf(Conflict, "group", g.Name, "cannot use port %d both for its service and as the fixed port of %s", fixed, g.Release()).
			WithHint("the proxy listens on the service's port; omit networking.port and listen on $PORT")
	}

	if fixed != 0 && !slices.Contains(before.fixed, fixed) {
		if err := tx.checkFixedPort(g, fixed); err != nil {
			return err
		}
	}
	for _, port := range g.Service.NodePorts() {
		if slices.Contains(before.service, port) {
			continue
		}
		if err := tx.checkServicePort(g, port); err != nil {
			return err
		}
	}
	return nil
}

func (tx *Tx) checkFixedPort(g *Group, port int) error {
	for name, other := range tx.Groups.All() {
		switch {
		case name == g.Name || other.Deleting:
		case slices.Contains(other.Service.NodePorts(), port):
			return Errorf(Conflict, "group", g.Name, "cannot use fixed port %d of %s: every node listens on it for the service of group %q", port, g.Release(), name).
				WithHint("choose another port, or omit networking.port and listen on $PORT")
		case tx.mayTouch("group", name) != nil && slices.Contains(tx.FixedPorts(other), port):
			return tx.errPortOfOtherTeam(port, name)
		}
	}
	return nil
}

func (tx *Tx) checkServicePort(g *Group, port int) error {
	for name, other := range tx.Groups.All() {
		switch {
		case name == g.Name || other.Deleting:
		case slices.Contains(tx.FixedPorts(other), port):
			return Errorf(Conflict, "group", g.Name, "cannot listen on port %d: it is a fixed port of group %q", port, name).
				WithHint("choose another port, or move group %s off it and wait for the end of that rollout", name)
		case tx.mayTouch("group", name) != nil && slices.Contains(other.Service.NodePorts(), port):
			return tx.errPortOfOtherTeam(port, name)
		}
	}
	return nil
}

func (tx *Tx) errPortOfOtherTeam(port int, owner string) error {
	return Errorf(Forbidden, "port", strconv.Itoa(port), "belongs to group %q, which token %s does not cover", owner, tx.caller.Name).
		WithHint("choose another port, or use a token that covers both groups")
}
