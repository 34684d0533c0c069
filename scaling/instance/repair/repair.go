// Package repair says whether, and when, to replace an instance that passes its health check but fails its requests.
//
// The replacement starts first, because the instance may still serve some requests. Repairs in a row wait longer and
// longer: a poisonous session or shard key follows the replacement. The planner acts on this rule, and the status explains it.
package repair

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// The pause after a repair begins at firstPause, and doubles with each repair in a row.
	firstPause = 2 * time.Minute
	doublings  = 5
	// quietAfter is how long after the pause a further repair still continues the row.
	quietAfter = 5 * time.Minute
)

// Obstacle says why an instance is not replaced, or returns "". isHung is set for an owner that responds to nothing.
func Obstacle(s *fsm.State, g *fsm.Group, i *fsm.Instance, isHung bool, now time.Time) string {
	switch {
	case s.NeedsVolumes(g):
		return "a group with volumes cannot start a replacement first"
	case g.Set != "":
		return "a member of a set cannot start a replacement first"
	case g.EveryNode:
		return "a group that runs on every node cannot start a replacement first"
	case g.Update.Surge(g.Desired) == 0:
		return "maxSurge 0 allows no replacement to start first"
	case i.Protection.InForce(now):
		return "it is protected"
	case s.ActiveRollout(g.Name) != nil || awaitsWatch(s.LastRollout(g.Name), isHung):
		return "a rollout or its watch is judging its version"
	}
	return ""
}

// awaitsWatch reports whether a repair waits for the watch of a rollout, which may be nil. A hung owner waits only for a
// comparison: its keys are unserved, and the watch of a group that routes by shard could only report it.
func awaitsWatch(r *fsm.Rollout, isHung bool) bool {
	if r == nil {
		return false
	}
	return r.Watch.State == fsm.WatchComparing || (r.Watch.State.Active() && !isHung)
}

// Next returns the value of [fsm.Instance.Repair] for a group's next repair, and the earliest time for it.
func Next(s *fsm.State, group string, now time.Time) (count int, at time.Time) {
	var last *fsm.Instance
	for _, i := range s.InstancesOf(group) {
		if IsRemembered(i, now) && (last == nil || i.Repair > last.Repair) {
			last = i
		}
	}

	if last == nil {
		return 1, now
	}
	return last.Repair + 1, pauseEnd(last)
}

// IsRemembered reports whether [Next] needs the row of an instance.
func IsRemembered(i *fsm.Instance, now time.Time) bool {
	return i.Repair > 0 && now.Before(pauseEnd(i).Add(quietAfter))
}

func pauseEnd(i *fsm.Instance) time.Time {
	return i.LaunchedAt.Add(firstPause << min(i.Repair-1, doublings))
}
