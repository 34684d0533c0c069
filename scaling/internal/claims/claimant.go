package claims

import (
	"cmp"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
	"github.com/pacelinehq/paceline/scaling/internal/rollout"
)

// claimant is a group that lacks instances.
type claimant struct {
	*member
	claims *capacity.Claims
	// sides are the sides that lack instances, the group's own release first.
	sides []group.Side
	// size is the number of instances that count toward the group's minimum.
	size int
	// losses have failed, were lost or are on a down node, and have no successor. vacancies have left capacity to reuse.
	losses, vacancies instance.List
	// reused has the vacancies that have a reservation.
	reused map[*fsm.Instance]bool
	// candidates caches the nodes that may run each side.
	candidates [group.NumSides][]*capacity.Node
}

// newClaimant finds the sides for which a group needs capacity, and how far the group is from its minimum. It returns nil
// for a group that needs no capacity.
func newClaimant(m *member) *claimant {
	var sides []group.Side
	for s := range group.NumSides {
		if needsCapacity(m.Group, s) && mayClaim(m.Group, s) {
			sides = append(sides, s)
		}
	}
	if m.Spec.Deleting || (len(sides) == 0 && m.AwaitedRun == nil) {
		return nil
	}

	// An unhealthy instance on a ready node still counts toward the minimum, because its replacement can reuse its
	// capacity. So a broken health check displaces nothing.
	isGone := func(i *fsm.Instance) bool {
		return m.State.IsRetained(i) || (instance.IsSick(i) && !m.Ledger.IsReady(i.Node))
	}
	size := m.NumActive() - m.Leaving.Count(isGone)
	if m.Spec.EveryNode { // each empty node puts it one below its minimum
		size = m.Spec.MinSize - len(emptyNodes(m.Group))
	}

	return &claimant{
		member: m, claims: m.Ledger.ClaimsOf(m.Spec.Name), sides: sides, size: size,
		losses:    append(Unreplaced(m.Group, isLoss), m.Leaving.Where(m.State.IsRetained)...),
		vacancies: vacancies(m.Group), reused: map[*fsm.Instance]bool{},
	}
}

// mayClaim reports whether a side would launch in scarce capacity. A held rollout launches only the old release, and a
// rollout near its end only the new one, as long as it may launch that.
func mayClaim(g *group.Group, s group.Side) bool {
	if s == group.Old {
		triesOwn := g.Missing(group.Own) > 0 && g.Sources[group.Own].Backoff.Held == 0
		return !triesOwn || !rollout.IsNearEnd(g)
	}
	return !g.IsHeld()
}

// emptyNodes returns the eligible nodes on which an every-node group has no instance. The group reserves only these nodes.
func emptyNodes(g *group.Group) map[*capacity.Node]bool {
	empty := map[*capacity.Node]bool{}
	for _, s := range g.Slots {
		if s.IsEmpty() {
			empty[s.Node] = true
		}
	}
	return empty
}

// belowBase returns how many more reservations bring a rollout back to its base size.
func (c *claimant) belowBase() int {
	if !rollout.IsReplacing(c.Group) {
		return 0
	}
	return rollout.BaseSize(c.Group) - c.size - c.claims.Instances()
}

// belowMinimum returns how many more reservations bring the group to its minimum.
func (c *claimant) belowMinimum() int { return c.Spec.MinSize - c.size - c.claims.Instances() }

// toReplace returns how many more reservations make up for instances that have ended or are leaving. The first instance of a
// group that wakes from size 0 counts as a replacement.
func (c *claimant) toReplace() int {
	stopped := len(c.vacancies) - c.vacancies.Count(isLoss)
	leaving := len(c.Leaving) - c.Leaving.Count(c.State.IsRetained) // retained instances are among the losses
	toWakeUp := 1 - c.size
	replacements := len(c.losses) + leaving + stopped
	return max(replacements, toWakeUp) - c.claims.Instances()
}

// toRollOut returns how many more reservations the rollout's present step needs.
func (c *claimant) toRollOut() int {
	if !c.IsUpdating {
		return 0
	}
	return c.unreserved(group.Own) + c.unreserved(group.Baseline)
}

// unreserved returns how many of a side's missing instances have no reservation.
func (c *claimant) unreserved(s group.Side) int { return max(0, c.Missing(s)-c.claims.Sides[s].Len()) }

// nodesFor returns the nodes that may run one more instance of a side, whether or not they are full. For an every-node
// group, these are the nodes on which it has neither an instance nor a reservation.
func (c *claimant) nodesFor(s group.Side) []*capacity.Node {
	if c.candidates[s] == nil {
		c.candidates[s] = c.Ledger.Candidates(c.Spec, c.Sources[s].Template)
	}
	if !c.Spec.EveryNode {
		return c.candidates[s]
	}

	empty, own, old := emptyNodes(c.Group), c.claims.Sides[group.Own].ByNode(), c.claims.Sides[group.Old].ByNode()
	return slices.DeleteFunc(slices.Clone(c.candidates[s]), func(n *capacity.Node) bool { return !empty[n] || own[n]+old[n] > 0 })
}

func (c *claimant) reserve(s group.Side, n *capacity.Node) {
	c.claims.Sides[s].Reserve(n, needOf(c.Group, s))
}

// reserveVacancy reserves the node that an instance has left, for the first side that can use it.
func (c *claimant) reserveVacancy(left *fsm.Instance) {
	n := c.Ledger.Node(left.Node)
	for _, s := range c.sides {
		if c.unreserved(s) > 0 && slices.Contains(c.nodesFor(s), n) && n.FitsLater(needOf(c.Group, s)) {
			c.reserve(s, n)
			c.reused[left] = true
			return
		}
	}
}

// reserveAnywhere reserves nodes for up to count missing instances in total. It serves the sides in order.
func (c *claimant) reserveAnywhere(sides []group.Side, count int) {
	for _, s := range sides {
		for ; count > 0 && c.unreserved(s) > 0; count-- {
			n := c.bestNodeFor(s)
			if n == nil {
				break
			}
			c.reserve(s, n)
		}
	}
}

func (c *claimant) bestNodeFor(s group.Side) *capacity.Node {
	return c.bestNode(c.nodesFor(s), &c.claims.Sides[s], needOf(c.Group, s))
}

// bestNode returns a node on which an instance fits now, or else later, or nil. It spreads a claim's reservations over
// the nodes, so that they do not fill a node that another group depends on.
func (c *claimant) bestNode(nodes []*capacity.Node, claim *capacity.Claim, need capacity.Need) (best *capacity.Node) {
	reserved := claim.ByNode()
	order := func(a, b *capacity.Node) int {
		return cmp.Or(
			compare.FalseFirst(!a.Fits(need), !b.Fits(need)),
			cmp.Compare(a.Counts[c.Spec.Name]+reserved[a], b.Counts[c.Spec.Name]+reserved[b]),
			cmp.Compare(b.FreeShare(), a.FreeShare()),
		)
	}

	for _, n := range nodes {
		if n.FitsLater(need) && (best == nil || order(n, best) < 0) {
			best = n
		}
	}
	return best
}

// reserveForRun reserves a node for the run that the group's rollout waits for.
func (c *claimant) reserveForRun() {
	if c.AwaitedRun == nil || c.StartWait != "" || !c.State.MayPlace(c.AwaitedRun) {
		return
	}
	t := c.Ledger.TemplateOfRun(c.AwaitedRun)
	if t == nil {
		return
	}
	if n := c.bestNode(c.Ledger.Candidates(c.Spec, t), &c.claims.Run, capacity.NeedOf(t)); n != nil {
		c.claims.Run.Reserve(n, capacity.NeedOf(t))
	}
}
