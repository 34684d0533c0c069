package scaling

import (
	"cmp"
	"fmt"

	"github.com/pacelinehq/paceline/fsm"
)

// isOnDrainingNode reports whether an instance's node is being drained.
func (v *view) isOnDrainingNode(i *fsm.Instance) bool {
	p, ok := v.fleet.named[i.Node]
	return ok && p.node.State == fsm.NodeStateDraining
}

// isMisplaced reports whether an instance's node lacks one of the group's node labels, or exposes it.
func (v *view) isMisplaced(i *fsm.Instance) bool { return v.fleet.state.IsMisplaced(v.group, i) }

// isExposed reports whether an instance of a private group listens on a public address.
func (v *view) isExposed(i *fsm.Instance) bool {
	p, ok := v.fleet.named[i.Node]
	return ok && v.group.IsExposedOn(p.node)
}

// mustMove reports whether an instance has to leave a node that still works.
func (v *view) mustMove(i *fsm.Instance) bool { return v.isOnDrainingNode(i) || v.isMisplaced(i) }

// drainSurge is how far the group may exceed its maximum size to move instances: by one for each
// that serves on a node which it must leave, up to maxSurge.
func (v *view) drainSurge() int {
	if v.fleet.state.Level() < fsm.LevelOperations {
		return 0
	}
	return min(v.surge(), count(those(v.leaving, v.mustMove), serves))
}

// stopsFirst reports whether an instance must have terminated before its replacement starts.
func (v *view) stopsFirst() bool { return v.fleet.state.StopsFirst(v.group) }

// room is how many instances a side may launch without stopping any. It is negative above the ceiling.
// In a group that stops first, an ending instance counts however overdue it is: it may hold a lock. A retained one never counts.
func (v *view) room(s *side) int {
	if v.stopsFirst() {
		return min(v.ceiling(s), max(v.group.Desired, 1)) - v.active() - len(v.ending)
	}
	return v.ceiling(s) - v.active() + count(v.leaving, v.isRetained)
}

// earlyStops is how many leaving instances may stop before their replacements are healthy, to make room for them.
func (v *view) earlyStops(room int) int {
	isStuck := v.stopsFirst() && count(v.ending, v.isStuck) > 0
	switch {
	case v.stopsFirst() && room > 0: // replace those that have terminated before stopping more
		return 0
	case v.surgesForRepair(), v.awaitsOtherChecks():
		return 0
	case v.drainSurge() > 0, isStuck: // those that serve wait until the surge is free again, or their node can stop them
		return min(v.budget(true), len(v.leaving)-count(v.leaving, serves))
	}
	return min(v.budget(true), len(v.leaving)-count(v.leaving, v.isRetained))
}

// earlyStopOrder is leaverOrder with the retained instances last, because their stop makes no room.
func (v *view) earlyStopOrder(a, b *fsm.Instance) int {
	return cmp.Or(falseFirst(v.isRetained(a), v.isRetained(b)), v.leaverOrder(a, b))
}

// isStuck reports whether an ending instance will not terminate soon.
func (v *view) isStuck(i *fsm.Instance) bool { return v.isOverdue(i) || v.fleet.state.IsStranded(i) }

// earlyStopCause says why an instance stops before its replacement is healthy.
func (v *view) earlyStopCause() string {
	if v.stopsFirst() {
		return fmt.Sprintf("%s; %s, the old instance stops first", v.leaveCause(), v.whyStopsFirst())
	}
	return fmt.Sprintf("%s; the group is at maxSize %d", v.leaveCause(), v.group.MaxSize)
}

// awaitsTermination reports whether a launch waits until an ending instance has terminated.
func (v *view) awaitsTermination() bool {
	return v.stopsFirst() && len(v.ending) > 0 && v.usable() < v.group.Desired
}

// terminationObstacle names an instance that keeps its replacement from starting because it does not terminate; "" for none.
func (v *view) terminationObstacle() string {
	late := those(v.ending, v.isOverdue)
	if !v.awaitsTermination() || len(late) == 0 {
		return ""
	}
	return fmt.Sprintf("instance %s is not stopping, and %s its replacement waits for it; check the log of node %s", late[0].ID, v.whyStopsFirst(), late[0].Node)
}

// whyStopsFirst names what makes the group stop an instance before it starts the next one.
func (v *view) whyStopsFirst() string {
	if v.volumes != nil {
		return "with volumes"
	}
	return "with maxSurge 0"
}
