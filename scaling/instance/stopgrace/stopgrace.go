// Package stopgrace says how long a draining instance keeps running before its stop. The node that stops the instance and
// everyone who waits for that must agree, so the answer follows from the state alone.
package stopgrace

import (
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// Of returns the grace of an instance that has begun to drain: that of its own template, or that of the version which
// replaces it, whichever is longer. A user who sets a grace means the sessions that exist, and those are on the old instances.
//
// A rollback lengthens no grace, and neither does the replacement of an unhealthy instance: both should end soon.
func Of(s *fsm.State, i *fsm.Instance, own *fsm.Template) time.Duration {
	grace := own.StopOrDefault().Grace.Std()

	r := rolloutAt(s, i.Group, i.Since)
	if r == nil || !replaces(r, i) || i.UnhealthyReason != "" {
		return grace
	}

	next, err := s.TemplateAt(r.To.Template, r.To.Version)
	if err != nil {
		return grace
	}
	return max(grace, next.StopOrDefault().Grace.Std())
}

// Drain returns how long an instance may then take to finish its requests. A turn of a message or an alarm gets its own timeout,
// and a version with tasks has a longer default. Tasks do not wait that long for an unhealthy instance, whatever its template says.
func Drain(s *fsm.State, i *fsm.Instance, own *fsm.Template) time.Duration {
	drain := own.StopOrDefault().Drain.Std()
	hasTasks := slices.Contains(strings.Fields(i.Handles), fsm.HandlesTasks)
	isSet := own.Stop != nil && own.Stop.Drain != 0
	switch {
	case hasTasks && i.UnhealthyReason != "":
		drain = min(drain, new(fsm.Template).StopOrDefault().Drain.Std())
	case hasTasks && !isSet:
		drain = durablekeys.TaskDrain
	}

	if g, exists := s.Groups.Get(i.Group); exists && i.Turns && g.Service.IsDurable() {
		return max(drain, durablekeys.AlarmTimeout(g.Service))
	}
	return drain
}

// rolloutAt returns the rollout that was a group's newest at a time, or nil. A later one changes no grace that is running.
func rolloutAt(s *fsm.State, group string, at time.Time) *fsm.Rollout {
	for _, r := range s.Rollouts.Backward(group + "/") {
		if !r.StartedAt.After(at) {
			return r
		}
	}
	return nil
}

// replaces reports whether a rollout was moving forward, away from an instance's release, when that began to drain.
func replaces(r *fsm.Rollout, i *fsm.Instance) bool {
	switch {
	case r.Rollback || i.Release() == r.To:
		return false
	case r.State == fsm.RolloutRollingBack:
		return i.Release() == r.From
	case r.State == fsm.RolloutRolledBack:
		return i.Release() == r.From && i.Since.Before(r.EndedAt)
	}
	return true
}
