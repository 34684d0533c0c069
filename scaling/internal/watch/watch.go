// Package watch plans the watch that follows a successful rollout (ADR 39). On a suspicion it runs one instance of the
// old version, the control, and compares the two versions. [Advance] moves the watch to its next state, and
// [PlanControl] launches the control.
//
//	watching ──suspicion──► comparing ──the old version does better──► rolled_back
//	    │ ▲                     │ │
//	    │ └──────no verdict─────┘ └──no old instance can start──► reported
//	    └──the time is over──► passed
package watch

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/reason"
	"github.com/pacelinehq/paceline/scaling/internal/rollout"
)

const (
	// Between two comparisons a watch pauses for a tenth of its duration, and at least minPause. That bounds their
	// number, and a long outage cannot use them up.
	maxPauses = 10
	minPause  = 15 * time.Second
	// findingGrace is how long after its end a watch waits for a finding, as after an election.
	findingGrace = time.Minute
	// problemsLead is how long before its cause a problem of traffic may be dated, because it includes stray errors.
	problemsLead = 35 * time.Second
	// problemsLinger is how long a status may still report a problem that ended with the rollout, such as the errors of
	// a group that stops before it starts.
	problemsLinger = 45 * time.Second
)

// watcher is a group with the rollout that is watched. Every deadline follows from their rows.
type watcher struct {
	*group.Group
	watched *fsm.Rollout
}

// watcherOf returns a group's watcher, and whether the group is watched.
func watcherOf(g *group.Group) (w watcher, isWatched bool) {
	r := g.State.LastRollout(g.Spec.Name)
	return watcher{g, r}, r != nil && !g.Spec.Deleting && (r.Watch.State.Active() || r.HasSwitched())
}

// step is a transition of the watch. If its state is "", the watch stays as it is.
type step struct {
	state   fsm.WatchState
	outcome string
	// instance is the old instance that gets traffic again after a blue/green switch.
	instance string
	// until is the watch's new end, or zero.
	until time.Time
	wake  time.Time
}

// orAt returns the step with one more reason to wake.
func (s step) orAt(wake time.Time) step {
	s.wake = compare.Sooner(s.wake, wake)
	return s
}

// resume ends a comparison without a verdict.
func resume(outcome string) step { return step{state: fsm.WatchWatching, outcome: outcome} }

// report ends the watch with a sign of harm that it cannot act on.
func report(sign, obstacle string) step {
	return step{state: fsm.WatchReported, outcome: reason.Join(sign, "not rolled back: "+obstacle)}
}

// after returns a step once a deadline has passed, and waits until then.
func (w watcher) after(deadline time.Time, s step) step {
	if w.Now.Before(deadline) {
		return step{wake: deadline}
	}
	return s
}

// progress turns a step into its command.
func (w watcher) progress(s step) group.Progress {
	s = w.unlessPostponed(s)
	if s.state == "" {
		return group.Progress{Wake: s.wake}
	}
	return group.Progress{Wake: s.wake, Command: fsm.AdvanceWatch{
		Group: w.Spec.Name, Revision: w.watched.Revision, Term: w.Term,
		State: s.state, Outcome: reason.Storable(s.outcome), Instance: s.instance, Until: s.until, New: w.Finding.New, Old: w.Finding.Old,
	}}
}

// Advance moves a group's watch to its next state, if one is due.
func Advance(g *group.Group) group.Progress {
	w, isWatched := watcherOf(g)
	switch {
	case !isWatched:
		return group.Progress{}
	case w.watched.HasSwitched():
		return w.progress(w.afterSwitch())
	case w.Spec.Update.WatchOrDefault() == 0:
		return w.progress(step{state: fsm.WatchEnded, outcome: "update.watch was set to 0"})
	case w.watched.Watch.State == fsm.WatchComparing:
		return w.progress(w.whileComparing())
	case w.awaitsFirstPass():
		return w.progress(w.untilFirstPass())
	}
	return w.progress(w.whileWatching())
}

// whileWatching acts on a sign of harm, or passes the watch when its time is over. A sign that arrives just after the
// end still gets one comparison.
func (w watcher) whileWatching() step {
	watch := w.watched.Watch
	graceEnd := watch.Until.Add(findingGrace)
	isOver := !w.Now.Before(watch.Until)
	inGrace := isOver && w.Now.Before(graceEnd)

	alarm := w.onSignOfHarm().orAt(w.IfAhead(watch.Until)).orAt(w.IfAhead(graceEnd))
	hasAlarm := alarm.state != "" && w.Spec.Desired > 0
	awaitsFinding := (w.Spec.Service != nil && !w.HasFinding()) || w.AwaitsProblems
	switch {
	case hasAlarm && !isOver:
		return w.after(w.pauseEnd(), alarm).orAt(alarm.wake)
	case hasAlarm && inGrace && watch.Since.Before(watch.Until): // no comparison has ended since the watch's end
		return alarm
	case !isOver, awaitsFinding && inGrace:
		return step{wake: alarm.wake}
	case w.notServing() != "":
		return report(w.notServing(), "no comparison has shown that the version is the cause")
	}
	return step{state: fsm.WatchPassed, outcome: w.passedOutcome(), wake: alarm.wake}
}

// passedOutcome returns the outcome of a watch that has passed, with any doubt that remains.
func (w watcher) passedOutcome() string {
	switch problems := w.Problems[w.Spec.Name]; {
	case w.State.Maintenances.Has(w.Spec.Name):
		return "the group is in maintenance, so its requests could not be watched"
	case len(problems) > 0:
		return "no harm was proven, but " + problems[0].Message
	case w.watched.Watch.Comparisons > 0:
		return "no harm was proven; the last comparison: " + w.watched.Watch.Outcome
	}
	return fmt.Sprintf("no sign of harm within %s", w.watched.Watch.Until.Sub(w.watched.EndedAt))
}

// pauseEnd returns the earliest time for the next comparison; zero before the first one.
func (w watcher) pauseEnd() time.Time {
	if w.watched.Watch.Comparisons == 0 {
		return time.Time{}
	}
	return w.watched.Watch.Since.Add(max(minPause, w.Spec.Update.WatchOrDefault()/maxPauses))
}

// onSignOfHarm answers a sign of harm with a comparison, or with a report if no comparison is possible.
func (w watcher) onSignOfHarm() step {
	kills := rollout.MemoryVerdict(w.Group, w.watched)
	sign := cmp.Or(kills, w.Finding.Suspicion, rollout.KeyHarm(w.Group))
	if w.Finding.Harm == canary.HarmProven { // proof from the rollout's last moments
		sign = w.Finding.Reason
	}
	problem := w.newProblem().Message
	if sign == "" && problem == "" {
		return step{}
	}

	obstacle := w.State.WatchObstacle(w.Spec, w.watched)
	isProven := kills != "" || w.Finding.Harm == canary.HarmProven
	if obstacle == "" && !isProven && w.RoutesByShard() {
		obstacle = "the group routes by shard, so an old instance would get no requests"
	}
	switch {
	case sign == "":
		return w.onProblem(problem, obstacle)
	case obstacle != "":
		return report(sign, obstacle)
	}
	return step{state: fsm.WatchComparing, outcome: sign}
}

// onProblem answers a problem in the group's status, which is the weakest sign. obstacle rules a comparison out, or is "".
func (w watcher) onProblem(problem, obstacle string) step {
	switch {
	case obstacle != "": // report it below
	case w.Spec.Service != nil:
		return step{state: fsm.WatchComparing, outcome: problem}
	case len(rollout.MemoryKills(w.Group, w.watched)) > 0 && w.Now.Before(w.watched.Watch.Until):
		return step{} // wait, because a further memory kill could still justify a rollback
	default:
		obstacle = "the group has no traffic to compare"
	}

	// A report is final, so it waits until the problem cannot be the rollout's own disruption.
	return w.after(w.watched.EndedAt.Add(problemsLinger), report(problem, obstacle))
}

// newProblem returns a problem that began with the rollout or later, or zero. It prefers a crash loop. It ignores failing
// requests if the group also had some before the rollout, or if that is not known yet. It leaves a version that has
// never passed its traffic check to untilFirstPass.
func (w watcher) newProblem() (found group.Problem) {
	for _, p := range w.Problems[w.Spec.Name] {
		if p.Kind == group.ProblemNotServing && (w.notServing() == "" || w.awaitsFirstPass()) {
			continue
		}

		begun := w.watched.StartedAt
		if p.Kind != group.ProblemLoop {
			begun = begun.Add(-problemsLead)
		}

		isAboutErrors := p.Kind == group.ProblemErrors || p.Kind == group.ProblemInstance
		mayBeUsual := isAboutErrors && (!w.HasFinding() || w.Finding.FailedBefore)
		if !p.Since.Before(begun) && !mayBeUsual && (found.Kind == 0 || p.Kind == group.ProblemLoop) {
			found = p
		}
	}
	return found
}

// afterSwitch compares the versions between a blue/green switch and the rollout's end. The old instances still run, so on a
// sign of harm one of them gets traffic again, and serves as the control. afterSwitch only begins and ends such comparisons;
// rollout.Conclude acts on proven harm.
func (w watcher) afterSwitch() step {
	watch := w.watched.Watch
	kept := w.Usable[group.Old].Where(func(i *fsm.Instance) bool { return i.Serves() && i.Release() == w.watched.From })

	if watch.State != fsm.WatchComparing {
		sign := cmp.Or(w.Finding.Suspicion, w.newProblem().Message)
		if sign == "" || w.Spec.Update.WatchOrDefault() == 0 || len(kept) == 0 || rollout.StepShare(w.Group) == 0 {
			return step{}
		}
		onSuspectNode := slices.IndexFunc(kept, func(i *fsm.Instance) bool { return i.Node == w.Finding.Node })
		control := kept[max(0, onSuspectNode)] // the first one, if none is on the node of the errors
		return w.after(w.pauseEnd(), step{state: fsm.WatchComparing, outcome: sign, instance: control.ID})
	}

	if !slices.Contains(kept.IDs(), watch.Instance) {
		return resume(fmt.Sprintf("no verdict: the instance of %s no longer serves", w.watched.FromName()))
	}
	cleared := w.acquit(watch.Since)
	if cleared.state != "" {
		return cleared
	}
	return w.after(watch.Since.Add(maxComparison), resume(w.inconclusive())).orAt(cleared.wake)
}
