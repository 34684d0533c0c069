// Package claims is the one stage that looks at all groups together (ADR 40). Between the stops and the launches it
// reserves scarce capacity in the ledger, and displaces instances for groups that are below their minimum.
package claims

import (
	"cmp"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/group"
)

// member is a group during this stage. Its decision is nil until it displaces or is displaced. From then on, Group
// points to the decision's After.
type member struct {
	*group.Group
	decision *group.Decision
}

// decide returns the member's decision, to add to it.
func (m *member) decide() *group.Decision {
	if m.decision == nil {
		m.decision = new(group.Unchanged(m.Group))
		m.Group = &m.decision.After
	}
	return m.decision
}

// Reserve reserves nodes for missing instances. The groups must be sorted by priority. It returns, by index, a decision
// for each group that displaces or is displaced. The claims are served in this order:
//
//  1. A group with volumes keeps its capacity on their node.
//  2. A rollout keeps the capacity that it has freed itself, up to its base size.
//  3. Groups below their minimum, by priority. They may displace.
//  4. Replacements and rollouts, by priority.
//
// Within each step, a node that a group has just vacated goes to that group. Growth gets no reservation.
func Reserve(l *capacity.Ledger, groups []*group.Group) map[int]*group.Decision {
	members := make([]member, len(groups))
	var claimants []*claimant
	for k, g := range groups {
		members[k].Group = g
		if c := newClaimant(&members[k]); c != nil {
			claimants = append(claimants, c)
		}
	}
	if len(claimants) == 0 && len(l.VolumeNodes) == 0 {
		return nil
	}

	for _, g := range groups {
		g.ExpectFreeing(g.Ending)
	}
	for _, g := range groups {
		reserveForVolumes(g)
	}
	reserveVacancies(claimants, (*claimant).belowBase)
	reserveMinimums(claimants, &victims{members: members})
	reserveReplacements(l, claimants)

	decisions := map[int]*group.Decision{}
	for k, m := range members {
		if m.decision != nil {
			decisions[k] = m.decision
		}
	}
	return decisions
}

// reserveForVolumes keeps the capacity for a missing instance on the node of its volumes, and on the target of their
// move. It goes before all other claims, because the group can use no other node.
func reserveForVolumes(g *group.Group) {
	home := g.Volumes.Node()
	if home == nil || g.Spec.Deleting {
		return
	}

	claims := g.Ledger.ClaimsOf(g.Spec.Name)
	for _, s := range []group.Side{group.Own, group.Old} {
		if needsCapacity(g, s) && home.FitsLater(needOf(g, s)) {
			claims.Sides[s].Reserve(home, needOf(g, s))
			break // the group has size 1, so one reservation is enough
		}
	}

	move := g.Volumes.Set.Move
	if move != nil && move.Phase != fsm.MoveFailed && g.Spec.Desired > 0 && g.Ledger.Node(move.To) != nil {
		claims.Move.Reserve(g.Ledger.Node(move.To), needOf(g, group.Own))

		// A failed placement names the Claimants that are in its way. reserveReplacements lists only groups that lack
		// instances, which a moving group may not.
		g.Ledger.Claimants = append(g.Ledger.Claimants, claims)
	}
}

func needOf(g *group.Group, s group.Side) capacity.Need {
	return capacity.NeedOf(g.Sources[s].Template)
}

// needsCapacity reports whether a side misses instances that need some of a node's capacity.
func needsCapacity(g *group.Group, s group.Side) bool {
	return g.Missing(s) > 0 && !needOf(g, s).IsZero()
}

// reserveVacancies reserves for groups the nodes that their instances have left, while wanted says that a group needs more.
// Instances that are still ending go first, and then the newest, because the capacity of an older vacancy on the same node
// may have been taken since.
func reserveVacancies(claimants []*claimant, wanted func(*claimant) int) {
	type vacancy struct {
		owner *claimant
		left  *fsm.Instance
	}
	var list []vacancy
	for _, c := range claimants {
		for _, i := range c.vacancies {
			list = append(list, vacancy{c, i})
		}
	}
	slices.SortStableFunc(list, func(a, b vacancy) int {
		return cmp.Or(compare.FalseFirst(a.left.State.Terminal(), b.left.State.Terminal()), b.left.Since.Compare(a.left.Since))
	})

	for _, v := range list {
		if !v.owner.reused[v.left] && wanted(v.owner) > 0 {
			v.owner.reserveVacancy(v.left)
		}
	}
}

// reserveMinimums serves the groups below their minimum, one priority at a time. The peers of one priority take four rounds:
// each gets the nodes that it has vacated, then nodes for the instances that it has lost, then nodes for the rest of its
// minimum. Only then may it displace other groups.
func reserveMinimums(claimants []*claimant, vs *victims) {
	for len(claimants) > 0 {
		n := 1
		for n < len(claimants) && claimants[n].Spec.Priority == claimants[0].Spec.Priority {
			n++
		}
		peers := claimants[:n]
		claimants = claimants[n:]

		reserveVacancies(peers, (*claimant).belowMinimum)
		for _, c := range peers {
			unreservedLosses := len(c.losses) - c.claims.Instances()
			c.reserveAnywhere(c.sides, min(c.belowMinimum(), unreservedLosses))
		}
		for _, c := range peers {
			c.reserveAnywhere(c.sides, c.belowMinimum())
		}
		for _, c := range peers {
			c.displace(vs)
		}
	}
}

// reserveReplacements serves the replacements of ended and leaving instances, the steps of rollouts, and their runs.
func reserveReplacements(l *capacity.Ledger, claimants []*claimant) {
	reserveVacancies(claimants, func(c *claimant) int { return max(c.toReplace(), c.toRollOut()) })
	for _, c := range claimants {
		rolloutSides := slices.DeleteFunc(slices.Clone(c.sides), func(s group.Side) bool { return s == group.Old })
		c.reserveAnywhere(c.sides, c.toReplace())
		c.reserveAnywhere(rolloutSides, c.toRollOut())
		c.reserveForRun()
		if c.claims.Instances() > 0 { // a failed placement of another group may name this one
			l.Claimants = append(l.Claimants, c.claims)
		}
	}
}
