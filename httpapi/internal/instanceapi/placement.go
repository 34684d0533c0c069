package instanceapi

import (
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
)

// notChosen is the obstacle of all nodes but the named one.
const notChosen = "is not the requested node"

// placement is one instance to place.
type placement struct {
	Group    *fsm.Group
	Template *fsm.Template
	// Zone and Node narrow the choice unless they are empty.
	Zone, Node string
	// Members is the cluster as the choosing node sees it. Those that do not respond get no instance.
	Members []client.Member
}

// choose returns the best node, or why there is none. It only narrows the choice of [scaling.Place],
// so naming a node bypasses none of the reconciler's rules.
func (r placement) choose(s *fsm.State) (*fsm.Node, error) {
	if err := r.check(s); err != nil {
		return nil, err
	}

	narrowed := *r.Group
	if r.Zone != "" {
		narrowed.Zones = []string{r.Zone}
	}

	p := scaling.Place(scaling.NewFleet(s, s.Time(), r.avoided(s)), &narrowed, r.Template, 1)
	if p.Unplaced == 0 {
		return s.Nodes.Lookup(p.Nodes[0])
	}

	for _, cause := range p.Causes {
		if slices.Contains(cause.Nodes, r.Node) {
			return nil, r.refuse("node " + r.Node + " " + cause.Obstacle)
		}
	}
	return nil, r.refuse(p.Reason)
}

// check refuses a zone or a node that the group does not select.
func (r placement) check(s *fsm.State) error {
	zones := r.Group.Zones
	if r.Zone != "" && len(zones) > 0 && !slices.Contains(zones, r.Zone) {
		return r.refuse("zone " + r.Zone + " is not among its zones (" + strings.Join(zones, ", ") + ")")
	}
	if r.Node == "" {
		return nil
	}

	n, err := s.Nodes.Lookup(r.Node)
	switch {
	case err != nil:
		return err
	case r.Zone != "" && n.Zone != r.Zone:
		return r.refuse("node " + n.Name + " is not in zone " + r.Zone)
	case !r.Group.Selects(n):
		return r.refuse("node " + n.Name + " does not match its zones and node labels")
	}
	return nil
}

// avoided returns the nodes to pass over, each with its obstacle.
func (r placement) avoided(s *fsm.State) map[string]string {
	avoid := map[string]string{}
	for _, m := range r.Members {
		if m.Status != "alive" {
			avoid[m.Name] = "does not respond"
		}
	}

	for name := range s.Nodes.All() {
		if r.Node != "" && name != r.Node {
			avoid[name] = notChosen
		}
	}
	return avoid
}

func (r placement) refuse(reason string) error {
	return fsm.Errorf(fsm.Conflict, "group", r.Group.Name, "cannot launch the instance: %s", reason).
		WithHint("choose another node or zone, or add capacity; see: paceline node list -o wide")
}
