package group

import (
	"cmp"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
)

// StopOrder sorts a side's instances in the order in which to stop them. The criteria are, by weight: the least
// useful, the most crowded zone, the fewest sessions, the most crowded node, the fewest requests, and the newest.
func (g *Group) StopOrder(s Side) instance.Order { return g.StopOrderBeside(s, nil, nil) }

// StopOrderBeside is like [Group.StopOrder], but some instances of another side crowd their zones and nodes too.
// spared, unless it is nil, stops after all instances that are as useful.
func (g *Group) StopOrderBeside(s Side, others instance.List, spared *fsm.Instance) instance.Order {
	sessions := map[string]int{}
	if g.Spec.Service != nil {
		for _, slot := range g.State.SessionStats(g.Spec.Name).Slots {
			sessions[slot.Instance] += slot.Sessions
		}
	}
	requests := map[string]float64{} // read once, because the counts change while a list is sorted
	if g.InFlight != nil {
		for _, i := range g.Usable[s] {
			requests[i.ID] = g.InFlight(i.ID)
		}
	}

	// Each order extends an earlier one, and crowdedFirst inserts the crowding between its two orders.
	leastUseful := g.leastUsefulFirst(s)
	byUse := func(a, b *fsm.Instance) int {
		return cmp.Or(leastUseful(a, b), compare.FalseFirst(a == spared, b == spared))
	}
	bySessions := func(a, b *fsm.Instance) int { return cmp.Or(byUse(a, b), cmp.Compare(sessions[a.ID], sessions[b.ID])) }
	byRequests := func(a, b *fsm.Instance) int {
		return cmp.Or(bySessions(a, b), cmp.Compare(requests[a.ID], requests[b.ID]), b.LaunchedAt.Compare(a.LaunchedAt), cmp.Compare(b.ID, a.ID))
	}
	byNode := crowdedFirst(g.Usable[s], others, bySessions, byRequests, func(i *fsm.Instance) string { return i.Node })
	return crowdedFirst(g.Usable[s], others, byUse, byNode, func(i *fsm.Instance) string { return i.Zone })
}

// leastUsefulFirst puts protected instances last. Before them come, in this order: instances that do not serve yet,
// instances on a node that is not ready, instances that are not known to be good, and instances that fail their traffic
// check. A new instance is known to be good once it has baked, and an old one if it has the release to which the group
// would roll back.
func (g *Group) leastUsefulFirst(s Side) instance.Order {
	isKnownGood := func(i *fsm.Instance) bool {
		if s == Old {
			return i.Release() == g.Previous
		}
		return !g.IsUpdating || g.HasBaked(i)
	}
	return func(a, b *fsm.Instance) int {
		return cmp.Or(
			compare.FalseFirst(g.IsProtected(a), g.IsProtected(b)),
			cmp.Compare(instance.Readiness(a), instance.Readiness(b)),
			compare.FalseFirst(g.Ledger.IsReady(a.Node), g.Ledger.IsReady(b.Node)),
			compare.FalseFirst(isKnownGood(a), isKnownGood(b)),
			compare.FalseFirst(a.GetsTraffic(), b.GetsTraffic()),
		)
	}
}

// crowdedFirst returns an order that thins out crowded places (nodes or zones). It sorts by major, then by the number of
// instances that would stay in the same place, most first, and then by minor. The others stay in any case.
func crowdedFirst(list, others instance.List, major, minor instance.Order, placeOf func(*fsm.Instance) string) instance.Order {
	inPlace := map[string]int{}
	for _, i := range others {
		inPlace[placeOf(i)]++
	}

	outlivedBy := map[*fsm.Instance]int{} // how many instances of its place stop after it
	for _, i := range slices.Backward(list.Sorted(minor)) {
		outlivedBy[i] = inPlace[placeOf(i)]
		inPlace[placeOf(i)]++
	}
	return func(a, b *fsm.Instance) int {
		return cmp.Or(major(a, b), cmp.Compare(outlivedBy[b], outlivedBy[a]), minor(a, b))
	}
}

// LeaveOrder sorts leaving instances in the order in which to stop them: not serving, then on a down node, then unhealthy
// with a version that has not worked yet, then the oldest. So if both versions fail, the known one is left to recover.
func (g *Group) LeaveOrder(a, b *fsm.Instance) int {
	failsOnTrial := func(i *fsm.Instance) bool { return instance.IsSick(i) && g.IsTrying() && !g.IsOutdated(i) }
	return cmp.Or(
		cmp.Compare(instance.Readiness(a), instance.Readiness(b)),
		compare.FalseFirst(g.State.IsOnDownNode(b), g.State.IsOnDownNode(a)),
		compare.FalseFirst(failsOnTrial(b), failsOnTrial(a)),
		cmp.Compare(a.ID, b.ID),
	)
}
