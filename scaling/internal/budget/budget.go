// Package budget says how many instances a group may stop or launch now. Its functions only compute numbers.
//
// The rule is that a serving instance does not stop before its replacement is healthy. Where the replacement cannot
// start first, as at the maximum size, a small share of the group may stop early. So a broken health check or a drained
// node never empties a group.
package budget

import (
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
)

const (
	// inFluxShare: at most one in this many instances, and at least one, stops before its replacement exists.
	inFluxShare = 4
	// maxCheckRound is the longest wait for the next health check of a group's other instances.
	maxCheckRound = 10 * time.Second
)

// Ready returns how many usable instances serve. In an update or a mass failure, new ones count once they have baked.
func Ready(g *group.Group) int {
	if g.IsUpdating || g.IsMassFailure {
		return g.Usable[group.Old].Serving() + g.Usable[group.Baseline].Serving() + g.NumBaked()
	}
	return g.Usable[group.Own].Serving()
}

// NextReady returns when time alone raises [Ready], and with it the budgets for stops; zero for never.
func NextReady(g *group.Group) time.Time {
	if g.IsUpdating || g.IsMassFailure {
		return g.NextBake(group.Own)
	}
	return time.Time{}
}

// floor returns how many instances must be [Ready] before a leaving instance may stop as replaced. Outside an update, that
// is the desired size.
func floor(g *group.Group) int {
	switch {
	case !g.IsUpdating:
		return g.Spec.Desired
	case !g.Traffic.IsZero(): // the main side alone must have the desired size
		onOtherSides := Ready(g) - g.Usable[g.MainSide()].Serving()
		return g.Spec.Desired + onOtherSides
	}
	return min(g.Spec.Desired, g.Keep[group.Old]+g.NumBaked()) // the old side's share already allows for maxUnavailable
}

// Replaced returns how many leaving instances may stop because enough other instances are ready.
func Replaced(g *group.Group) int {
	stillNeeded := max(0, floor(g)-Ready(g))
	return max(0, len(g.Leaving)-stillNeeded)
}

// Disruptions returns how many more instances may be starting or ending at the same time. It may be negative. An overdue
// instance does not count, because it would hold up repairs for ever.
func Disruptions(g *group.Group) int {
	ending := len(g.Ending) - g.Ending.Count(g.IsOverdue)
	starting := g.NumUsable() - Ready(g)
	allowed := max(1, g.Spec.Desired/inFluxShare)
	return allowed - ending - starting
}

// Expendable returns how many leaving instances may stop if their replacements cannot start otherwise.
func Expendable(g *group.Group) int { return max(Replaced(g), min(Disruptions(g), len(g.Leaving))) }

// Headroom returns how many instances a side may launch without stopping any. It is negative above the ceiling. In a
// group that stops first, an ending instance counts however overdue it is, because it may hold a lock. In other groups,
// a leaving instance on a down node does not count.
func Headroom(g *group.Group, s group.Side) int {
	if g.StopsFirst() {
		size := max(g.Spec.Desired, 1) // at size 0, one instance may try a new version
		return min(ceiling(g, s), size) - g.NumActive() - len(g.Ending)
	}
	return ceiling(g, s) - g.NumActive() + g.Leaving.Count(g.State.IsRetained)
}

// ceiling returns the most active instances that the group may have after a launch. It exceeds the maximum size only
// while instances are replaced: in a rollout, a mass failure or a drain.
func ceiling(g *group.Group, s group.Side) int {
	hasOutdated := g.Usable[group.Old].Any(g.IsOutdated) || g.Leaving.Any(g.IsOutdated)
	mixesReleases := s != group.Own || hasOutdated || !g.Traffic.IsZero()
	switch {
	case mixesReleases:
		return g.State.Ceiling(g.Spec, g.Surge())
	case surgesForRepair(g):
		return g.Spec.MaxSize + g.Surge()
	}
	return g.Spec.MaxSize + drainSurge(g)
}

// surgesForRepair reports whether replacements start above the maximum size, before any unhealthy instance stops.
func surgesForRepair(g *group.Group) bool {
	return g.IsMassFailure && g.Surge() > 0
}

// drainSurge returns how far the group may exceed its maximum size to move instances: by one for each instance that
// serves on a node which it must leave, up to maxSurge.
func drainSurge(g *group.Group) int {
	mustMove := func(i *fsm.Instance) bool { return i.Serves() && (g.IsOnDrainingNode(i) || g.IsMisplaced(i)) }
	return min(g.Surge(), g.Leaving.Count(mustMove))
}

// EarlyStops returns how many leaving instances may stop before their replacements are healthy, to add to the [Headroom].
func EarlyStops(g *group.Group, headroom int) int {
	isStuck := g.StopsFirst() && g.Ending.Any(g.IsStuck)
	switch {
	case g.StopsFirst() && headroom > 0: // replace the terminated instances before stopping more
		return 0
	case surgesForRepair(g), !OtherChecksDue(g).IsZero(): // a mass failure is under way, or may be beginning
		return 0
	case drainSurge(g) > 0, isStuck: // serving instances wait for the surge, or for the stuck instance to end
		notServing := len(g.Leaving) - g.Leaving.Serving()
		return min(Expendable(g), notServing)
	}

	// Headroom already leaves out instances on down nodes. A serving instance waits while other launches may yet replace it.
	mayBeReplaced := !g.StopsFirst() && (headroom > 0 || g.NumUsable() > Ready(g))
	stays := func(i *fsm.Instance) bool { return g.State.IsRetained(i) || (mayBeReplaced && i.Serves()) }
	return min(Expendable(g), len(g.Leaving)-g.Leaving.Count(stays))
}

// OtherChecksDue returns until when early stops wait because an instance has only just turned unhealthy, or zero. It
// may be the first of a mass failure, which the next check of the other instances will show.
func OtherChecksDue(g *group.Group) time.Time {
	if g.IsMassFailure || g.Spec.Desired < 2 || g.StopsFirst() {
		return time.Time{}
	}

	for _, i := range g.Leaving {
		t := g.Ledger.Template(i.Release())
		if !instance.IsSick(i) || t == nil {
			continue
		}
		check := g.Spec.Check(t)
		round := min(check.Interval.Std()+check.Timeout.Std(), maxCheckRound)
		if due := i.HealthSince.Add(round); g.Now.Before(due) {
			return due
		}
	}
	return time.Time{}
}

// AwaitsTermination reports whether a launch waits until an ending instance has terminated.
func AwaitsTermination(g *group.Group) bool {
	return g.StopsFirst() && len(g.Ending) > 0 && g.NumUsable() < g.Spec.Desired
}

// TerminationObstacle names an instance that does not terminate although its replacement waits for that, or returns "".
func TerminationObstacle(g *group.Group) string {
	late := g.Ending.Where(g.IsOverdue)
	if !AwaitsTermination(g) || len(late) == 0 {
		return ""
	}
	return fmt.Sprintf("instance %s is not stopping, and %s its replacement waits for it; check the log of node %s", late[0].ID, WhyStopsFirst(g), late[0].Node)
}

// WhyStopsFirst names the setting that makes the group stop an instance before it starts the next one.
func WhyStopsFirst(g *group.Group) string {
	if g.Volumes.Exist() {
		return "with volumes"
	}
	if g.Spec.Set != "" {
		return "in a set"
	}
	return "with maxSurge 0"
}
