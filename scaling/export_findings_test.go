package scaling

import (
	"context"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
)

// GatherFindings runs only the loop that asks the proxies.
func (r *Reconciler) GatherFindings(ctx context.Context) { r.gatherFindings(ctx, nil) }

// CurrentFindings returns what a pass over a state would get.
func (r *Reconciler) CurrentFindings(s *fsm.State) map[string]canary.Finding {
	return r.currentFindings(s)
}

// GatherProblems runs only the loop that asks for the problems.
func (r *Reconciler) GatherProblems(ctx context.Context) {
	r.gatherProblems(ctx, r.cluster.State().Term(), nil)
}

// CurrentProblems returns what a pass would get.
func (r *Reconciler) CurrentProblems() (map[string][]Problem, bool) { return r.currentProblems() }
