package scaling

import "github.com/pacelinehq/paceline/fsm"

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
		ending := those(v.ending, v.isOnDrainingNode)
		room -= len(ending) - count(ending, v.isOverdue)
	}
	return room
}

// earlyStops is how many leaving instances may stop before their replacements are healthy, to make room for them.
func (v *view) earlyStops(room int) int {
	switch {
	case v.drainSurge() > 0: // those that serve wait until the surge is free again
		return min(v.budget(true), len(v.leaving)-count(v.leaving, serves))
	case v.drainStopsFirst() && room > 0: // replace those that have terminated before stopping more
		return 0
	}
	return v.budget(true)
}
