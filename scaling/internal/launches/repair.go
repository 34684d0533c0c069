package launches

import (
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/instance/repair"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
	"github.com/pacelinehq/paceline/scaling/internal/group"
)

// Repair replaces an instance that passes its health check but fails its requests (ADR 110). Like [Rebalance], it only
// launches the successor. That goes to another node if possible, because the fault may be the node's.
func Repair(g *group.Group) group.Decision {
	d := group.Unchanged(g)
	failing := failingInstance(g)
	if failing == nil || repair.Obstacle(g.State, g.Spec, failing, isHung(g, failing), g.Now) != "" {
		return d
	}

	t := g.Sources[group.Own].Template
	isWhole := len(g.Usable[group.Own]) == g.Spec.Desired && g.NumActive() == g.Spec.Desired
	count, at := repair.Next(g.State, g.Spec.Name, g.Now)
	d.WakeAt(at)
	if t == nil || !isWhole || at.After(g.Now) {
		return d
	}

	shun := func(n *capacity.Node) bool { return n.Name == failing.Node }
	if p := g.Ledger.Place(g.Spec, t, 1, shun); p.Unplaced == 0 {
		cause := fmt.Sprintf("replaces instance %s, which passes its health check but fails its requests", failing.ID)
		if isHung(g, failing) {
			cause = fmt.Sprintf("replaces instance %s, which hangs: its requests for several keys have timed out, and it has responded to none", failing.ID)
		}
		d.Launch(group.Own, p, fsm.LaunchInstances{Moves: failing.ID, Repair: count, Replaces: true, Cause: cause})
	}
	return d
}

// failingInstance returns the instance that a problem of the group names, unless it is already being replaced, or nil.
func failingInstance(g *group.Group) *fsm.Instance {
	for _, i := range g.Usable[group.Own] {
		namesIt := func(p group.Problem) bool { return p.Kind == group.ProblemInstance && p.Instance == i.ID }
		if i.Serves() && slices.ContainsFunc(g.Problems[g.Spec.Name], namesIt) {
			return i
		}
	}
	return nil
}

func isHung(g *group.Group, i *fsm.Instance) bool {
	return slices.ContainsFunc(g.Problems[g.Spec.Name], func(p group.Problem) bool { return p.IsHung && p.Instance == i.ID })
}

// wasRepaired reports whether an instance was replaced because it failed its requests.
func wasRepaired(g *group.Group, i *fsm.Instance) bool {
	return g.Instances.Any(func(successor *fsm.Instance) bool { return successor.Repair > 0 && successor.Moves == i.ID })
}
