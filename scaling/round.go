package scaling

import (
	"context"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/reason"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// observer tells what the samples of a round say about a group.
type observer func(*fsm.State, *fsm.Group, *fsm.Basis) fsm.Observation

// evaluated is the evaluation of a group on its way into the log.
type evaluated struct {
	group string
	fsm.Record
}

// evaluateAll decides for every group and records the round. A group that has
// changed between the two is decided for once more, on what it is now.
func (r *run) evaluateAll(ctx context.Context, observe observer) {
	var groups []string
	for name := range r.cluster.State().Groups.All() {
		groups = append(groups, name)
	}
	for range 2 {
		s := r.cluster.State()
		var list []*evaluated
		for _, name := range groups {
			if e := r.evaluate(s, name, observe); e != nil {
				list = append(list, e)
			}
		}
		groups = r.record(ctx, s.Revision(), list)
	}
}

// evaluate decides for a group. It returns nil if there is nothing to record: no
// policy and no ended period, or no metric and the same verdicts as a short time ago.
func (r *run) evaluate(s *fsm.State, group string, observe observer) *evaluated {
	g, ok := s.Groups.Get(group)
	if !ok || g.Deleting {
		return nil
	}
	out := &evaluated{group: group, Basis: s.BasisOf(g)}
	b, e := &out.Basis, &out.Evaluation
	if len(b.Policies) == 0 && !isReturning(g, &b.Memory) {
		return nil
	}
	o := observe(s, g, b)
	if r.cfg.Forecaster != nil {
		forecasts, complete := r.cfg.Forecaster.Forecast(b.Policies, o.At, o.Horizon())
		o.Forecasts, o.CatchingUp = forecasts, !complete
	}
	r.cfg.Metrics.evaluations.Inc()
	*e = policy.Decide(b, &o)
	if last := &b.Memory.Last; len(e.Readings) == 0 && e.Need == e.From && e.Repeats(last) && e.At.Sub(last.At).Abs() < r.cfg.QuietEvery {
		return nil
	}
	return out
}

// isReturning reports whether a group has yet to return to its size from before a schedule that was changed or deleted.
func isReturning(g *fsm.Group, m *fsm.Memory) bool {
	return m.Last.EndedPeriod != fsm.EndedPeriod{} && !g.EveryNode
}

// hasGroupsToEvaluate reports whether any group has a policy, or has yet to return from one.
func hasGroupsToEvaluate(s *fsm.State) bool {
	if s.Policies.Len() > 0 {
		return true
	}

	for name, m := range s.Memories.All() {
		if g, exists := s.Groups.Get(name); exists && isReturning(g, m) {
			return true
		}
	}
	return false
}

// record writes evaluations as one command, or as several if one would be too large.
// It returns the groups that were skipped.
func (r *run) record(ctx context.Context, revision uint64, list []*evaluated) []string {
	if len(list) == 0 {
		return nil
	}
	round := fsm.RecordRound{Term: r.term, Revision: revision}
	for _, e := range list {
		cause := ""
		if e.Evaluation.To != e.Evaluation.From {
			cause = reason.Shorten(policy.Reason(&e.Record))
		}
		round.Add(e.group, &e.Evaluation, cause)
	}
	result, err := r.cluster.Propose(ctx, round)
	if half := len(list) / 2; fsm.KindOf(err) == fsm.TooLarge && half > 0 {
		return slices.Concat(r.record(ctx, revision, list[:half]), r.record(ctx, revision, list[half:]))
	}
	if err != nil {
		r.noteFailure(ctx, err)
		return nil
	}
	skipped, _ := result.Value.([]string)
	for _, e := range list {
		if _, found := slices.BinarySearch(skipped, e.group); !found {
			r.cfg.Metrics.decided(&e.Evaluation)
		}
	}
	return skipped
}

func (r *run) noteFailure(ctx context.Context, err error) {
	if ctx.Err() == nil {
		r.cfg.Metrics.failures.WithLabelValues(loopAutoscaler).Inc()
		r.cfg.Log.Warn("cannot record scaling decisions", "error", err)
	}
}
