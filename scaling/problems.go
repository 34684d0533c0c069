package scaling

import (
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/scaling/internal/slow"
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
func (r *Reconciler) gatherProblems(ctx context.Context, term uint64, events chan<- struct{}) {
	if r.cfg.Problems == nil {
		return
	}
	defer r.problems.Store(nil)

	for goesOn := true; goesOn; goesOn = async.Sleep(ctx, problemsEvery) {
		var problems map[string][]Problem
		var slowInstances map[string][]string
		if needsProblems(r.cluster.State()) {
			problems, slowInstances = r.cfg.Problems(ctx)
		}

		isFirst := r.problems.Swap(&problems) == nil
		if isFirst || len(problems) > 0 {
			notify(events)
		}
		r.avoidSlowInstances(ctx, term, problems, slowInstances)
	}
}

// avoidSlowInstances begins and ends avoidances. Slowness never reaches the planner, which could replace or roll back for it.
func (r *Reconciler) avoidSlowInstances(ctx context.Context, term uint64, problems map[string][]Problem, slowInstances map[string][]string) {
	s, now := r.cluster.State(), r.cluster.Now()
	var plan Plan
	for name := range s.Groups.All() {
		waits := slices.ContainsFunc(problems[name], func(p Problem) bool { return p.Kind == ProblemQueue })
		c, isNeeded := slow.Decide(slow.Facts{State: s, Now: now, Group: name, Slow: slowInstances[name], RequestsWait: waits})
		if isNeeded {
			c.Term = term
			plan.Groups = append(plan.Groups, GroupPlan{Group: name, Commands: []fsm.Command{c}})
		}
	}
	r.carryOut(ctx, &plan) //nolint:errcheck // it logs failures, and the next round decides again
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
