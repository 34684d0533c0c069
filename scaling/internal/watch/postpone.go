package watch

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/rollout"
)

// unlessPostponed withholds a report or a pass while an outage may explain the group's errors (ADR 110). Comparisons go
// on meanwhile, and so do rollbacks, because the old version has then done better in the same outage.
func (w watcher) unlessPostponed(s step) step {
	outage, watch := w.Outages[w.Spec.Name], w.watched.Watch
	isVerdict := s.state == fsm.WatchReported || (s.state == fsm.WatchPassed && outage.HasHurt)
	if !isVerdict || !w.Now.Before(outage.Until) || w.isHarmProven() {
		return s
	}

	postponed := resume("no verdict yet, because " + outage.Cause)
	limit := w.postponementLimit()
	switch isOver := !w.Now.Before(watch.Until); {
	case !isOver && watch.State == fsm.WatchComparing:
		return postponed
	case !isOver:
		return step{wake: compare.Sooner(outage.Until, watch.Until)}
	case w.Now.Before(limit):
		postponed.until = compare.Sooner(outage.Until, limit)
		return postponed
	}
	return report("the group failed while "+outage.Cause, "the new version could not be judged")
}

// postponementLimit returns the time beyond which an outage postpones no verdict.
func (w watcher) postponementLimit() time.Time {
	return w.watched.EndedAt.Add(w.Spec.Update.WatchOrDefault() + w.Spec.Update.DeadlineOrDefault())
}

// isHarmProven reports whether the version has done harm that the old one did not.
func (w watcher) isHarmProven() bool {
	return w.Finding.Harm == canary.HarmProven || rollout.MemoryVerdict(w.Group, w.watched) != ""
}
