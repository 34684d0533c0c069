package scaling

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// problemsEvery is how often the leader asks for the problems while a group is watched. Traffic is sampled as often.
	problemsEvery = 5 * time.Second
	// problemsLinger is how long a status may still report what has ended with a rollout, such as the errors of a
	// group that stops before it starts.
	problemsLinger = 45 * time.Second
)

// Problem is a problem of a group, as a status reports it.
type Problem struct {
	Message string
	Since   time.Time
	// IsErrors says that it is about failing requests.
	IsErrors bool
}

// gatherProblems runs beside the passes, because a diagnosis waits for other nodes.
func (r *Reconciler) gatherProblems(ctx context.Context, events chan<- struct{}) {
	if r.cfg.Problems == nil {
		return
	}
	defer r.problems.Store(nil)

	for async.Sleep(ctx, problemsEvery) {
		var problems map[string][]Problem
		if comparesAny(r.cluster.State()) {
			problems = r.cfg.Problems(ctx)
		}

		r.problems.Store(&problems)
		if len(problems) > 0 {
			notify(events)
		}
	}
}

// comparesAny reports whether some group is watched, or has a rollout that will be.
func comparesAny(s *fsm.State) bool {
	for name := range s.Groups.All() {
		if !s.Comparison(name).IsZero() {
			return true
		}
	}
	return false
}

// newProblem describes a problem of the group that has begun with its rollout or since, or returns "". The errors of a
// group that has always had some come and go as a problem, so they are left to the comparison with its past.
func (w *watcher) newProblem() string {
	begun := w.rollout.StartedAt.Add(-problemsEvery) // a problem of traffic counts from the start of its first sample
	for _, p := range w.v.Problems[w.v.group.Name] {
		mayBeUsual := p.IsErrors && (!w.hasFinding || w.finding.FailedBefore)
		if p.Since.After(begun) && !mayBeUsual {
			return p.Message
		}
	}
	return ""
}
