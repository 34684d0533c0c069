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

// Obstacle says why an instance is not replaced, or returns "".
func Obstacle(s *fsm.State, g *fsm.Group, i *fsm.Instance, now time.Time) string {
	r := s.LastRollout(g.Name)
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
	case s.Level() < fsm.LevelApplications:
		return "the cluster's feature level is below 13"
	case s.ActiveRollout(g.Name) != nil || (r != nil && r.Watch.State.Active()):
		return "a rollout or its watch is judging its version"
	}
	return ""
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
