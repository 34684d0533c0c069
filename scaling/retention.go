package scaling

import (
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// isRetained reports whether an instance serves on a down node until it is replaced.
func (v *view) isRetained(i *fsm.Instance) bool { return v.fleet.state.IsRetained(i) }

// awaitsRestart reports whether a retained instance keeps its place, because its node has announced that it will return.
func (v *view) awaitsRestart(i *fsm.Instance) bool {
	if !v.isRetained(i) {
		return false
	}

	n := v.fleet.named[i.Node].node
	isRollingOut := v.rollout != nil && !v.rollout.IsFirst() // it would prove a version without any traffic
	mayWait := !v.needsItsLinks(i) && v.isCheckedByLeader(i) && !v.overloadsOthers()
	return !n.Drained() && !isRollingOut && mayWait && v.wakeAt(n.GraceUntil)
}

// overloadsOthers reports whether most of a service's instances are retained, so that the few others get all requests.
func (v *view) overloadsOthers() bool {
	retained := count(v.all, v.isRetained)
	others := count(v.all, serves) - retained
	return v.group.Service != nil && others > 0 && retained > others
}

// isCheckedByLeader reports whether the leader's probe says as much as the instance's own check. For an exec or ttl
// check it only connects, which a hung instance accepts too.
func (v *view) isCheckedByLeader(i *fsm.Instance) bool {
	t := v.fleet.template(i.Template, i.Version)
	return t != nil && (askable(v.group.Check(t)) || v.group.Check(t).Type == fsm.CheckNone)
}

// needsItsLinks reports whether requests reach an instance that has links. These go through its node's agent, so it may
// pass its checks and fail every request.
func (v *view) needsItsLinks(i *fsm.Instance) bool {
	t := v.fleet.template(i.Template, i.Version)
	if t == nil || len(t.Links) == 0 {
		return false
	}

	isSticky := v.group.Service != nil && v.group.Service.Stickiness.Strategy == fsm.StickyTable
	servesInstead := func(other *fsm.Instance) bool { return serves(other) && !v.fleet.state.IsOnDownNode(other) }
	return isSticky || !slices.ContainsFunc(v.all, servesInstead)
}

// retentionNotes say what becomes of the retained instances.
func (v *view) retentionNotes() (notes []string) {
	waiting := those(v.all, v.awaitsRestart)
	if len(waiting) > 0 {
		n := v.fleet.named[waiting[0].Node].node
		notes = append(notes, fmt.Sprintf("%d still serving on a node that restarts, to be replaced in %s unless it returns", len(waiting), seconds(n.GraceUntil.Sub(v.fleet.now))))
	}

	if replaced := count(v.all, v.isRetained) - len(waiting); replaced > 0 {
		notes = append(notes, fmt.Sprintf("%d still serving on a node that is down, until a replacement is healthy", replaced))
	}
	return notes
}
