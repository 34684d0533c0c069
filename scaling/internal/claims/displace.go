package claims

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/budget"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
	"github.com/pacelinehq/paceline/scaling/internal/group"
)

// crashLoop is the number of failures in a row from which a release displaces nothing.
const crashLoop = 2

// displace stops instances of other groups until the claimant's minimum has reservations, or no more stops would help. It
// displaces nothing for a release that keeps failing or cannot launch, because the stops would be in vain.
func (c *claimant) displace(vs *victims) {
	if c.belowMinimum() <= 0 || c.IsSettled {
		return
	}

	for _, s := range c.sides {
		source := &c.Sources[s]
		isFailing := source.Backoff.Failures >= crashLoop || source.Backoff.Held > 0
		if !isFailing && c.Volumes.LaunchObstacle(source.Release, source.Template) == "" {
			c.displaceFor(s, vs)
		}
	}
}

// displaceFor reserves nodes for the missing instances of one side, and stops the victims that are in their way.
func (c *claimant) displaceFor(s group.Side, vs *victims) {
	for range min(c.unreserved(s), c.Limits.LaunchBurst) {
		if c.belowMinimum() <= 0 || !c.mayLaunchAnother(s) {
			return
		}
		if leftOver := c.bestNodeFor(s); leftOver != nil { // an earlier displacement has freed more than it needed
			c.reserve(s, leftOver)
			continue
		}

		node, chosen := c.chooseVictims(s, vs)
		if node == nil {
			c.claims.Sides[s].BlockedBy = c.protectedVictim(s, vs)
			return
		}
		cause := fmt.Sprintf("displaced by group %s (priority %d), which is below its minimum of %d", c.Spec.Name, c.Spec.Priority, c.Spec.MinSize)
		for _, v := range chosen {
			vs.stop(v, fsm.StopInstances{Cause: cause, DisplacedBy: c.Spec.Name})
		}
		d := c.decide()
		d.ReliesOn = append(d.ReliesOn, node.Name)
		c.reserve(s, node)
	}
}

// mayLaunchAnother reports whether the group's own limits allow a launch beyond those that have a reservation.
func (c *claimant) mayLaunchAnother(s group.Side) bool {
	headroom := budget.Headroom(c.Group, s)
	return c.Spec.EveryNode || c.claims.Instances() < headroom+budget.EarlyStops(c.Group, headroom)
}

// chooseVictims returns the node on which capacity for one instance of a side costs least, and the instances to stop
// there. Of equal nodes it takes the one with the fewest instances of the claimant. It returns nil if no stop helps.
func (c *claimant) chooseVictims(s group.Side, vs *victims) (best *capacity.Node, chosen []victim) {
	reserved := c.claims.Sides[s].ByNode()
	presence := func(n *capacity.Node) int { return n.Counts[c.Spec.Name] + reserved[n] }
	for _, q := range c.searches(s) {
		list := vs.find(q)
		if list == nil || (s == group.Old && c.cancelsStandIn(q.node, list)) {
			continue
		}
		if best == nil || cmp.Or(compareHarm(list, chosen), presence(q.node)-presence(best)) < 0 {
			best, chosen = q.node, list
		}
	}
	return best, chosen
}

// cancelsStandIn reports whether victims would stop in vain for an old instance. Once a new instance would fit in place of the
// group's instances on the node, the rollout wants no stand-in any more. The victims would return, and be displaced again.
func (c *claimant) cancelsStandIn(n *capacity.Node, list []victim) bool {
	if c.unreserved(group.Old) > c.StandIns || !slices.Contains(c.nodesFor(group.Own), n) {
		return false
	}

	need, freed := needOf(c.Group, group.Own), n.Freeing
	for _, v := range list {
		freed.Add(v.need)
	}
	for range c.claims.Sides[group.Old].ByNode()[n] {
		freed.Add(needOf(c.Group, group.Old))
	}
	if n.FitsAfter(freed, need) { // a new instance uses the capacity instead
		return false
	}

	for _, i := range c.Active() {
		if i.Node == n.Name {
			freed.Add(c.Ledger.NeedOf(i))
		}
	}
	return n.FitsAfter(freed, need)
}

// protectedVictim returns an instance whose protection prevents a displacement for a side, or nil.
func (c *claimant) protectedVictim(s group.Side, vs *victims) (found *fsm.Instance) {
	for _, q := range c.searches(s) {
		found = cmp.Or(found, vs.findProtected(q))
	}
	return found
}

// searches returns a search for victims on each node that may run a side. A group displaces lower priorities, and also
// its own priority if it replaces a lost instance. An every-node group can only replace one on the node where it was lost.
func (c *claimant) searches(s group.Side) []search {
	need, nodes := needOf(c.Group, s), c.nodesFor(s)
	// A loss justifies only a replacement that is no larger than the lost instance.
	lost := c.losses.Where(func(i *fsm.Instance) bool { return c.Ledger.NeedOf(i).IsEnoughFor(need) })

	list := make([]search, len(nodes))
	for k, n := range nodes {
		list[k] = search{node: n, need: need, maxPriority: c.Spec.Priority - 1}
		wasHere := func(i *fsm.Instance) bool { return i.Node == n.Name }
		if len(lost) > c.claims.Instances() && (!c.Spec.EveryNode || lost.Any(wasHere)) {
			list[k].maxPriority = c.Spec.Priority
		}
	}
	return list
}

// compareHarm orders two sets of victims: the lower priority first, then fewer that serve, then fewer.
func compareHarm(a, b []victim) int {
	highest := func(list []victim) int { return list[len(list)-1].priority() } // victims are sorted by priority
	busy := func(list []victim) (n int) {
		for _, v := range list {
			if v.usefulness == serving {
				n++
			}
		}
		return n
	}
	return cmp.Or(highest(a)-highest(b), busy(a)-busy(b), len(a)-len(b))
}
