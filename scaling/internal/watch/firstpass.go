package watch

import (
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/instance/serving"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/group"
)

// A version that fails its traffic check gets no requests, so the proxies cannot judge it. This file judges it by the
// check alone (ADR 111). A slow warm-up looks the same, so the version has until update.deadline to pass once.

const (
	// neverPassed is the sign of harm, and the outcome of the comparisons that it begins.
	neverPassed = "no new instance has passed its traffic check"
	// firstPassGrace is how long after the rollout a control starts, unless requests wait. A control competes for a
	// primary's lock, so the new instances try first.
	firstPassGrace = 25 * time.Second
	// controlLead is how long a control must have served alone before a rollback. When a dependency returns, or a group
	// wakes, the control may merely be the first to pass.
	controlLead = 25 * time.Second
	// inMaintenance rules a rollback out: a program may fail its check because of the work that is being done.
	inMaintenance = "the group is in maintenance"
)

// awaitsFirstPass reports whether the new version has been healthy, but has never passed its traffic check, in a routed
// group that should serve. A standby need not.
func (w watcher) awaitsFirstPass() bool {
	if w.Spec.Service == nil || serving.IsStandby(w.State, w.Spec) {
		return false
	}

	hasServed := func(i *fsm.Instance) bool { return serving.HasServed(w.State, i) }
	wereHealthy := w.Instances.Where(func(i *fsm.Instance) bool { return i.Release() == w.watched.To && !i.HealthyAt.IsZero() })
	if len(wereHealthy) == 0 || wereHealthy.Any(hasServed) {
		return false
	}

	// Requests stop waiting once a control serves them, so the comparison itself must count too.
	return w.Instances.Any(hasServed) || w.notServing() != "" || w.watched.Watch.Comparisons > 0
}

// notServing returns the status's message that the group's instances all fail their traffic check, or "".
func (w watcher) notServing() string {
	problems := w.Problems[w.Spec.Name]
	k := slices.IndexFunc(problems, func(p group.Problem) bool { return p.Kind == group.ProblemNotServing })
	if k < 0 || w.Instances.Any((*fsm.Instance).GetsTraffic) { // a status is a few seconds old
		return ""
	}
	return problems[k].Message
}

func (w watcher) firstPassDeadline() time.Time {
	return w.watched.EndedAt.Add(w.Spec.Update.DeadlineOrDefault())
}

// untilFirstPass keeps the watch from passing, also beyond its end. It begins a comparison, or reports at the deadline.
func (w watcher) untilFirstPass() step {
	deadline := w.firstPassDeadline()
	alarm := w.onSignOfHarm()

	obstacle := w.State.WatchObstacle(w.Spec, w.watched)
	switch {
	case w.Spec.Desired == 0:
		return w.after(deadline, report(neverPassed, "the group was scaled to 0"))
	case w.State.Maintenances.Has(w.Spec.Name):
		return w.after(deadline, report(neverPassed, inMaintenance))
	case obstacle != "" && alarm.state != "":
		return alarm
	case obstacle != "":
		return w.after(deadline, report(neverPassed, obstacle)).orAt(alarm.wake)
	case w.watched.Watch.Comparisons > 0 && !w.watched.Watch.Since.Before(deadline): // the last comparison has ended
		return report(neverPassed, w.inconclusive())
	}

	start := w.pauseEnd()
	if alarm.state == "" && w.notServing() == "" {
		start = compare.Later(start, w.watched.EndedAt.Add(firstPassGrace))
	}
	return w.after(start, step{state: fsm.WatchComparing, outcome: neverPassed})
}

// judgeFirstPass rolls back at the deadline if only the control has served. Until then the control serves the requests.
// An outage postpones the verdict: the old version may have no check that could notice it.
func (w watcher) judgeFirstPass() step {
	old, limit := w.watched.FromName(), w.Spec.Update.DeadlineOrDefault()
	outage := w.Outages[w.Spec.Name]

	switch {
	case w.State.Maintenances.Has(w.Spec.Name):
		return w.after(w.firstPassDeadline(), report(neverPassed, inMaintenance))
	case w.Now.Before(outage.Until):
		return w.after(w.postponementLimit(), report(neverPassed, outage.Cause)).orAt(outage.Until)
	case w.Control.GetsTraffic():
		servesSince := compare.Later(w.Control.HealthyAt, w.Control.TrafficSince)
		due := compare.Later(w.firstPassDeadline(), servesSince.Add(controlLead))
		return w.after(due, w.rollBack(fmt.Sprintf("%s within %s, while an instance of %s serves", neverPassed, limit, old)))
	}
	return w.after(w.Control.HealthyAt.Add(limit), report(neverPassed, fmt.Sprintf("the instance of %s fails its own too", old)))
}
