package scaling

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/outage"
)

// Gather begins a round, and returns how it observes a group.
func (a *Autoscaler) Gather(ctx context.Context) func(*fsm.State, *fsm.Group, *fsm.Basis) fsm.Observation {
	return a.Rounds()(ctx)
}

// Rounds returns a Gather whose rounds belong to one term.
func (a *Autoscaler) Rounds() func(context.Context) observer {
	return a.newRun(0).gather
}

// Remembered is how many instances are known to have been asked about, or are
// to be.
func (r *Reconciler) Remembered() int {
	d := r.suspects.Load()
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.known)
}

// ObserveOutages gives the planner the outages that follow from its findings and problems, as the reconciler does.
func (p *Planner) ObserveOutages(t *outage.Tracker, s *fsm.State, now time.Time, silent []string) {
	p.outages = t.Observe(s, now, silent, symptomsOf(s, p.Findings, p.Problems))
}

// Targets are the nodes that the reconciler asks before it carries out the plan.
func (p Plan) Targets() []string { return p.targets() }

// WaitForPass waits as the reconciler does between two passes.
func WaitForPass(ctx context.Context, r *Reconciler, events <-chan struct{}, d time.Duration) {
	r.wait(ctx, events, d)
}
