package scaling

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// slot is one eligible node of an every-node group, with the group's instances on it.
//
//	          stop first                               with a surge
//	old ─► ending ─► empty ─► own          old ─► old and own ─own has baked─► own
//	                   └─► old, if own has just failed here and another node is next
type slot struct {
	*place
	// own and old are the usable instances of the two sides, and unhealthy is one to replace. Each may be nil.
	own, old, unhealthy *fsm.Instance
	// isEnding is set while an instance drains or stops here.
	isEnding bool
	// surplus counts the further active instances here.
	surplus int
	// isLaunching is set once this pass has chosen the node for a launch, which may have to wait.
	isLaunching bool
	// ownFailures and oldFailures count the launches of each side that have failed here since one has worked.
	ownFailures, oldFailures int
	// oldFailsSince is the time of the first of oldFailures, and lastStop when an instance last began to end here.
	oldFailsSince, lastStop time.Time
}

func (s *slot) isEmpty() bool {
	return s.own == nil && s.old == nil && s.unhealthy == nil && !s.isLaunching
}

func (s *slot) oldServes() bool { return s.old != nil && serves(s.old) }

// everyNode plans a group that has one instance on each eligible node. It replaces trim, fill and
// retire, which choose nodes freely; the sizes of the sides and the verdicts are those of any group.
type everyNode struct {
	*view
	slots []*slot
	// surplus are the active instances that have no slot: their node is not eligible, or has another one.
	surplus []*fsm.Instance
}

// withStrategy returns a group whose Update has the defaults of its placement and its volumes.
func withStrategy(s *fsm.State, g *fsm.Group) *fsm.Group {
	if !g.EveryNode && !s.NeedsVolumes(g) {
		return g
	}

	resolved := *g
	resolved.Update = s.StrategyOf(g)
	return &resolved
}

// sortIntoSlots gives each eligible node at most one usable instance of each side. All others are leaving.
func (v *view) sortIntoSlots() {
	if !v.group.EveryNode {
		return
	}

	e := &everyNode{view: v}
	byNode := map[string]*slot{}
	for _, name := range v.fleet.state.EligibleNodes(v.group) {
		byNode[name] = &slot{place: v.fleet.named[name]}
		e.slots = append(e.slots, byNode[name])
	}

	active := slices.Concat(v.own.usable, v.old.usable, v.baseline.usable, v.leaving)
	slices.SortFunc(active, func(a, b *fsm.Instance) int {
		return cmp.Or(falseFirst(sick(a), sick(b)), falseFirst(!v.isProtected(a), !v.isProtected(b)),
			cmp.Compare(victimRank(b), victimRank(a)), cmp.Compare(a.ID, b.ID))
	})
	v.own.usable, v.old.usable, v.baseline.usable, v.leaving = nil, nil, nil, nil
	for _, i := range active {
		e.assignSlot(byNode[i.Node], i)
	}

	for _, i := range v.all {
		s := byNode[i.Node]
		if s != nil {
			e.notePast(s, i)
		}
	}
	v.perNode = e
}

// assignSlot puts an active instance into its node's slot, which is nil if the node is not eligible.
func (e *everyNode) assignSlot(s *slot, i *fsm.Instance) {
	isUsable := !sick(i) || e.spared(i)
	switch {
	case s != nil && isUsable && !e.outdated(i) && s.own == nil:
		s.own = i
		e.own.usable = append(e.own.usable, i)
	case s != nil && isUsable && e.outdated(i) && s.old == nil:
		s.old = i
		e.old.usable = append(e.old.usable, i)
	case s != nil && s.isEmpty():
		s.unhealthy = i
		e.leaving = append(e.leaving, i)
	default:
		e.surplus = append(e.surplus, i)
		e.leaving = append(e.leaving, i)
		if s != nil {
			s.surplus++
		}
	}
}

// notePast records what has ended or is ending on a node. It gets the instances oldest first.
func (e *everyNode) notePast(s *slot, i *fsm.Instance) {
	if !i.State.Active() && !i.State.Terminal() {
		s.isEnding = true
	}
	if !i.State.Active() {
		s.lastStop = later(s.lastStop, i.Since)
	}
	if e.outdated(i) && hasFailed(i) && s.oldFailures == 0 {
		s.oldFailsSince = i.Since
	}

	failures := &s.ownFailures
	if e.outdated(i) {
		failures = &s.oldFailures
	}

	wasStable := !i.StableAt.IsZero() && !i.StableAt.After(e.fleet.now)
	switch {
	case wasStable, !i.HealthyAt.IsZero() && !hasFailed(i):
		*failures = 0
	case hasFailed(i):
		*failures++
	}
}

// plan stops and launches instances until each slot has one of the right release.
func (e *everyNode) plan() {
	e.stopSurplus()
	e.stopReplaced()
	e.fillOwn()
	e.fillOld()
	e.stopUnhealthy()
}

// release stops an instance, and takes it off its lists.
func (e *everyNode) release(i *fsm.Instance, cause string) {
	isIt := func(other *fsm.Instance) bool { return other == i }
	for _, list := range []*[]*fsm.Instance{&e.own.usable, &e.old.usable, &e.leaving} {
		*list = slices.DeleteFunc(slices.Clone(*list), isIt)
	}
	e.stop([]*fsm.Instance{i}, cause)
}

// vacate stops the instance that a field of a slot holds.
func (e *everyNode) vacate(s *slot, field **fsm.Instance, cause string) {
	e.release(*field, cause)
	*field = nil
	s.isEnding = true
}

// isHeld reports whether an instance is protected, and asks for a pass when that ends.
func (e *everyNode) isHeld(i *fsm.Instance) bool {
	if !e.isProtected(i) {
		return false
	}

	e.wakeAt(i.Protection.Until)
	return true
}

// stopReplaced leaves one instance on the nodes that have two: the new one once it has baked, or
// the old one if the rollout has failed.
func (e *everyNode) stopReplaced() {
	for _, s := range e.slots {
		switch {
		case s.own == nil || s.old == nil:
		case e.rolloutIs(fsm.RolloutFailed) && s.oldServes():
			e.vacate(s, &s.own, "its rollout has failed")
		case e.baked(s.own) && !e.isHeld(s.old):
			e.vacate(s, &s.old, "replaced by "+e.own.release.String())
		}
	}
}

// stopUnhealthy makes room for the replacements of unhealthy instances, a few at a time: a broken
// check must not empty the group.
func (e *everyNode) stopUnhealthy() {
	allowed := max(1, e.group.Desired/inFluxShare) - e.inFlux()
	for _, s := range e.slots {
		if s.unhealthy != nil && allowed > 0 && e.nodeObstacle(s, &e.own) == "" {
			e.vacate(s, &s.unhealthy, "unhealthy; its replacement starts on the same node")
			allowed--
		}
	}
}

// stopSurplus stops the instances that have no slot. Those that serve wait while others are starting,
// and on a draining node until it is otherwise empty, so that a log shipper sees the last lines.
func (e *everyNode) stopSurplus() {
	isStarting := len(e.surplus) > 0 && slices.ContainsFunc(e.slots, e.getsFirstInstance)
	for _, i := range e.surplus {
		k := slices.IndexFunc(e.slots, func(s *slot) bool { return s.node.Name == i.Node })
		switch {
		case e.isOnDrainingNode(i):
			holdsUpRollout := e.outdated(i) && len(e.old.usable) == 0
			if !serves(i) || holdsUpRollout || !e.fleet.hasOtherWork(i.Node) {
				e.release(i, fmt.Sprintf("node %s is drained", i.Node))
			}
		case serves(i) && isStarting:
		case k < 0:
			e.release(i, fmt.Sprintf("node %s is no longer eligible for the group", i.Node))
		case !serves(i) || !e.isHeld(i):
			e.release(i, fmt.Sprintf("node %s has another instance of the group", i.Node))
			e.slots[k].isEnding = true
			e.slots[k].surplus--
		}
	}
}

// getsFirstInstance reports whether a node without a serving instance is about to have one.
func (e *everyNode) getsFirstInstance(s *slot) bool {
	if s.ownFailures > 0 || s.old != nil || s.unhealthy != nil {
		return false
	}
	if s.own != nil {
		return s.own.Health == fsm.Unknown
	}
	return e.nodeObstacle(s, &e.own) == ""
}

// hasOtherWork reports whether a node has a run, or an instance of a group that does not run on every node.
func (f *Fleet) hasOtherWork(node string) bool {
	for _, r := range f.state.Runs.All() {
		if r.Node == node && !r.State.Terminal() {
			return true
		}
	}

	isHere := func(i *fsm.Instance) bool { return i.Node == node && !i.State.Terminal() }
	for name, g := range f.state.Groups.All() {
		if !g.EveryNode && f.volumeNodes[name] != node && slices.ContainsFunc(f.groups[name], isHere) {
			return true
		}
	}
	return false
}

// advice is the remedy for a rollout that cannot reach the remaining nodes.
func (e *everyNode) advice() string {
	fitsAlone := slices.ContainsFunc(e.slots, func(s *slot) bool { return s.own == nil && e.nodeObstacle(s, &e.own) == "" })
	return cmp.Or(e.stopFirst(fitsAlone), "; repair these nodes, or leave them out with --node-label")
}

// noEligibleNode says why an every-node group has size 0.
func noEligibleNode(g *fsm.Group) string {
	if g.IsPrivate() {
		return shorten(fmt.Sprintf("there is no ready node%s that can run it and has a private instance address", whereText(g)))
	}
	return shorten(fmt.Sprintf("there is no ready node%s that can run it", whereText(g)))
}
