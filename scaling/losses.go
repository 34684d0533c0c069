package scaling

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// gapRowsPerInstance bounds the ended rows that a group keeps as evidence of its losses, by its desired size.
const gapRowsPerInstance = 3

// isLoss reports whether an instance has ended without being told to.
func isLoss(i *fsm.Instance) bool {
	return (i.State == fsm.Failed || i.State == fsm.Lost) && !isDisplaced(i)
}

func isDisplaced(i *fsm.Instance) bool { return i.DisplacedBy != "" }

// unreplaced returns the instances of a kind that are ending or have ended, and for which the group has launched none since.
func (v *view) unreplaced(isOfKind func(*fsm.Instance) bool) []*fsm.Instance {
	counts := func(i *fsm.Instance) bool { return isOfKind(i) && !v.wasControl(i) }
	return withoutSuccessor(those(slices.Concat(v.ended, v.ending), counts), v.all)
}

// wasControl reports whether an instance only ran for a watch's comparison.
func (v *view) wasControl(i *fsm.Instance) bool { return i.ControlOf != 0 && v.outdated(i) }

// withoutSuccessor returns the ended instances that find no successor, oldest first.
func withoutSuccessor(gone, launched []*fsm.Instance) []*fsm.Instance {
	_, left := pairSuccessors(gone, launched)
	return left
}

// pairSuccessors pairs each ended instance with another that was launched after its end. It returns those successors,
// and the ended instances that find none. An instance that is still ending has none.
func pairSuccessors(gone, launched []*fsm.Instance) (successors, left []*fsm.Instance) {
	if len(gone) == 0 {
		return nil, nil
	}

	gone = slices.SortedStableFunc(slices.Values(gone), func(a, b *fsm.Instance) int { return a.Since.Compare(b.Since) })
	launched = slices.SortedStableFunc(slices.Values(launched), func(a, b *fsm.Instance) int { return a.LaunchedAt.Compare(b.LaunchedAt) })
	for _, i := range gone {
		if !i.State.Terminal() {
			left = append(left, i)
			continue
		}

		k := slices.IndexFunc(launched, func(next *fsm.Instance) bool {
			return next.LaunchedAt.After(i.LaunchedAt) && !next.LaunchedAt.Before(i.Since)
		})
		if k < 0 {
			left = append(left, i)
		} else {
			successors = append(successors, launched[k])
		}
		launched = launched[k+1:]
	}
	return successors, left
}

// vacancies are the instances whose capacity is the group's to reuse: its own that have left a node, and those
// of other groups that it has displaced, unless it has launched another on that node since.
func (v *view) vacancies() (list []*fsm.Instance) {
	byNode := map[string][]*fsm.Instance{}
	for _, i := range slices.Concat(those(slices.Concat(v.ended, v.ending), v.hasVacated), v.fleet.displacedBy[v.group.Name]) {
		byNode[i.Node] = append(byNode[i.Node], i)
	}
	if len(byNode) == 0 {
		return nil
	}

	for _, p := range v.fleet.nodes {
		gone := byNode[p.node.Name]
		if len(gone) > 0 && v.fleet.ready(p.node.Name) {
			launched := those(v.all, func(i *fsm.Instance) bool { return i.Node == p.node.Name })
			list = append(list, withoutSuccessor(gone, launched)...)
		}
	}
	return list
}

// hasVacated reports whether an instance that is ending or has ended leaves a gap in its group. After a scale-in
// or a finished rollout, taking its capacity again is growth.
func (v *view) hasVacated(i *fsm.Instance) bool {
	switch {
	case isDisplaced(i), v.wasControl(i):
		return false
	case i.State != fsm.Stopped:
		return true
	case v.outdated(i):
		return v.rollout != nil && !i.Since.Before(v.rollout.StartedAt)
	}
	return !i.Since.Before(v.group.LastScaledAt)
}

// gapEvidence are the ended rows that prove what a group below its desired size has lost and not replaced.
// That takes the rows after a loss too, or a replacement would be counted for another loss.
func (v *view) gapEvidence() map[string]bool {
	isGap := func(i *fsm.Instance) bool { return isLoss(i) || isDisplaced(i) }
	if v.usable() >= v.group.Desired || len(v.unreplaced(isLoss))+len(v.unreplaced(isDisplaced)) == 0 {
		return nil
	}

	rows := slices.SortedStableFunc(slices.Values(v.ended), func(a, b *fsm.Instance) int { return a.Since.Compare(b.Since) })
	rows = rows[max(0, len(rows)-gapRowsPerInstance*v.group.Desired):]

	evidence := map[string]bool{}
	for _, i := range rows {
		if isGap(i) || len(evidence) > 0 {
			evidence[i.ID] = true
		}
	}
	return evidence
}
