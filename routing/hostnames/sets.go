package hostnames

import (
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/loss"
	"github.com/pacelinehq/paceline/routing/nodeaddr"
)

// A set has a relay of its own, which is named PROJECT.SET. So a change of the serving member resets only the
// connections that came by the set's name, and not those between the members. See ADR 112.

// cutOffAfter is the age of a node's state from which it no longer waits for the state: to call a member's node
// down, or to list a port.
const cutOffAfter = 10 * time.Second

// notServing is the cause, in logs and metrics, of a reset because a set's name no longer leads to the instance.
const notServing = "not_serving"

// parseSet reports whether a relay stands for a set, and not for a group.
func parseSet(relay string) (project, set string, isSet bool) { return strings.Cut(relay, ".") }

// routesOfSet returns the routes to the instances that serve a set. It has no fallback: a refused connection is better
// than a write to the wrong server.
func routesOfSet(s *fsm.State, project, set string) map[int]*route {
	routes := map[int]*route{}
	for _, i := range s.SetInstances(project, set) {
		if s.IsReachedThroughNode(i) {
			continue
		}

		g, _ := s.Groups.Get(i.Group) // it is a member
		for port, address := range addressesOf(s, g, i) {
			if routes[port] == nil {
				routes[port] = &route{}
			}

			e := newEndpoint(g, i, address)
			e.isOpen = e.isOpen || (address == i.Address && checksMainPort(s, g, i))
			routes[port].healthy = append(routes[port].healthy, e)
		}
	}
	return routes
}

// hasStoppedServing reports whether a relay stands for a set whose name no longer leads to an instance.
func (d *Directory) hasStoppedServing(relay, instance string) bool {
	project, set, isSet := parseSet(relay)
	switch {
	case !isSet:
		return false
	case d.failsLocally(instance):
		return true
	case !d.cluster.Confirmed(): // before the state is taken, which may get newer in between
		return false
	}

	serving := d.cluster.State().SetInstances(project, set)
	return !slices.ContainsFunc(serving, func(i *fsm.Instance) bool { return i.ID == instance })
}

// suspect is [loss.Suspect], except that a node which is cut off suspects every member behind a set's name. Its state
// will not learn that another member has taken over.
func (d *Directory) suspect(relay, instance, node string) (_ loss.Suspicion, isSuspect bool) {
	suspicion, isSuspect := loss.Suspect(d.cluster, instance, node)
	if _, _, isSet := parseSet(relay); isSuspect || !isSet || d.stale() <= cutOffAfter {
		return suspicion, isSuspect
	}

	if n, exists := d.cluster.State().Nodes.Get(node); exists {
		suspicion.NodeAddress = nodeaddr.Of(n)
	}
	return suspicion, true
}

// recordNotServing logs and counts the connections by a set's name that were reset.
func (d *Directory) recordNotServing(relay, instance string, connections int) {
	if connections <= 0 {
		return
	}

	project, set, _ := parseSet(relay)
	d.notServingResets.Add(uint64(connections))
	d.log.Info("reset the connections to a member that no longer serves its set",
		"project", project, "set", set, "instance", instance, "cause", notServing, "connections", connections)
}
