package scaling

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// crashLoop is the number of failures in a row from which a release displaces nothing.
const crashLoop = 2

// usefulness is what an instance does for its group's minimum.
type usefulness int

const (
	broken   usefulness = iota // unhealthy, or on a node that does not respond
	expected                   // starting, or outside the main pool of a traffic split
	serving
	usefulnesses
	// A watch's old instance counts toward no minimum.
	uncounted usefulness = -1
)

// victim is an instance that may be displaced.
type victim struct {
	*fsm.Instance
	owner      *view
	usefulness usefulness
	need       need
}

// victims are the unprotected instances of groups that are above their minimum and have no volumes. They are collected when the first
// claimant needs them, which on most passes is never.
type victims struct {
	views []*view
	// byNode is sorted in the order in which to displace.
	byNode map[string][]victim
	// spare is how far each group is above its minimum, counting the instances that are at least as useful as the index.
	spare map[*view]surplus
	// futile are the searches that have found nothing. They are not repeated: a pass only takes victims away.
	futile map[search]bool
	// withProtected is a second set that ignores protection, and only serves to name it as the obstacle.
	withProtected     *victims
	ignoresProtection bool
}

// search asks for victims on one node.
type search struct {
	node        *place
	need        need
	maxPriority int
}

// priority is that of the instance's group. A watch's old instance is below all groups.
func (v victim) priority() int {
	if v.usefulness == uncounted {
		return -1
	}
	return v.owner.group.Priority
}

type surplus [usefulnesses]int

// without returns the surplus after the stop of an instance, and whether the stop keeps the minimum.
func (s surplus) without(u usefulness) (rest surplus, isAllowed bool) {
	isAllowed = u == uncounted || s[u] > 0
	for k := range u + 1 {
		s[k]--
	}
	return s, isAllowed
}

func (v *view) usefulnessOf(i *fsm.Instance) usefulness {
	switch {
	case sick(i) || v.Avoid[i.Node] != "":
		return broken
	case !serves(i) || v.isRetained(i) || v.traffic.PoolOf(i) != v.traffic.Main():
		return expected
	}
	return serving
}

func (vs *victims) collect() {
	if vs.byNode != nil {
		return
	}

	vs.byNode, vs.spare, vs.futile = map[string][]victim{}, map[*view]surplus{}, map[search]bool{}
	for _, v := range vs.views {
		if v.control != nil && v.control.State.Active() && !v.isSettled && !v.isProtected(v.control) {
			vs.byNode[v.control.Node] = append(vs.byNode[v.control.Node], victim{v.control, v, uncounted, v.fleet.needOf(v.control)})
		}

		active := slices.Concat(v.own.usable, v.old.usable, v.baseline.usable, v.leaving)
		if v.group.Deleting || v.group.EveryNode || v.volumes != nil || len(active) <= v.group.MinSize {
			continue
		}

		spare := surplus{-v.group.MinSize, -v.group.MinSize, -v.group.MinSize}
		for _, i := range active {
			u := v.usefulnessOf(i)
			for k := range u + 1 {
				spare[k]++
			}
			if vs.ignoresProtection || !v.isProtected(i) {
				vs.byNode[i.Node] = append(vs.byNode[i.Node], victim{i, v, u, v.fleet.needOf(i)})
			}
		}
		vs.spare[v] = spare
	}

	for _, list := range vs.byNode {
		slices.SortFunc(list, func(a, b victim) int {
			return cmp.Or(cmp.Compare(a.priority(), b.priority()), cmp.Compare(a.usefulness, b.usefulness), cmp.Compare(b.ID, a.ID))
		})
	}
}

// on returns instances of a node, up to a priority, whose stop makes capacity for a need; nil if there are none.
// None of them could be spared.
func (vs *victims) on(p *place, n need, maxPriority int) []victim {
	if vs.futile[search{p, n, maxPriority}] {
		return nil
	}

	spare := map[*view]surplus{}
	var chosen []victim
	for _, v := range vs.byNode[p.node.Name] {
		if v.priority() > maxPriority {
			break
		}

		_, isAllowedAlone := vs.spare[v.owner].without(v.usefulness)
		if !isAllowedAlone {
			continue
		}
		if fitsWithout(p, n, []victim{v}) {
			return []victim{v}
		}

		left, isKnown := spare[v.owner]
		if !isKnown {
			left = vs.spare[v.owner]
		}
		left, isAllowed := left.without(v.usefulness)
		if !isAllowed {
			continue
		}

		spare[v.owner] = left
		chosen = append(chosen, v)
		if fitsWithout(p, n, chosen) {
			return fewestOf(p, n, chosen)
		}
	}

	vs.futile[search{p, n, maxPriority}] = true
	return nil
}

// protectedOn returns an instance of a node whose protection prevents a displacement, or nil.
func (vs *victims) protectedOn(p *place, n need, maxPriority int) *fsm.Instance {
	if vs.withProtected == nil {
		vs.withProtected = &victims{views: vs.views, ignoresProtection: true}
		vs.withProtected.collect()
	}

	for _, v := range vs.withProtected.on(p, n, maxPriority) {
		if v.owner.isProtected(v.Instance) {
			return v.Instance
		}
	}
	return nil
}

func fitsWithout(p *place, n need, list []victim) bool {
	after := *p
	for _, v := range list {
		after.freeing.add(v.need)
	}
	return after.fitsLater(n)
}

// fewestOf drops the victims that are not needed, the most valuable first.
func fewestOf(p *place, n need, list []victim) []victim {
	for k := len(list) - 1; k >= 0; k-- {
		others := slices.Delete(slices.Clone(list), k, k+1)
		if fitsWithout(p, n, others) {
			list = others
		}
	}
	return list
}

// displace stops instances of other groups until the claimant's minimum has reservations, or no more would help.
func (c *claimant) displace(vs *victims) {
	if c.belowMinimum() <= 0 || c.isSettled || c.fleet.state.Level() < fsm.LevelOperations {
		return
	}

	for _, s := range c.sides {
		if s.backoff.Failures >= crashLoop || s.backoff.Held > 0 || c.volumeObstacle(s.release, s.template) != "" {
			continue
		}

		for range min(c.unreserved(s), c.Limits.LaunchBurst) {
			if c.belowMinimum() <= 0 || !c.mayLaunchAnother(s) || !c.displaceFor(s, vs) {
				break
			}
		}
	}
}

// mayLaunchAnother reports whether the group's own limits allow a launch beyond those that have a reservation.
func (c *claimant) mayLaunchAnother(s *side) bool {
	room := c.room(s)
	return c.perNode != nil || c.reservations() < room+c.earlyStops(room)
}

// displaceFor reserves capacity for one instance of a side, and reports whether it could.
func (c *claimant) displaceFor(s *side, vs *victims) bool {
	leftOver := c.bestNode(s) // by an earlier displacement
	if leftOver != nil {
		return c.reserveCapacityOn(s, leftOver)
	}

	n := needOf(s.template)
	lost := those(c.losses, func(i *fsm.Instance) bool { return c.fleet.needOf(i).covers(n) })

	vs.collect()
	var best *place
	var chosen []victim
	for _, p := range c.nodesFor(s) {
		list := vs.on(p, n, c.maxVictimPriority(p, lost))
		if list != nil && (best == nil || cmp.Or(compareHarm(list, chosen), c.presence(s, p)-c.presence(s, best)) < 0) {
			best, chosen = p, list
		}
	}
	if best == nil {
		for _, p := range c.nodesFor(s) {
			s.protectedVictim = cmp.Or(s.protectedVictim, vs.protectedOn(p, n, c.maxVictimPriority(p, lost)))
		}
		return false
	}

	for _, v := range chosen {
		vs.stop(v, c.group)
	}
	c.out.displacesOn = append(c.out.displacesOn, best.node.Name)
	return c.reserveCapacityOn(s, best)
}

// maxVictimPriority is the highest priority that the claimant may displace on a node: its own, if that replaces
// a lost instance. An every-node group's instance can only be replaced on the node where it was lost.
func (c *claimant) maxVictimPriority(p *place, lost []*fsm.Instance) int {
	wasHere := func(i *fsm.Instance) bool { return i.Node == p.node.Name }
	if len(lost) > c.reservations() && (c.perNode == nil || slices.ContainsFunc(lost, wasHere)) {
		return c.group.Priority
	}
	return c.group.Priority - 1
}

// presence is how many instances and reservations a side has on a node.
func (c *claimant) presence(s *side, p *place) int {
	n := p.counts[c.group.Name]
	for _, r := range s.reserved {
		if r.place == p {
			n++
		}
	}
	return n
}

// compareHarm orders two sets of victims: the lower priority first, then fewer that serve, then fewer.
func compareHarm(a, b []victim) int {
	highest := func(list []victim) int { return list[len(list)-1].priority() }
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

// stop displaces an instance. It does not wait for a replacement: on a full fleet there would never be one.
func (vs *victims) stop(v victim, by *fsm.Group) {
	vs.spare[v.owner], _ = vs.spare[v.owner].without(v.usefulness)
	vs.byNode[v.Node] = slices.DeleteFunc(vs.byNode[v.Node], func(o victim) bool { return o.Instance == v.Instance })

	cause := fmt.Sprintf("displaced by group %s (priority %d), which is below its minimum of %d", by.Name, by.Priority, by.MinSize)
	v.owner.stopForCapacity([]*fsm.Instance{v.Instance}, fsm.StopInstances{Cause: cause, DisplacedBy: by.Name})
}

// stopForCapacity stops unprotected instances of any side, and makes their capacity available to reservations.
func (v *view) stopForCapacity(list []*fsm.Instance, c fsm.StopInstances) {
	for _, from := range []*[]*fsm.Instance{&v.own.usable, &v.old.usable, &v.baseline.usable, &v.leaving} {
		*from = those(*from, func(i *fsm.Instance) bool { return !slices.Contains(list, i) })
	}

	c.SpareProtected = true
	v.stopWith(list, c)
	v.expectFreeing(list)
}
