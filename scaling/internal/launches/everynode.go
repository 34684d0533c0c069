package launches

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/budget"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
	"github.com/pacelinehq/paceline/scaling/internal/reason"
	"github.com/pacelinehq/paceline/scaling/internal/rollout"
)

// everyNode builds the decision of [EveryNode]. Its Group and its slots point into the decision's After, so each step
// sees the stops and launches of the steps before.
type everyNode struct {
	*group.Group
	decision *group.Decision
	slots    []*group.Slot
}

// EveryNode stops and launches instances until each eligible node has one of the right release (ADR 41).
//
//	          stop first                               with a surge
//	old ─► ending ─► empty ─► own          old ─► old and own ─own has baked─► own
//	                   └─► old, if own has just failed here and another node is next
func EveryNode(g *group.Group) group.Decision {
	d := group.Unchanged(g)
	d.After.Slots = slices.Clone(g.Slots)
	e := everyNode{Group: &d.After, decision: &d}
	for k := range e.Slots {
		e.slots = append(e.slots, &e.Slots[k])
	}

	// Free the group's reservations, so that its launches can use the capacity.
	claims := g.Ledger.ClaimsOf(g.Spec.Name)
	reserved := [][]*capacity.Node{group.Own: claims.Sides[group.Own].Cancel(), group.Old: claims.Sides[group.Old].Cancel()}
	e.stopSurplus()
	e.stopReplaced()
	e.fillOwn()
	e.fillOld()
	e.stopUnhealthy()

	for s, nodes := range reserved {
		for _, n := range nodes {
			if !slices.Contains(d.Placement.Nodes, n.Name) { // a node that gets no launch stays reserved
				claims.Sides[s].Reserve(n, capacity.NeedOf(g.Sources[s].Template))
			}
		}
	}
	return d
}

// vacate stops an instance on a slot's node, and takes it out of the slot.
func (e everyNode) vacate(s *group.Slot, i *fsm.Instance, cause string) {
	e.decision.Stop(instance.List{i}, cause)
	s.IsEnding = true
	switch i {
	case s.Own:
		s.Own = nil
	case s.Old:
		s.Old = nil
	case s.Unhealthy:
		s.Unhealthy = nil
	default:
		s.Surplus--
	}
}

// awaitProtection asks for a pass when an instance's protection ends.
func (e everyNode) awaitProtection(i *fsm.Instance) { e.decision.WakeAt(e.Protections[i].Until) }

// stopSurplus stops the instances that have no slot: their node is not eligible, or has another instance. Serving ones wait
// while other nodes start their first instance. On a draining node they wait until the node is otherwise empty, so that a
// log shipper sees the last lines.
func (e everyNode) stopSurplus() {
	isStarting := len(e.Surplus) > 0 && slices.ContainsFunc(e.slots, e.getsFirstInstance)
	for _, i := range e.Surplus {
		slot := slices.IndexFunc(e.slots, func(s *group.Slot) bool { return s.Node.Name == i.Node })
		switch {
		case e.IsOnDrainingNode(i):
			holdsUpRollout := e.IsOutdated(i) && len(e.Usable[group.Old]) == 0
			if !i.Serves() || holdsUpRollout || !hasOtherWork(e.Ledger, i.Node) {
				e.decision.Stop(instance.List{i}, fmt.Sprintf("node %s is drained", i.Node))
			}
		case i.Serves() && isStarting: // it stays until the starting instances serve
		case slot < 0: // the node has no slot
			e.decision.Stop(instance.List{i}, fmt.Sprintf("node %s is no longer eligible for the group", i.Node))
		case i.Serves() && e.IsProtected(i):
			e.awaitProtection(i)
		default:
			e.vacate(e.slots[slot], i, fmt.Sprintf("node %s has another instance of the group", i.Node))
		}
	}
}

// getsFirstInstance reports whether a node without a serving instance is about to have one.
func (e everyNode) getsFirstInstance(s *group.Slot) bool {
	if s.OwnFailures > 0 || s.Old != nil || s.Unhealthy != nil {
		return false
	}
	if s.Own != nil { // it is starting until its first health check
		return s.Own.Health == fsm.Unknown
	}
	return e.SlotObstacle(s, group.Own) == ""
}

// hasOtherWork reports whether a node has a run, or an instance that a drain moves away. A drain moves neither the instances
// of every-node groups nor instances whose volumes are on the node.
func hasOtherWork(l *capacity.Ledger, node string) bool {
	for _, r := range l.State.Runs.All() {
		if r.Node == node && !r.State.Terminal() {
			return true
		}
	}

	isHere := func(i *fsm.Instance) bool { return i.Node == node && !i.State.Terminal() }
	for name, g := range l.State.Groups.All() {
		if !g.EveryNode && l.VolumeNodes[name] != node && l.Instances[name].Any(isHere) {
			return true
		}
	}
	return false
}

// stopReplaced leaves one instance on each node that has two: the new one once it has baked, or the old one if the
// rollout has failed.
func (e everyNode) stopReplaced() {
	for _, s := range e.slots {
		switch {
		case s.Own == nil || s.Old == nil:
		case e.RolloutIs(fsm.RolloutFailed) && s.OldServes():
			e.vacate(s, s.Own, "its rollout has failed")
		case e.HasBaked(s.Own):
			e.replaceOld(s)
		}
	}
}

// replaceOld stops a slot's old instance, or waits for the end of its protection.
func (e everyNode) replaceOld(s *group.Slot) {
	if e.IsProtected(s.Old) {
		e.awaitProtection(s.Old)
		return
	}
	e.vacate(s, s.Old, "replaced by "+e.Spec.Release().String())
}

// stopUnhealthy stops unhealthy instances so that their replacements can start. It stops only a few at a time, because a
// broken check must not empty the group.
func (e everyNode) stopUnhealthy() {
	e.decision.WakeAt(budget.NextReady(e.Group))
	allowed := budget.Disruptions(e.Group)
	for _, s := range e.slots {
		if s.Unhealthy != nil && allowed > 0 && e.SlotObstacle(s, group.Own) == "" {
			e.vacate(s, s.Unhealthy, "unhealthy; its replacement starts on the same node")
			allowed--
		}
	}
}

// fillOwn brings the group's release to as many nodes as the rollout allows. On a node with an old instance, the new one
// starts beside it within maxSurge, or else the old one stops first within maxUnavailable. The placement names the nodes
// that cannot get the release.
func (e everyNode) fillOwn() {
	missing := e.Want[group.Own] - len(e.Usable[group.Own])
	if e.Sources[group.Own].Template == nil || missing <= 0 {
		return
	}

	pending, blocked := e.lackingOwn()
	next := pending[:min(missing, len(pending))]
	allowance := e.allowance(group.Own, len(next))
	mayStop, mayAdd := e.stopsAndSurgeLeft()
	if !rollout.DropsBadVersion(e.Group) { // mayStop grows as instances bake
		e.decision.WakeAt(e.NextBake(group.Own))
	}

	var p capacity.Placement
	for k, s := range next {
		s.IsLaunching = true // even if the launch has to wait, so that fillOld leaves the node empty
		switch {
		case k >= allowance.Launches: // the back-off or the launch rate holds it
		case s.Old == nil && e.canStart(s, group.Own):
			p.Nodes = append(p.Nodes, s.Node.Name)
		case s.Old == nil: // the node waits for an instance to terminate
		case mayAdd > 0 && e.canStart(s, group.Own): // start beside the old instance
			p.Nodes = append(p.Nodes, s.Node.Name)
			mayAdd--
		case mayStop > 0 || !s.OldServes(): // stop the old instance first
			e.replaceOld(s)
			if s.Old == nil { // it was not protected
				mayStop--
			}
		}
	}

	if len(pending) == 0 || !e.IsUpdating { // a rollout reports the blocked nodes only when no other is left
		p.Causes, p.Reason = blocked, reason.Shorten(capacity.CausesText(blocked))
		for _, c := range blocked {
			p.Unplaced += len(c.Nodes)
		}
	}
	e.launch(group.Own, p, allowance.IsTrial)
}

// lackingOwn returns the slots that can get the group's release, the next one first, and the obstacles of the others.
// Nodes where the release has failed come last, so that one faulty node neither blocks nor condemns a version.
func (e everyNode) lackingOwn() (pending []*group.Slot, blocked []capacity.Cause) {
	for _, s := range e.slots {
		if s.Own != nil || s.Unhealthy != nil {
			continue
		}

		obstacle := e.SlotObstacle(s, group.Own)
		if obstacle == "" && s.OldServes() && e.Spec.Update.MaxUnavailable == 0 { // it must fit beside the old instance
			obstacle = s.Node.Lacks(e.Sources[group.Own].Template)
		}
		switch {
		case obstacle != "":
			blocked = capacity.WithCause(blocked, obstacle, s.Node.Name)
		case s.Old != nil && e.IsProtected(s.Old) && !e.canStart(s, group.Own):
			e.awaitProtection(s.Old)
		default:
			pending = append(pending, s)
		}
	}

	slices.SortStableFunc(pending, func(a, b *group.Slot) int {
		return cmp.Or(compare.FalseFirst(e.canWait(a), e.canWait(b)), a.OwnFailures-b.OwnFailures, compare.FalseFirst(a.OldServes(), b.OldServes()))
	})
	return pending, blocked
}

// canWait reports whether a node loses nothing by getting the new release later: it runs the old release, could run it, or
// was broken before. On a node where both releases fail, they take turns.
func (e everyNode) canWait(s *group.Slot) bool {
	isOldsTurn := s.OldFailures < max(1, s.OwnFailures)
	return s.Old != nil || e.wasBroken(s) || (isOldsTurn && e.SlotObstacle(s, group.Old) == "")
}

// wasBroken reports whether a node could not run the group even before the rollout began. Such a node does not count
// against maxUnavailable. A node that the rollout has emptied counts, so that an outage cannot empty all nodes.
func (e everyNode) wasBroken(s *group.Slot) bool {
	if e.Rollout == nil {
		return false
	}
	if s.OldFailures > 0 { // broken, if the old release already failed here
		return s.OldFailsSince.Before(e.Rollout.StartedAt)
	}

	// Otherwise broken, if the node has an obstacle although the rollout has stopped nothing here.
	return s.LastStop.Before(e.Rollout.StartedAt) && e.SlotObstacle(s, group.Own) != ""
}

// canStart reports whether an instance of a side can start on a slot's node now.
func (e everyNode) canStart(s *group.Slot, side group.Side) bool {
	t := e.Sources[side].Template
	isVacant := !s.IsEnding && s.Old == nil && s.Surplus == 0
	return (isVacant || !e.StopsFirst()) && e.Ledger.Barred(s.Node, e.Spec, t) == "" && s.Node.Fits(capacity.NeedOf(t))
}

// stopsAndSurgeLeft returns what is left of maxUnavailable and of maxSurge: how many more serving old instances may stop, and on how
// many more nodes a new instance may start beside the old one.
func (e everyNode) stopsAndSurgeLeft() (mayStop, mayAdd int) {
	if rollout.DropsBadVersion(e.Group) {
		return len(e.slots), 0
	}

	mayStop, mayAdd = e.Spec.Update.MaxUnavailable, e.Surge()
	for _, s := range e.slots {
		isAvailable := s.OldServes() || (s.Own != nil && e.HasBaked(s.Own))
		switch {
		case s.Own != nil && s.OldServes(): // the node uses the surge
			mayAdd--
		case !isAvailable && (s.Own != nil || !e.wasBroken(s)): // the node is unavailable because of the rollout
			mayStop--
		}
	}
	return mayStop, mayAdd
}

// fillOld restores the old release on the empty nodes that do not get the new one yet.
func (e everyNode) fillOld() {
	if e.Sources[group.Old].Template == nil {
		return
	}

	empty := slices.DeleteFunc(slices.Clone(e.slots), func(s *group.Slot) bool { return !s.IsEmpty() || !e.canStart(s, group.Old) })
	slices.SortStableFunc(empty, func(a, b *group.Slot) int { return a.OldFailures - b.OldFailures })
	allowance := e.allowance(group.Old, len(empty))

	var p capacity.Placement
	for _, s := range empty[:allowance.Launches] {
		s.IsLaunching = true
		p.Nodes = append(p.Nodes, s.Node.Name)
	}
	e.launch(group.Old, p, allowance.IsTrial)
}

// allowance returns how many of a side's wanted launches may go ahead, and asks for a pass when more may.
func (e everyNode) allowance(side group.Side, wanted int) (a budget.Allowance) {
	if wanted > 0 {
		a = budget.AfterBackoff(e.Group, side, wanted).WithinLaunchRate(e.Group)
		e.decision.WakeAt(a.Wake)
	}
	return a
}

// launch books a side's instances on the nodes of a placement, and launches them.
func (e everyNode) launch(side group.Side, p capacity.Placement, isTrial bool) {
	for _, name := range p.Nodes {
		e.Ledger.Node(name).Occupy(e.Sources[side].Template)
	}

	c := fsm.LaunchInstances{Cause: "runs on every node; " + reason.List(p.Nodes) + " had no instance"}
	if isTrial || e.IsUpdating {
		c = launchCommand(e.Group, side, len(p.Nodes), isTrial)
	}
	e.decision.Launch(side, p, c)
}
