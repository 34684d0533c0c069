package claims

import (
	"cmp"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/budget"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
)

// usefulness is how much an instance does for its group's minimum.
type usefulness int

const (
	broken   usefulness = iota // unhealthy, or on a node that does not respond
	expected                   // starting, or outside the main pool of a traffic split
	serving
	usefulnesses
	uncounted usefulness = -1 // a watch's control, which counts toward no minimum
)

// usefulnessOf ranks an active instance of a group.
func usefulnessOf(m *member, i *fsm.Instance) usefulness {
	switch {
	case instance.IsSick(i) || m.Avoid[i.Node] != "":
		return broken
	case !i.Serves() || m.State.IsRetained(i) || m.Traffic.PoolOf(i) != m.Traffic.Main():
		return expected
	}
	return serving
}

// surplus is how far a group is above its minimum, for each level of usefulness. For example, surplus[serving] counts only
// the serving instances, and surplus[broken] counts all.
type surplus [usefulnesses]int

// without returns the surplus after the stop of an instance, and whether that stop keeps the minimum.
func (s surplus) without(u usefulness) (rest surplus, isAllowed bool) {
	isAllowed = u == uncounted || s[u] > 0
	for k := range u + 1 { // the instance counted at its own level and at all lower ones
		s[k]--
	}
	return s, isAllowed
}

// victim is an instance that may be displaced.
type victim struct {
	*fsm.Instance
	owner      *member
	usefulness usefulness
	need       capacity.Need
}

// priority returns the priority of the instance's group. A watch's control is below all groups.
func (v victim) priority() int {
	if v.usefulness == uncounted {
		return -1
	}
	return v.owner.Spec.Priority
}

// search asks for victims on one node, up to a priority, whose stop makes capacity for a need.
type search struct {
	node        *capacity.Node
	need        capacity.Need
	maxPriority int
}

// victims is an index of the instances that may be displaced. It is built by the first search, which most passes never make.
type victims struct {
	members []member
	// byNode is sorted in the order in which to displace.
	byNode map[string][]victim
	spare  map[*member]surplus
	// futile has the searches that found nothing. They are not repeated, because a pass only takes victims away.
	futile map[search]bool
	// withProtected is a second index that ignores protection. It only serves to name a protected instance as the obstacle.
	withProtected     *victims
	ignoresProtection bool
}

// build indexes the victims of all groups by node: the lowest priority first, then the least useful, then the newest.
func (vs *victims) build() {
	vs.byNode, vs.spare, vs.futile = map[string][]victim{}, map[*member]surplus{}, map[search]bool{}
	for k := range vs.members {
		vs.addGroup(&vs.members[k])
	}
	for _, list := range vs.byNode {
		slices.SortFunc(list, func(a, b victim) int {
			return cmp.Or(cmp.Compare(a.priority(), b.priority()), cmp.Compare(a.usefulness, b.usefulness), cmp.Compare(b.ID, a.ID))
		})
	}
}

// addGroup indexes a group's possible victims, and records its surplus. A watch's control is one, and so are the instances
// of a group that is above its minimum and can use other nodes. Protected instances are left out.
func (vs *victims) addGroup(m *member) {
	add := func(i *fsm.Instance, u usefulness) {
		vs.byNode[i.Node] = append(vs.byNode[i.Node], victim{i, m, u, m.Ledger.NeedOf(i)})
	}
	if m.Control != nil && !m.IsSettled && !m.IsProtected(m.Control) {
		add(m.Control, uncounted)
	}

	active, minimum := m.Active(), m.Spec.MinSize
	if m.Spec.Deleting || m.Spec.EveryNode || m.Volumes.Exist() || len(active) <= minimum {
		return
	}
	spare := surplus{-minimum, -minimum, -minimum}
	replaced := m.Leaving.Sorted(m.LeaveOrder).First(budget.Replaced(m.Group))
	for _, i := range active {
		if i.Serves() && slices.Contains(replaced, i) { // it is about to stop, so it cannot keep the minimum
			continue
		}

		u := usefulnessOf(m, i)
		for k := range u + 1 { // the instance counts at its own level and at all lower ones
			spare[k]++
		}
		if vs.ignoresProtection || !m.IsProtected(i) {
			add(i, u)
		}
	}
	vs.spare[m] = spare
}

// find returns the victims for a search, or nil. It collects a node's instances, the least valuable first, until the need
// fits. It skips an instance whose stop would take its group below the minimum.
func (vs *victims) find(q search) []victim {
	if vs.byNode == nil {
		vs.build()
	}
	if vs.futile[q] {
		return nil
	}

	spareAfterChosen := map[*member]surplus{}
	var chosen []victim
	for _, v := range vs.byNode[q.node.Name] {
		if v.priority() > q.maxPriority { // the list is sorted by priority
			break
		}
		if _, isAllowed := vs.spare[v.owner].without(v.usefulness); isAllowed && q.fitsWithout([]victim{v}) {
			return []victim{v} // one stop is enough
		}

		spare, isKnown := spareAfterChosen[v.owner]
		if !isKnown {
			spare = vs.spare[v.owner]
		}
		spare, isAllowed := spare.without(v.usefulness)
		if !isAllowed {
			continue
		}

		spareAfterChosen[v.owner] = spare
		chosen = append(chosen, v)
		if q.fitsWithout(chosen) {
			return q.fewestOf(chosen)
		}
	}

	vs.futile[q] = true
	return nil
}

// findProtected returns an instance whose protection makes a search fail, or nil.
func (vs *victims) findProtected(q search) *fsm.Instance {
	if vs.withProtected == nil {
		vs.withProtected = &victims{members: vs.members, ignoresProtection: true}
	}

	for _, v := range vs.withProtected.find(q) {
		if v.owner.IsProtected(v.Instance) {
			return v.Instance
		}
	}
	return nil
}

// fitsWithout reports whether the need fits on the node once some victims have ended.
func (q search) fitsWithout(list []victim) bool {
	freed := q.node.Freeing
	for _, v := range list {
		freed.Add(v.need)
	}
	return q.node.FitsAfter(freed, q.need)
}

// fewestOf drops the victims that are not needed, the most valuable first.
func (q search) fewestOf(list []victim) []victim {
	for k := len(list) - 1; k >= 0; k-- {
		if others := slices.Delete(slices.Clone(list), k, k+1); q.fitsWithout(others) {
			list = others
		}
	}
	return list
}

// stop displaces a victim. It does not wait for a replacement, because on a full fleet there would never be one.
func (vs *victims) stop(v victim, c fsm.StopInstances) {
	vs.spare[v.owner], _ = vs.spare[v.owner].without(v.usefulness)
	vs.byNode[v.Node] = slices.DeleteFunc(vs.byNode[v.Node], func(o victim) bool { return o.Instance == v.Instance })
	v.owner.decide().StopForCapacity(instance.List{v.Instance}, c)
}
