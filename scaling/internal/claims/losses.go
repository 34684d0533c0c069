package claims

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
)

// evidencePerInstance bounds the ended rows that a group keeps as evidence of its losses, by its desired size.
const evidencePerInstance = 3

// isLoss reports whether an instance has ended without being told to.
func isLoss(i *fsm.Instance) bool {
	return (i.State == fsm.Failed || i.State == fsm.Lost) && !instance.IsDisplaced(i)
}

// wasControl reports whether an instance only ran for a watch's comparison.
func wasControl(g *group.Group, i *fsm.Instance) bool { return i.ControlOf != 0 && g.IsOutdated(i) }

// Unreplaced returns the ending and ended instances of a kind for which the group has launched no successor, oldest first.
func Unreplaced(g *group.Group, isOfKind func(*fsm.Instance) bool) instance.List {
	gone := slices.Concat(g.Ended, g.Ending).Where(func(i *fsm.Instance) bool { return isOfKind(i) && !wasControl(g, i) })
	_, unreplaced := pairSuccessors(gone, g.Instances)
	return unreplaced
}

func bySince(a, b *fsm.Instance) int { return a.Since.Compare(b.Since) }

// pairSuccessors pairs each ended instance with another one that was launched after its end. It returns those
// successors, and the instances that have none. An instance that is still ending has none.
func pairSuccessors(gone, launched instance.List) (successors, unreplaced instance.List) {
	if len(gone) == 0 {
		return nil, nil
	}

	launched = slices.SortedStableFunc(slices.Values(launched), func(a, b *fsm.Instance) int { return a.LaunchedAt.Compare(b.LaunchedAt) })
	for _, i := range slices.SortedStableFunc(slices.Values(gone), bySince) {
		k := slices.IndexFunc(launched, func(next *fsm.Instance) bool {
			return next.LaunchedAt.After(i.LaunchedAt) && !next.LaunchedAt.Before(i.Since)
		})
		if k < 0 || !i.State.Terminal() {
			unreplaced = append(unreplaced, i)
			continue
		}
		successors = append(successors, launched[k])
		launched = launched[k+1:] // each successor replaces only one instance
	}
	return successors, unreplaced
}

// WithSuccessors returns losses together with their successors. A successor that was lost or displaced brings its own.
func WithSuccessors(losses, launched instance.List) instance.List {
	successors, _ := pairSuccessors(losses, launched)
	further := successors.Without(losses...).Where(func(i *fsm.Instance) bool { return isLoss(i) || instance.IsDisplaced(i) })
	if len(further) > 0 {
		return WithSuccessors(slices.Concat(losses, further), launched)
	}
	return slices.Concat(losses, successors)
}

// vacancies returns the instances whose capacity the group may reuse: its own that have left a node, and those of other
// groups that it has displaced. A later launch on the same node uses a vacancy up.
func vacancies(g *group.Group) (list instance.List) {
	left := slices.Concat(g.Ended, g.Ending).Where(func(i *fsm.Instance) bool { return leavesVacancy(g, i) })
	byNode := map[string]instance.List{}
	for _, i := range append(left, g.Ledger.DisplacedBy[g.Spec.Name]...) {
		byNode[i.Node] = append(byNode[i.Node], i)
	}

	for _, n := range g.Ledger.Nodes {
		if gone := byNode[n.Name]; len(gone) > 0 && n.State == fsm.NodeStateReady {
			_, unused := pairSuccessors(gone, g.Instances.Where(func(i *fsm.Instance) bool { return i.Node == n.Name }))
			list = append(list, unused...)
		}
	}
	return list
}

// leavesVacancy reports whether a group may want to reuse the capacity of an ending or ended instance. A displaced
// instance's capacity belongs to another group. A stopped instance counts only if it stopped during the present rollout or,
// if it is not outdated, since the group last got its size.
func leavesVacancy(g *group.Group, i *fsm.Instance) bool {
	switch {
	case instance.IsDisplaced(i), wasControl(g, i):
		return false
	case i.State != fsm.Stopped:
		return true
	case g.IsOutdated(i):
		return g.Rollout != nil && !i.Since.Before(g.Rollout.StartedAt)
	}
	return !i.Since.Before(g.Spec.LastScaledAt)
}

// Evidence returns the ended rows that prove which instances a group below its desired size has lost and not replaced.
// It includes all later rows, because without them a replacement could be paired with the wrong loss.
func Evidence(g *group.Group) instance.List {
	if g.NumUsable() >= g.Spec.Desired || len(Unreplaced(g, isLoss))+len(Unreplaced(g, instance.IsDisplaced)) == 0 {
		return nil
	}

	rows := instance.List(slices.SortedStableFunc(slices.Values(g.Ended), bySince)).Last(evidencePerInstance * g.Spec.Desired)
	first := slices.IndexFunc(rows, func(i *fsm.Instance) bool { return isLoss(i) || instance.IsDisplaced(i) })
	if first < 0 {
		return nil
	}
	return rows[first:]
}
