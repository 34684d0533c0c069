package scaling

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/internal/group"
)

// problemsEvery is how often the leader asks for the problems while a group is watched. Traffic is sampled as often.
const problemsEvery = 5 * time.Second

// ProblemKind is a kind of problem that a version can cause.
type ProblemKind = group.ProblemKind

// The kinds of problems: requests fail, requests wait, or instances keep failing.
const (
	ProblemErrors = group.ProblemErrors
	ProblemQueue  = group.ProblemQueue
	ProblemLoop   = group.ProblemLoop
)

// Problem is a problem of a group as a status reports it: its Kind, its Message, and Since when it has existed.
type Problem = group.Problem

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
