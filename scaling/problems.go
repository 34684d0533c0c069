package scaling

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/internal/group"
)

// problemsEvery is how often the leader asks for the problems. Traffic is sampled as often.
const problemsEvery = 5 * time.Second

// ProblemKind is a kind of problem that a version can cause.
type ProblemKind = group.ProblemKind

// The kinds of problems: requests fail, requests wait, instances keep failing, one healthy instance fails its requests,
// or all healthy instances fail their traffic check.
const (
	ProblemErrors     = group.ProblemErrors
	ProblemQueue      = group.ProblemQueue
	ProblemLoop       = group.ProblemLoop
	ProblemInstance   = group.ProblemInstance
	ProblemNotServing = group.ProblemNotServing
)

// Problem is a problem of a group as a status reports it: its Kind, its Message, Since when it has existed, and for a
// [ProblemInstance] the ID of its Instance.
type Problem = group.Problem

// gatherProblems runs beside the passes, because a diagnosis waits for other nodes.
func (r *Reconciler) gatherProblems(ctx context.Context, events chan<- struct{}) {
	if r.cfg.Problems == nil {
		return
	}
	defer r.problems.Store(nil)

	for goesOn := true; goesOn; goesOn = async.Sleep(ctx, problemsEvery) {
		var problems map[string][]Problem
		if needsProblems(r.cluster.State()) {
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

// needsProblems reports whether some group's version is being judged, or a service has an instance that may fail alone or hang.
func needsProblems(s *fsm.State) bool {
	for name, g := range s.Groups.All() {
		if !s.Comparison(name).IsZero() || (g.Service != nil && g.Desired > 1) || (g.Service.IsDurable() && g.Desired > 0) {
			return true
		}
	}
	return false
}
