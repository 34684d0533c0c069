package fsm

import (
	"slices"
	"strings"
	"time"
)

// Limits of a policy.
const (
	maxSteps      = 8
	maxExpression = 1024
	maxCron       = 128
	maxPeriod     = 31 * 24 * time.Hour

	maxQueryInterval = 10 * time.Minute
	maxQueryTimeout  = time.Minute
)

// Validate returns every problem of the policy as one error. The API checks cron expressions, time zones
// and formulas: what libraries say about them may differ between replicas.
func (p *Policy) Validate() error {
	var f fieldErrors
	f.name("name", p.Name)
	f.name("group", p.Group)
	f.check(slices.Contains([]PolicyMode{"", ModeOn, ModeOff, ModeShadow}, p.Mode), "mode", "must be on, off or shadow")
	switch {
	case p.Type == "" && (p.Target != 0 || p.Schedule != nil):
		f.add("type", "is required with these fields: target, predictive or schedule")
		return f.err("policy", p.Group+"/"+p.Name)
	case p.IsStep():
		p.validateStep(&f)
	case p.TracksLoad():
		p.validateTarget(&f)
	case p.Type == PolicySchedule:
		p.Schedule.validate(&f)
	default:
		f.add("type", "must be step, target, predictive or schedule")
		return f.err("policy", strings.Trim(p.Group+"/"+p.Name, "/"))
	}
	p.refuseForeignFields(&f)
	return f.err("policy", strings.Trim(p.Group+"/"+p.Name, "/"))
}

func (p *Policy) validateMetric(f *fieldErrors) {
	f.metric("metric", p.Metric)
	f.check(len(p.Query) <= maxExpression, "query", "must have at most %d bytes", maxExpression)
	f.check(len(p.Formula) <= maxExpression, "formula", "must have at most %d bytes", maxExpression)
	f.check(p.Query == "" || p.Formula == "", "formula", "cannot be combined with a query; give each a policy and a metric of its own")
	f.check(!p.DefinesMetric() || !IsBuiltin(p.Metric), "metric", "is built in; choose another name for the result")
	f.span("queryInterval", p.QueryInterval, maxQueryInterval)
	f.span("queryTimeout", p.QueryTimeout, maxQueryTimeout)
	if b := p.Fallback; b != nil {
		f.check(b.Size >= 0 && b.Size <= maxGroupSize, "fallback.size", "must be between 0 and %d", maxGroupSize)
		f.span("fallback.after", b.After, 24*time.Hour)
	}
}

// DefinesMetric reports whether the policy's metric is the result of its query or formula.
func (p *Policy) DefinesMetric() bool { return p.Query != "" || p.Formula != "" }

func (p *Policy) validateStep(f *fieldErrors) {
	p.validateMetric(f)
	ops := []Operator{Greater, Less, GreaterEqual, LessEqual}
	f.check(slices.Contains(ops, p.Operator), "operator", "must be one of greater, less, greater_equal, less_equal")
	f.check(finite(p.Threshold), "threshold", "must be a finite number")
	f.check(p.EvaluationPeriods >= 0 && p.EvaluationPeriods <= maxPeriods, "evaluationPeriods", "must be between 1 and %d", maxPeriods)
	f.check(p.Direction == Up || p.Direction == Down, "direction", "must be up or down")
	f.check(p.Adjustment >= 1 && p.Adjustment <= maxGroupSize, "adjustment", "must be between 1 and %d; the direction says which way", maxGroupSize)
	f.check(slices.Contains([]string{"", Absolute, Percentage}, p.AdjustmentType), "adjustmentType", "must be absolute or percentage")
	f.span("cooldown", p.Cooldown, 24*time.Hour)
	f.check(len(p.Steps) <= maxSteps, "steps", "has %d entries, at most %d are allowed", len(p.Steps), maxSteps)
	last := Step{p.Threshold, p.Adjustment}
	for _, s := range p.Steps {
		further := finite(s.Threshold) && s.Threshold != last.Threshold && p.Operator.Holds(s.Threshold, last.Threshold)
		if !further || s.Adjustment <= last.Adjustment || s.Adjustment > maxGroupSize {
			f.add("steps", "each must lie further beyond the threshold than the one before, and adjust by more, up to %d", maxGroupSize)
			break
		}
		last = s
	}
}

func (p *Policy) validateTarget(f *fieldErrors) {
	p.validateMetric(f)
	f.check(p.Metric != "responseTime", "metric", "cannot be responseTime, which a slow database raises too; use requests, or a step policy")
	f.check(finite(p.Target) && p.Target > 0, "target", "must be above 0: it is what one instance carries")
	f.check(p.Above == 0 || p.Above >= 0.1 && p.Above <= 50, "above", "must be between 0.1 and 50 percent")
}

func (s *Schedule) validate(f *fieldErrors) {
	if s == nil {
		f.add("schedule", "is required: cron, duration, and a floor or a ceiling")
		return
	}
	f.check(s.Cron != "" && len(s.Cron) <= maxCron, "schedule.cron", `must say when a period begins, such as "0 8 * * mon-fri"`)
	f.check(len(s.TimeZone) <= maxCron, "schedule.timeZone", "must be a name such as Europe/Berlin")
	f.check(s.Duration.Std() >= time.Minute && s.Duration.Std() <= maxPeriod, "schedule.duration", "must be between 1m and 744h")
	f.check(s.Floor > 0 || s.Floor == 0 && s.Ceiling != nil, "schedule.floor", "must be 1 or more, or left out if there is a ceiling")
	f.check(valueOr(s.Ceiling, s.Floor) >= s.Floor, "schedule.ceiling", "must not be below the floor, %d", s.Floor)
}

// refuseForeignFields names the fields that the policy's type would ignore.
func (p *Policy) refuseForeignFields(f *fieldErrors) {
	step, measures := p.IsStep(), p.Type != PolicySchedule
	for _, field := range []struct {
		name         string
		set, allowed bool
	}{
		{"metric", p.Metric != "", measures}, {"query", p.Query != "", measures}, {"formula", p.Formula != "", measures},
		{"fallback", p.Fallback != nil, measures}, {"schedule", p.Schedule != nil, !measures},
		{"target", p.Target != 0, p.TracksLoad()}, {"above", p.Above != 0, p.Type == PolicyPredictive},
		{"operator", p.Operator != "", step}, {"threshold", p.Threshold != 0, step}, {"evaluationPeriods", p.EvaluationPeriods != 0, step},
		{"direction", p.Direction != "", step}, {"adjustment", p.Adjustment != 0, step}, {"adjustmentType", p.AdjustmentType != "", step},
		{"steps", len(p.Steps) > 0, step}, {"cooldown", p.Cooldown != 0, step},
	} {
		f.check(field.allowed || !field.set, field.name, "has no meaning in a policy of type %s", p.withDefaults().Type)
	}
	f.check(p.Query != "" || p.QueryInterval == 0, "queryInterval", "has no meaning without a query")
	f.check(p.Query != "" || p.QueryTimeout == 0, "queryTimeout", "has no meaning without a query")
}

// checkPolicy refuses a policy that does not fit its group or contradicts another one.
func (tx *Tx) checkPolicy(p *Policy) error {
	g, err := tx.Groups.Lookup(p.Group)
	if err != nil || tx.Level() < LevelAutoscaling {
		return err
	}
	if g.EveryNode {
		return g.checkScalable()
	}
	var f fieldErrors
	if s := p.Schedule; s != nil && p.On() {
		f.check(s.Floor <= g.MaxSize, "schedule.floor", "is above the group's maxSize, %d", g.MaxSize)
		f.check(valueOr(s.Ceiling, g.MinSize) >= g.MinSize, "schedule.ceiling", "is below the group's minSize, %d", g.MinSize)
	}
	f.check(p.Fallback == nil || !p.On() || p.Fallback.Size <= g.MaxSize, "fallback.size", "is above the group's maxSize, %d", g.MaxSize)
	for key, q := range tx.Policies.Prefix(p.Group + "/") {
		switch {
		case q.Name == p.Name, tx.pending[Ref{KindPolicy, key}]:
		case p.Metric == q.Metric && p.DefinesMetric() && q.DefinesMetric():
			f.add("metric", "is defined by policy %s already; name it without a query or formula to use it", q.Name)
		case !p.On() || !q.On():
		case p.opposes(q):
			f.add("threshold", "contradicts policy %s: some values of %s would both grow and shrink the group", q.Name, p.Metric)
		case p.Schedule.overrules(q.Schedule) || q.Schedule.overrules(p.Schedule):
			f.add("schedule", "contradicts policy %s: both begin together, and the floor is above the ceiling", q.Name)
		}
	}
	return f.err("policy", p.Group+"/"+p.Name)
}

// opposes reports whether two step policies ask for opposite directions at some value.
func (p *Policy) opposes(q *Policy) bool {
	if !p.IsStep() || !q.IsStep() || p.Metric != q.Metric || p.Direction == q.Direction {
		return false
	}
	low, high := min(p.Threshold, q.Threshold), max(p.Threshold, q.Threshold)
	return slices.ContainsFunc([]float64{low - 1, (low + high) / 2, high + 1}, func(v float64) bool {
		return p.Operator.Holds(v, p.Threshold) && q.Operator.Holds(v, q.Threshold)
	})
}

// overrules reports whether the floor of s is above the ceiling of a schedule that begins with it.
func (s *Schedule) overrules(other *Schedule) bool {
	return s != nil && other != nil && s.Cron == other.Cron && s.TimeZone == other.TimeZone && s.Floor > valueOr(other.Ceiling, s.Floor)
}
