package scaling

import (
	"cmp"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// claimant is a group that lacks instances, while capacity is reserved.
type claimant struct {
	*view
	// sides are those that lack instances, the group's own release first.
	sides []*side
	// size is the number of instances that count toward the group's minimum.
	size      int
	losses    []*fsm.Instance
	vacancies []*fsm.Instance
	// reused are the vacancies that have a reservation.
	reused map[*fsm.Instance]bool
	// nodes caches the nodes that may run each side.
	nodes map[*side][]*place
}

// reserveCapacity reserves nodes for missing instances, strongest claim first, and displaces instances where
// that is allowed. Growth gets no reservation: it is placed in what is left. Views are sorted by priority.
//
//  1. A group with volumes keeps its capacity on their node.
//  2. A rollout keeps the capacity that it has freed itself, up to its base size.
//  3. Groups below their minimum, by priority. They may displace.
//  4. Replacements and rollouts, by priority.
//
// Within each step, a node that a group has just vacated goes to that group.
func reserveCapacity(f *Fleet, views []*view) {
	var claimants []*claimant
	for _, v := range views {
		c := newClaimant(v)
		if c != nil {
			claimants = append(claimants, c)
		}
	}
	if len(claimants) == 0 && len(f.volumeNodes) == 0 {
		return
	}

	for _, v := range views {
		v.expectFreeing(v.ending)
	}
	for _, v := range views {
		v.reserveForVolumes()
	}
	reserveVacancies(claimants, (*claimant).belowBase)

	victims := victims{views: views}
	for rest := claimants; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].group.Priority == rest[0].group.Priority {
			n++
		}
		reserveMinimums(rest[:n], &victims)
		rest = rest[n:]
	}

	reserveVacancies(claimants, func(c *claimant) int { return max(c.toReplace(), c.toRollOut()) })
	for _, c := range claimants {
		c.reserveAnywhere(c.sides, c.toReplace())
		c.reserveAnywhere(slices.DeleteFunc(slices.Clone(c.sides), func(s *side) bool { return s == &c.old }), c.toRollOut())
		c.reserveForRun()
		if c.reservations() > 0 {
			f.claimants = append(f.claimants, c.view)
		}
	}
}

// reserveMinimums serves groups of one priority. Those that have lost instances go before those that never had them.
func reserveMinimums(peers []*claimant, victims *victims) {
	reserveVacancies(peers, (*claimant).belowMinimum)

	for _, c := range peers {
		c.reserveAnywhere(c.sides, min(c.belowMinimum(), len(c.losses)-c.reservations()))
	}
	for _, c := range peers {
		c.reserveAnywhere(c.sides, c.belowMinimum())
	}
	for _, c := range peers {
		c.displace(victims)
	}
}

// newClaimant returns nil for a group that needs no capacity.
func newClaimant(v *view) *claimant {
	if v.group.Deleting {
		return nil
	}

	var sides []*side
	for _, s := range []*side{&v.own, &v.old, &v.baseline} {
		isHeld := s != &v.old && v.isHeld()
		if v.missing(s) > 0 && needOf(s.template) != (need{}) && !isHeld {
			sides = append(sides, s)
		}
	}
	if len(sides) == 0 && v.awaitedRun == nil {
		return nil
	}

	// An unhealthy instance counts while its own capacity can take its replacement: a broken check displaces nothing.
	isGone := func(i *fsm.Instance) bool { return v.isRetained(i) || (sick(i) && !v.fleet.ready(i.Node)) }
	size := v.usable() + len(v.leaving) + v.lingering - count(v.leaving, isGone)
	if v.perNode != nil {
		size = v.group.MinSize - len(v.perNode.emptyNodes())
	}

	return &claimant{
		view: v, sides: sides, size: size,
		losses: append(v.unreplaced(isLoss), those(v.leaving, v.isRetained)...), vacancies: v.vacancies(),
		reused: map[*fsm.Instance]bool{}, nodes: map[*side][]*place{},
	}
}

// expectFreeing counts the capacity of ending instances as soon to be free, unless they may never end.
func (v *view) expectFreeing(list []*fsm.Instance) {
	for _, i := range list {
		p := v.fleet.named[i.Node]
		if p != nil && !v.isOverdue(i) && !v.fleet.state.IsStranded(i) {
			p.freeing.add(v.fleet.needOf(i))
		}
	}
}

func (c *claimant) reservations() int {
	return len(c.own.reserved) + len(c.old.reserved) + len(c.baseline.reserved)
}

// belowBase is how many more reservations bring a rollout back to its base size.
func (c *claimant) belowBase() int {
	if !c.isReplacing() {
		return 0
	}
	return c.baseSize() - c.size - c.reservations()
}

// belowMinimum is how many more reservations bring the group to its minimum.
func (c *claimant) belowMinimum() int { return c.group.MinSize - c.size - c.reservations() }

// toReplace is how many more reservations make up for instances that have ended or are leaving. The first
// instance of a group that wakes up counts as one.
func (c *claimant) toReplace() int {
	stopped := count(c.vacancies, func(i *fsm.Instance) bool { return !isLoss(i) })
	leaving := len(c.leaving) - count(c.leaving, c.isRetained) // those are among the losses
	return max(len(c.losses)+leaving+stopped, 1-c.size) - c.reservations()
}

// toRollOut is how many more reservations the rollout's present step needs.
func (c *claimant) toRollOut() int {
	if !c.updating {
		return 0
	}
	return c.unreserved(&c.own) + c.unreserved(&c.baseline)
}

// unreserved is how many of a side's missing instances have no reservation.
func (c *claimant) unreserved(s *side) int { return max(0, c.missing(s)-len(s.reserved)) }

// nodesFor returns the nodes that may run one more instance of a side, full or not.
func (c *claimant) nodesFor(s *side) []*place {
	list, isKnown := c.nodes[s]
	if !isKnown {
		list = c.fleet.candidates(c.group, s.template)
		c.nodes[s] = list
	}
	if c.perNode == nil || s == &c.run {
		return list
	}

	empty := c.perNode.emptyNodes()
	for _, r := range slices.Concat(c.own.reserved, c.old.reserved) {
		delete(empty, r.place)
	}
	return slices.DeleteFunc(slices.Clone(list), func(p *place) bool { return !empty[p] })
}

// reserveVacancies gives groups the nodes that they have vacated, as long as they want more. The newest vacancy
// goes first: the capacity of an older one on the same node may have been taken since.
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
		return cmp.Or(falseFirst(a.left.State.Terminal(), b.left.State.Terminal()), b.left.Since.Compare(a.left.Since))
	})

	for _, v := range list {
		if !v.owner.reused[v.left] && wanted(v.owner) > 0 {
			v.owner.reused[v.left] = v.owner.reserveVacancy(v.left)
		}
	}
}

// reserveVacancy reserves the node that an instance has left, and reports whether it did.
func (c *claimant) reserveVacancy(left *fsm.Instance) bool {
	p := c.fleet.named[left.Node]
	for _, s := range c.sides {
		if c.unreserved(s) > 0 && slices.Contains(c.nodesFor(s), p) && c.reserveCapacityOn(s, p) {
			return true
		}
	}
	return false
}

// reserveAnywhere reserves up to n instances of these sides, each side as far as it fits.
func (c *claimant) reserveAnywhere(sides []*side, n int) {
	for _, s := range sides {
		for n > 0 && c.unreserved(s) > 0 {
			p := c.bestNode(s)
			if p == nil {
				break
			}

			c.reserveCapacityOn(s, p)
			n--
		}
	}
}

// bestNode returns a node that fits an instance now, or else later, or nil. It spreads reservations as
// launches are spread, so that they keep no other group from a node.
func (c *claimant) bestNode(s *side) *place {
	name, n := c.group.Name, needOf(s.template)
	reserved := map[*place]int{}
	for _, r := range s.reserved {
		reserved[r.place]++
	}

	order := func(a, b *place) int {
		return cmp.Or(
			falseFirst(!a.fitsNow(n), !b.fitsNow(n)),
			cmp.Compare(a.counts[name]+reserved[a], b.counts[name]+reserved[b]),
			cmp.Compare(b.freeShare(), a.freeShare()),
		)
	}

	var best *place
	for _, p := range c.nodesFor(s) {
		if p.fitsLater(n) && (best == nil || order(p, best) < 0) {
			best = p
		}
	}
	return best
}

// reserveForRun reserves a node for the run that a rollout waits for.
func (c *claimant) reserveForRun() {
	if c.awaitedRun == nil || c.startWait != "" || !c.fleet.state.MayPlace(c.awaitedRun) {
		return
	}

	c.run.template = c.fleet.templateOfRun(c.awaitedRun)
	if c.run.template == nil {
		return
	}

	p := c.bestNode(&c.run)
	if p != nil {
		c.reserveCapacityOn(&c.run, p)
	}
}
