package scaling

import (
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// linkPatience is how long a runFirst waits for linked groups. Then it runs anyway: it may not need them, or be what
// makes them healthy.
const linkPatience = 5 * time.Minute

// findStartWait says which other group the rollout waits for before its runFirst or its first launch, or "".
func (v *view) findStartWait() string {
	r := v.awaitedRun
	if r != nil && r.State != fsm.RunPending {
		return ""
	}

	wait := v.fleet.state.AwaitedGroup(v.group)
	if wait != "" || r == nil {
		return wait
	}

	wait = v.fleet.state.AwaitedLink(v.group)
	if wait == "" || !v.wakeAt(r.CreatedAt.Add(linkPatience)) {
		return ""
	}
	return fmt.Sprintf("%s (it starts anyway after %s)", wait, linkPatience)
}

// isHeld reports whether the group's new version may not be launched yet.
func (v *view) isHeld() bool { return v.awaitedRun != nil || v.startWait != "" }

// progressBehindGroup is the state of a rollout that waits for another group.
func (v *view) progressBehindGroup() fsm.RolloutProgress {
	if !v.rolloutIs(fsm.RolloutRunning) && !v.rolloutIs(fsm.RolloutStalled) {
		return v.rollout.RolloutProgress
	}

	p := fsm.RolloutProgress{State: fsm.RolloutRunning, Waiting: shorten(v.startWait)}
	deadline := v.group.Update.DeadlineOrDefault()
	if v.fleet.state.AwaitedGroup(v.group) != "" && !v.wakeAt(v.lastProgressAhead().Add(deadline)) {
		p.State, p.Outcome = fsm.RolloutStalled, shorten(fmt.Sprintf("no progress for %s: %s", deadline, v.startWait))
	}
	return p
}

// lastProgressAhead returns when this rollout, or one of a group that it needs, last made progress. A migration at work does.
func (v *view) lastProgressAhead() time.Time {
	s, at := v.fleet.state, v.rollout.ProgressAt
	for _, name := range s.LinkedGroups(v.group.Name) {
		if run := s.AwaitedRun(name); run != nil && run.State.Claimed() {
			return v.fleet.now
		}
		if r := s.LastRollout(name); r != nil {
			at = later(at, r.ProgressAt)
		}
	}
	return at
}

// isJob reports whether the group only runs its template's own command, once for each version.
func (v *view) isJob() bool { return v.own.template != nil && v.own.template.IsJob() }
