package whatif

import (
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/backtest"
	"github.com/pacelinehq/paceline/scaling/policy"
)

const foresight = "foresight"

// Models returns the names that a backtest can compare with.
func Models() []string { return append(backtest.Peers(), foresight) }

// contender is one way to size the group.
type contender struct {
	client.BacktestRun
	minSize, maxSize int
	scaler           backtest.Scaler // unused for the recorded sizes
}

// Backtest plays the subject's load with the recorded sizes, the current settings,
// the changed settings, and the models to compare with. It checks the whole request first.
func Backtest(ctx context.Context, subject Subject, req client.BacktestRequest) (*client.Backtest, error) {
	switch {
	case req.Points < 0 || req.Points > maxPoints:
		return nil, invalid("the number of points is %d; it must be between 0 and %d", req.Points, maxPoints)
	case len(req.With) > maxChanges:
		return nil, invalid("too many overrides: %d (the limit is %d)", len(req.With), maxChanges)
	}
	s, err := newStudy(subject, req.Input, req.Points)
	if err != nil {
		return nil, err
	}
	if err := s.setChanges(req.Changes); err != nil {
		return nil, err
	}
	all, err := s.contenders(req)
	if err != nil {
		return nil, err
	}
	for _, c := range all {
		run, err := s.play(ctx, c)
		if err != nil {
			return nil, err
		}
		s.report.Runs = append(s.report.Runs, run)
	}
	if s.report.Scored.Std() < 30*time.Minute {
		s.note("the load is too short for meaningful results: the first seconds dominate, and scaling windows have barely elapsed")
	}
	return &s.report, nil
}

func (s *study) contenders(req client.BacktestRequest) (all []contender, err error) {
	if !slices.ContainsFunc(s.stretches, func(t stretch) bool { return t.sizes == nil }) {
		all = append(all, contender{Name: "recorded sizes", Kind: client.RunRecorded, maxSize: maxSize})
	} else if slices.ContainsFunc(s.Series.Desired, isKnown) {
		s.note(`the "recorded sizes" row is omitted: sizes were recorded for only part of the period`)
	}
	variants := [][]string{nil}
	if len(req.With) > 0 {
		variants = append(variants, req.With)
	}
	for _, with := range variants {
		c, err := s.own(with)
		if err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	for i, name := range req.Compare {
		if !slices.Contains(Models(), name) || slices.Contains(req.Compare[:i], name) {
			return nil, invalid("cannot compare with %.40q; choose from these, each at most once: %s", name, strings.Join(Models(), ", "))
		}
		c := contender{client.BacktestRun{Name: "perfect foresight", Kind: client.RunModel}, s.model.MinSize, s.model.MaxSize, backtest.Foresight()}
		if name != foresight {
			c.Name = name + " (model)"
			s.note("the models target %v%% utilization; use --peer-target to change this", *s.report.Model.PeerTarget)
			if c.scaler, err = backtest.Peer(name, *s.report.Model.PeerTarget/100); err != nil {
				return nil, err
			}
		}
		all = append(all, c)
	}
	return all, nil
}

// own returns the group's policies after some changes, without those that cannot be simulated.
func (s *study) own(with []string) (contender, error) {
	b, err := s.changed(with)
	c := contender{Name: "current settings", Kind: client.RunCurrent, minSize: b.MinSize, maxSize: max(b.MaxSize, 1)}
	if err != nil {
		return c, err
	}
	if len(with) > 0 {
		c.Name, c.Kind = "with "+strings.Join(with, " "), client.RunChanged
	}
	b.Policies = slices.DeleteFunc(b.Policies, func(p *fsm.Policy) bool { return !p.On() || !s.admit(p) })
	for _, p := range b.Policies {
		c.Policies = append(c.Policies, p.Name+": "+policy.Rule(p))
	}
	if len(b.Policies) == 0 {
		s.note("%q has no active policy, so it keeps the size that fits the first sample", c.Name)
	}
	c.scaler, err = backtest.Policies(b, s.Metric)
	return c, err
}

// admit reports whether a policy can be simulated, and notes what limits that.
func (s *study) admit(p *fsm.Policy) bool {
	switch _, err := backtest.Policies(fsm.Basis{Policies: []*fsm.Policy{p}}, s.Metric); {
	case err != nil:
		s.note("policy %s is skipped: %s cannot be derived from %s", p.Name, p.Metric, s.Metric)
		return false
	case p.IsStep() && p.Metric == s.Metric && (p.DefinesMetric() || s.isGroupWide()):
		s.note("policy %s is skipped: %s is a group-wide value, so the effect of a different size on it is unknown", p.Name, p.Metric)
		return false
	case p.Schedule == nil && p.Metric != s.Metric:
		s.note("policy %s uses the simulated %s, not the recorded values", p.Name, p.Metric)
	}
	return true
}

// isGroupWide reports whether the metric's mean was always its total, even with several instances.
func (s *study) isGroupWide() (seen bool) {
	m := s.Series.Metric(s.Metric)
	for k, mean := range m.Mean {
		if mean > 0 && s.Series.Serving[k] >= 2 {
			if seen = mean == m.Total[k]; !seen {
				break
			}
		}
	}
	return seen
}

// try plays the group's policies after some changes.
func (s *study) try(ctx context.Context, with []string) (client.BacktestRun, error) {
	c, err := s.own(with)
	if err != nil {
		return client.BacktestRun{}, err
	}
	return s.play(ctx, c)
}

// play runs a contender on each stretch, and adds up the results.
func (s *study) play(ctx context.Context, c contender) (client.BacktestRun, error) {
	run, m := c.BacktestRun, s.model
	m.MinSize, m.MaxSize = c.minSize, c.maxSize
	var arrived, violated float64
	for _, t := range s.stretches {
		if c.Kind == client.RunRecorded {
			c.scaler = backtest.Recorded(s.Series.Step, t.sizes)
		}
		m.Warmup = t.warmup(s.report.From)
		scored := t.PerSecond[int(m.Warmup.Seconds()):]
		share := float64(len(scored)) / s.report.Scored.Std().Seconds()
		m.Points = int(math.Ceil(share * float64(s.model.Points)))
		r, err := backtest.Run(ctx, m, t.Load, c.scaler, s.changesFor(&t)...)
		if err != nil {
			return run, err
		}
		for _, load := range scored {
			arrived, violated = arrived+float64(load), violated+float64(load)*r.Violations
		}
		run.InstanceHours += r.InstanceHours
		run.AboveCapacity += 100 * r.AboveCapacity * share
		run.Changes, run.Turns = run.Changes+r.Changes, run.Turns+r.Turns
		for i, p := range r.Timeline {
			to := t.end()
			if i+1 < len(r.Timeline) {
				to = r.Timeline[i+1].At
			}
			run.Timeline = append(run.Timeline, client.BacktestPoint{
				From: p.At, To: to, Need: policy.Round(p.Load / m.Capacity), Supply: policy.Round(p.Supply), Violations: policy.Round(100 * p.Violations),
			})
		}
	}
	if arrived > 0 {
		run.Violations = 100 * violated / arrived
	}
	if s.Basis.Price > 0 {
		run.Cost = new(run.InstanceHours * s.Basis.Price)
	}
	return run, nil
}
