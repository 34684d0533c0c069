package scaling

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// isOnDrainingNode reports whether an instance's node is being drained.
func (v *view) isOnDrainingNode(i *fsm.Instance) bool {
	p, ok := v.fleet.named[i.Node]
	return ok && p.node.State == fsm.NodeStateDraining
}

// drainSurge is how far the group may exceed its maximum size for a drain: by one for each
// instance that serves on a draining node, up to maxSurge.
func (v *view) drainSurge() int {
	if v.fleet.state.Level() < fsm.LevelOperations {
		return 0
	}
	return min(v.surge(), count(those(v.leaving, v.isOnDrainingNode), serves))
}

// drainStopsFirst reports whether an instance on a draining node must have terminated before
// its replacement starts at the maximum size. That is so with maxSurge 0.
func (v *view) drainStopsFirst() bool {
	return v.fleet.state.Level() >= fsm.LevelOperations && v.surge() == 0 && !v.updating &&
		count(v.leaving, v.isOnDrainingNode)+count(v.ending, v.isOnDrainingNode) > 0
}

// room is how many instances a side may launch without stopping any. It is negative above the ceiling.
func (v *view) room(s *side) int {
	room := v.ceiling(s) - v.active()
	if v.drainStopsFirst() {
		room -= count(those(v.ending, v.isOnDrainingNode), v.mayStillRun)
	}
	return room
}

// mayStillRun reports whether a drain waits for an ending instance. A stranded one is running, however overdue it is.
func (v *view) mayStillRun(i *fsm.Instance) bool {
	return !v.isOverdue(i) || v.fleet.state.IsStranded(i)
}

// earlyStops is how many leaving instances may stop before their replacements are healthy, to make room for them.
func (v *view) earlyStops(room int) int {
	isStuck := v.drainStopsFirst() && slices.ContainsFunc(those(v.ending, v.isOnDrainingNode), v.fleet.state.IsStranded)
	switch {
	case v.drainStopsFirst() && room > 0: // replace those that have terminated before stopping more
		return 0
	case v.drainSurge() > 0, isStuck: // those that serve wait until the surge is free again, or their node can stop them
		return min(v.budget(true), len(v.leaving)-count(v.leaving, serves))
	}
	return v.budget(true)
}
