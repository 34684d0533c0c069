package scaling

import (
	"cmp"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// nodeObstacle says why a node cannot run an instance of a side even without the group's present ones, or "".
func (e *everyNode) nodeObstacle(s *slot, of *side) string {
	if of.template == nil {
		return "does not have the template"
	}

	own := place{ports: map[int]bool{}}
	for _, i := range e.all {
		switch {
		case i.Node != s.node.Name || i.State.Terminal():
		case e.stopsFirst() && e.isStuck(i):
			return "is still stopping an instance"
		default:
			own.reserve(e.fleet.template(i.Template, i.Version))
		}
	}

	port := fixedPort(of.template)
	without := place{cpu: s.cpu - own.cpu, memory: s.memory - own.memory, ports: map[int]bool{port: s.ports[port] && !own.ports[port]}}
	return cmp.Or(s.barred(e.group, of.template), without.full(of.template))
}

// canStart reports whether an instance of a side can start on a node now.
func (e *everyNode) canStart(s *slot, of *side) bool {
	isVacant := !s.isEnding && s.old == nil && s.surplus == 0
	return (isVacant || !e.stopsFirst()) && s.barred(e.group, of.template) == "" && s.full(of.template) == ""
}

// budgets returns how many more serving instances the rollout may stop, and beside how many it may start another.
func (e *everyNode) budgets() (mayStop, mayAdd int) {
	mayStop, mayAdd = e.group.Update.MaxUnavailable, e.surge()
	if e.dropsBadVersion() {
		return len(e.slots), 0
	}

	for _, s := range e.slots {
		switch {
		case s.own != nil && s.oldServes():
			mayAdd--
		case s.oldServes(), s.own != nil && e.baked(s.own):
		case s.own != nil, !e.wasBroken(s):
			mayStop--
		}
	}
	return mayStop, mayAdd
}

// wasBroken reports whether a node could not run the group before the rollout began. It does not hold up
// the others. One that the rollout has emptied does, or an outage that fails all starts would empty them all.
func (e *everyNode) wasBroken(s *slot) bool {
	if e.rollout == nil {
		return false
	}

	began := e.rollout.StartedAt
	if s.oldFailures > 0 {
		return s.oldFailsSince.Before(began)
	}
	return s.lastStop.Before(began) && e.nodeObstacle(s, &e.own) != ""
}

// fillOwn brings the group's release to as many nodes as the rollout allows.
func (e *everyNode) fillOwn() {
	if e.own.template == nil || e.own.want <= len(e.own.usable) {
		return
	}

	pending, blocked := e.lackingOwn()
	next := pending[:min(e.own.want-len(e.own.usable), len(pending))]
	allowed, trial := 0, false
	if len(next) > 0 {
		allowed, trial = e.heldBack(e.own.backoff, len(next))
		allowed = e.rateLimited(allowed)
	}

	var p Placement
	mayStop, mayAdd := e.budgets()
	for k, s := range next {
		s.isLaunching = true
		switch {
		case k >= allowed:
		case s.old == nil && e.canStart(s, &e.own):
			e.reserveOn(s, &e.own, &p)
		case s.old == nil: // it waits for an instance to terminate
		case mayAdd > 0 && e.canStart(s, &e.own):
			e.reserveOn(s, &e.own, &p)
			mayAdd--
		case (mayStop > 0 || !s.oldServes()) && !e.isHeld(s.old):
			e.vacate(s, &s.old, "replaced by "+e.own.release.String())
			mayStop--
		}
	}

	if len(pending) == 0 || !e.updating { // until then the rollout has other nodes to go on with
		p.noteBlocked(blocked)
	}
	e.launchAll(&e.own, p, trial)
}

// lackingOwn returns the slots that can get the group's release, the next one first, and what blocks the others.
// Nodes where it has failed come last, so that one faulty node neither blocks nor condemns a version.
func (e *everyNode) lackingOwn() (pending []*slot, blocked []Cause) {
	for _, s := range e.slots {
		if s.own != nil || s.unhealthy != nil {
			continue
		}

		obstacle := e.nodeObstacle(s, &e.own)
		if obstacle == "" && s.oldServes() && e.group.Update.MaxUnavailable == 0 {
			obstacle = s.full(e.own.template)
		}
		switch {
		case obstacle != "":
			blocked = withCause(blocked, obstacle, s.node.Name)
		case s.old == nil || e.canStart(s, &e.own) || !e.isHeld(s.old):
			pending = append(pending, s)
		}
	}

	canWait := func(s *slot) bool { // on the old release; where both fail, they take turns
		return s.old != nil || e.wasBroken(s) || (s.oldFailures < max(1, s.ownFailures) && e.nodeObstacle(s, &e.old) == "")
	}
	slices.SortStableFunc(pending, func(a, b *slot) int {
		return cmp.Or(falseFirst(canWait(a), canWait(b)), cmp.Compare(a.ownFailures, b.ownFailures), falseFirst(a.oldServes(), b.oldServes()))
	})
	return pending, blocked
}

// noteBlocked records nodes that need an instance and cannot get one.
func (p *Placement) noteBlocked(blocked []Cause) {
	for _, c := range blocked {
		p.Unplaced += len(c.Nodes)
	}
	p.Causes, p.Reason = blocked, shorten(causesText(blocked))
}

// fillOld restores the old release on empty nodes that do not get the new one yet.
func (e *everyNode) fillOld() {
	if e.old.template == nil {
		return
	}

	var empty []*slot
	for _, s := range e.slots {
		if s.isEmpty() && e.canStart(s, &e.old) {
			empty = append(empty, s)
		}
	}
	if len(empty) == 0 {
		return
	}
	slices.SortStableFunc(empty, func(a, b *slot) int { return cmp.Compare(a.oldFailures, b.oldFailures) })

	var p Placement
	allowed, trial := e.heldBack(e.old.backoff, len(empty))
	for _, s := range empty[:e.rateLimited(allowed)] {
		e.reserveOn(s, &e.old, &p)
	}
	e.launchAll(&e.old, p, trial)
}

// reserveOn reserves a node for an instance of a side.
func (e *everyNode) reserveOn(s *slot, of *side, p *Placement) {
	s.isLaunching = true
	s.reserve(of.template)
	p.Nodes = append(p.Nodes, s.node.Name)
}

func (e *everyNode) launchAll(of *side, p Placement, trial bool) {
	c := fsm.LaunchInstances{Trial: trial, Cause: "runs on every node; " + listed(p.Nodes) + " had no instance"}
	if trial || e.updating {
		c.Replaces, c.Cause = e.cause(of, len(p.Nodes), trial)
	}
	e.launch(of, p, c)
}
