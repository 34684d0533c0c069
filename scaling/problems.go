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
	// problemsLead is how long before its cause a problem of traffic may be dated, because it includes stray errors.
	problemsLead = 35 * time.Second
	// problemsLinger is how long a status may still report what has ended with a rollout, such as the errors of a
	// group that stops before it starts.
	problemsLinger = 45 * time.Second
)

// ProblemKind is a kind of problem that a version can cause.
type ProblemKind int

// The kinds of problems.
const (
	// ProblemErrors is requests that fail.
	ProblemErrors ProblemKind = iota + 1
	// ProblemQueue is requests that wait.
	ProblemQueue
	// ProblemLoop is instances that keep failing.
	ProblemLoop
)

// Problem is a problem of a group, as a status reports it.
type Problem struct {
	Kind    ProblemKind
	Message string
	Since   time.Time
}

// gatherProblems runs beside the passes, because a diagnosis waits for other nodes.
func (r *Reconciler) gatherProblems(ctx context.Context, events chan<- struct{}) {
	if r.cfg.Problems == nil {
		return
	}
	defer r.problems.Store(nil)

	for goesOn := true; goesOn; goesOn = async.Sleep(ctx, problemsEvery) {
		var problems map[string][]Problem
		if comparesAny(r.cluster.State()) {
			problems = r.cfg.Problems(ctx)
		}

		isFirst := r.problems.Swap(&problems) == nil
		if isFirst || len(problems) > 0 {
			notify(events)
		}
	}
}

// currentProblems returns the problems, or reports that a new leader has yet to learn them.
func (r *Reconciler) currentProblems() (problems map[string][]Problem, areAwaited bool) {
	gathered := r.problems.Load()
	if gathered == nil {
		return nil, r.cfg.Problems != nil
	}
	return *gathered, false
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

// newProblem returns a problem of the group that has begun with its rollout or since, a loop if there is one; zero for none.
// The errors of a group that has always had some come and go as a problem, so they are left to the comparison with its past.
func (w *watcher) newProblem() (found Problem) {
	for _, p := range w.v.Problems[w.v.group.Name] {
		begun := w.rollout.StartedAt
		if p.Kind != ProblemLoop {
			begun = begun.Add(-problemsLead)
		}

		mayBeUsual := p.Kind == ProblemErrors && (!w.hasFinding || w.finding.FailedBefore)
		if !p.Since.Before(begun) && !mayBeUsual && (found.Kind == 0 || p.Kind == ProblemLoop) {
			found = p
		}
	}
	return found
}
