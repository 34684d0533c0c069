package rollout

import (
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/reason"
)

// AdvanceHeld records what a rollout waits for before its first launch: another group, or its runFirst. runObstacle
// says why that run found no node, or is "".
func AdvanceHeld(g *group.Group, runObstacle string) (result group.Progress) {
	var p fsm.RolloutProgress
	if g.StartWait != "" {
		p, result.Wake = progressBehindGroup(g)
	} else {
		p = progressBehindRun(g, runObstacle)
	}
	if p != g.Rollout.RolloutProgress {
		result.Command = command(g, p)
	}
	return result
}

// progressBehindGroup returns the state of a rollout that waits for another group. The rollout stalls once neither group has
// made progress within its deadline. A rollout that is neither running nor stalled stays as it is.
func progressBehindGroup(g *group.Group) (p fsm.RolloutProgress, wake time.Time) {
	if !g.RolloutIs(fsm.RolloutRunning) && !g.RolloutIs(fsm.RolloutStalled) {
		return g.Rollout.RolloutProgress, wake
	}

	p = fsm.RolloutProgress{State: fsm.RolloutRunning, Waiting: reason.Shorten(g.StartWait)}
	if g.State.AwaitedGroup(g.Spec) == "" { // a wait for links ends by itself, and one for a member has no deadline
		return p, wake
	}
	s := stallAfter(g, lastProgressWithLinks(g).Add(g.Spec.Update.DeadlineOrDefault()), g.StartWait)
	if s.reason != "" {
		p.State, p.Outcome = fsm.RolloutStalled, reason.Shorten(s.reason)
	}
	return p, s.wake
}

// lastProgressWithLinks returns when this rollout, or the rollout of a linked group, last made progress. While a linked group's
// runFirst is running, that is now.
func lastProgressWithLinks(g *group.Group) time.Time {
	at := g.Rollout.ProgressAt
	for _, name := range g.State.LinkedGroups(g.Spec.Name) {
		if run := g.State.AwaitedRun(name); run != nil && run.State.Claimed() {
			return g.Now
		}
		if r := g.State.LastRollout(name); r != nil {
			at = compare.Later(at, r.ProgressAt)
		}
	}
	return at
}

// progressBehindRun returns the state of a rollout that waits for its runFirst.
func progressBehindRun(g *group.Group, obstacle string) (p fsm.RolloutProgress) {
	switch r := g.AwaitedRun; {
	case r.State == fsm.RunUnknown:
		p.State, p.Outcome = fsm.RolloutPaused, fmt.Sprintf("the outcome of %s is unknown: %s", r.Title(), r.Reason)
		p.AsksAbout = r.ID
	case r.State.Terminal() && g.State.HasUncheckedWrites(g.Spec.Name): // the check decides between a rollback and a failure
		p = g.Rollout.RolloutProgress
		if p.State == fsm.RolloutRunning {
			p.Waiting = g.Volumes.Wait()
		}
	case r.State.Terminal():
		p.State, p.Outcome = afterFailure(g, fmt.Sprintf("%s failed: %s", r.Title(), r.Reason))
		if p.State == fsm.RolloutFailed {
			p.AsksAbout = r.ID
		}
	case g.RolloutIs(fsm.RolloutPaused):
		p = g.Rollout.RolloutProgress
	case r.State == fsm.RunPending && g.Volumes.RunWait() != "":
		p.State, p.Waiting = fsm.RolloutRunning, fmt.Sprintf("%s cannot start yet: %s", r.Title(), g.Volumes.RunWait())
	case obstacle != "":
		p.State, p.Outcome = fsm.RolloutStalled, fmt.Sprintf("%s cannot start: %s", r.Title(), obstacle)
	default:
		p.State, p.Waiting = fsm.RolloutRunning, fmt.Sprintf("%s of %s must finish first", r.Title(), r.Release)
	}
	return p
}
