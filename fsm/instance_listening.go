package fsm

import "slices"

// MaxListeningPorts is the most ports that an instance lists.
const MaxListeningPorts = 128

// Listening lists the TCP ports on which a container's programs listen, whether they are declared or not. It is
// recorded for groups with allPorts, at feature level 13 and later.
type Listening struct {
	// Ports are sorted. If a container has more than 128, these are the lowest.
	Ports []int `json:"ports,omitempty"`
	// Problem says why the list may be incomplete.
	Problem string `json:"problem,omitempty"`
}

// ListeningPorts returns the ports that the instance's node has last reported. The caller must not change them.
func (i *Instance) ListeningPorts() []int { return valueOr(i.Listening, Listening{}).Ports }

// recordListening stores the list of a report, unless that is nil. It drops numbers that are no ports, because a relay
// of 0.4.0 that cannot open one of its ports confirms none.
func (i *Instance) recordListening(reported *Listening) {
	if reported == nil {
		return
	}

	ports := slices.Compact(slices.Sorted(slices.Values(reported.Ports)))
	ports = slices.DeleteFunc(ports, func(port int) bool { return port < 1 || port > 65535 })
	problem := reported.Problem[:min(len(reported.Problem), maxReason)]

	switch {
	case len(ports) > 0:
		i.Listening = &Listening{Ports: ports[:min(len(ports), MaxListeningPorts)], Problem: problem}
	case problem != "":
		i.Listening = &Listening{Problem: problem}
	default:
		i.Listening = nil
	}
}

// OutsideLinks returns the nodes on which a container from outside a group's project has a link to the group, each with
// the group of one such container. A node has one relay for the group, which cannot tell its clients apart. So these
// nodes open none of the group's undeclared ports.
func (s *State) OutsideLinks(g *Group) map[string]string {
	if !g.Service.IsInternal() { // no other group can be linked
		return nil
	}

	outsiders := map[string]string{}
	add := func(node, group string, r Release) {
		t, err := s.TemplateAt(r.Template, r.Version)
		if err != nil || t.Driver != DriverDocker || !t.links(g.Name) {
			return
		}
		if user, exists := s.Groups.Get(group); !exists || user.Project != g.Project {
			outsiders[node] = group
		}
	}

	for _, i := range s.Instances.All() {
		if !i.State.Terminal() {
			add(i.Node, i.Group, i.Release())
		}
	}
	for _, r := range s.Runs.All() {
		if r.Node != "" && !r.State.Terminal() {
			add(r.Node, r.Group, r.Release)
		}
	}
	return outsiders
}
