// Package hostnames decides which host names a node's containers have, and where a connection to one leads. The Docker
// driver builds the networks and relays, and package relay carries the connections. See ADR 90.
package hostnames

import (
	"maps"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// Networks are the names in each network of a node, with the group that each name leads to.
type Networks = map[string]map[string]string

// networkOf returns the network in which a group's containers of a release get their names, or "" if they have none.
//
// Members of a project share one. But the engine also answers for the host name of every container in a network, so one
// that chooses its own could take a name from the others; and a link is for one group. Those have a network to themselves.
func networkOf(s *fsm.State, group string, r fsm.Release) (network string, g *fsm.Group, t *fsm.Template) {
	g, exists := s.Groups.Get(group)
	t, err := s.TemplateAt(r.Template, r.Version)
	switch {
	case !exists || err != nil || t.Driver != fsm.DriverDocker || t.CopyOf != "":
		return "", nil, nil
	case g.Project == "" && len(t.Links) == 0:
		return "", nil, nil
	case g.Project == "" && len(t.SecurityGroups) > 0 && !s.KeepsImageUser(group):
		return "", nil, nil // an old group may know the name from the operator's network
	case len(t.Links) == 0 && t.ContainerOrDefault().Hostname == "" && !isOwnAlias(g, t):
		return "project." + g.Project, g, t
	}
	return "group." + g.Name, g, t
}

// isOwnAlias reports whether the host name that containers with volumes get, their group's, is an alias as well.
func isOwnAlias(g *fsm.Group, t *fsm.Template) bool {
	return len(t.Volumes) > 0 && slices.Contains(g.Aliases, g.Name)
}

// networksOn returns the networks of a node's living instances and runs.
func networksOn(s *fsm.State, node string) Networks {
	networks := Networks{}
	add := func(group string, r fsm.Release) {
		network, g, t := networkOf(s, group, r)
		if network == "" {
			return
		}

		names := s.NamesFor(g, t)
		maps.Copy(names, networks[network]) // of another version
		networks[network] = names
	}

	for _, i := range s.Instances.All() {
		if i.Node == node && !i.State.Terminal() {
			add(i.Group, i.Release())
		}
	}
	for _, r := range s.Runs.All() {
		if r.Node == node && !r.State.Terminal() {
			add(r.Group, r.Release)
		}
	}
	return networks
}
