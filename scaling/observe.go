package scaling

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/reason"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// inputs is all that a round has gathered.
type inputs struct {
	*collection
	now      time.Time
	interval time.Duration
	// answers are by query, formulas by their text.
	answers     map[query]fsm.Reading
	formulas    map[string]*policy.Formula
	nodeWeights map[string]float64
	// repeated are the custom metrics of which most instances have pushed nothing new.
	repeated map[groupMetric]bool
	// repeatedShared are the metrics of whole groups whose last value is used again, and shared has their rhythms.
	repeatedShared map[groupMetric]bool
	shared         sharedSamples
	pushed         pushedSamples
	shardLoads     shardLoads
	// state is that of the collection, and arrivals is nil until a metric is missing.
	state    *fsm.State
	arrivals *arrivals
}

// gather collects the samples and runs the queries, both at once and for a bounded time.
func (r *run) gather(ctx context.Context) observer {
	in := &inputs{
		interval: r.cfg.Interval, formulas: map[string]*policy.Formula{}, nodeWeights: map[string]float64{},
		repeatedShared: map[groupMetric]bool{}, shared: r.shared, pushed: r.pushed,
	}
	before := r.cluster.State()
	for _, p := range before.Policies.All() {
		if p.Formula != "" {
			in.formulas[p.Formula] = r.formulas[p.Formula]
		}
	}
	var queries sync.WaitGroup
	queries.Go(func() { in.answers = r.answerQueries(ctx, before) })
	queries.Go(func() {
		in.shardLoads = r.collectShardLoads(ctx, before, groupsWithPolicies(before), shardLoadIntervals*r.cfg.Interval, r.cfg.CollectTimeout)
	})
	samples, allAnswered := r.samples(ctx)
	queries.Wait()

	s := r.cluster.State()
	in.collection, in.now = newCollection(s, samples, allAnswered, r.seen), r.cluster.Now().Truncate(time.Millisecond)
	in.state = s
	r.surplus = r.surplus.carry(s, in.collection)
	in.repeated = r.pushed.complete(s, in.collection, in.now)
	r.shared.repeat(in)
	for name, n := range s.Nodes.All() {
		in.nodeWeights[name] = float64(n.Weight())
	}
	r.seen, r.formulas = in.seen, in.formulas
	r.inFlight.Store(new(in.inFlight))
	return (&reader{inputs: in, builtin: fsm.BuiltinMetrics()}).observe
}

// resultOf makes a reading of what a query or a formula gave.
func resultOf(source string, v float64, err error) fsm.Reading {
	switch {
	case err != nil:
		return fsm.Reading{Problem: reason.Storable(err.Error())}
	case !isFinite(v):
		return fsm.Reading{Problem: source + " returned NaN or infinity; check for division by zero"}
	case v < 0:
		return fsm.Reading{Problem: source + " returned a negative number"}
	}
	return fsm.Reading{Value: v, Total: v, Shared: true}
}

// reader makes the observations of a round, one group after another.
type reader struct {
	census
	builtin []fsm.Metric
	// readings are those of the present group so far.
	readings []fsm.Reading
}

// observe reads the metrics of a group's policies and formulas, and the built-in ones.
// Others are not recorded: clients make up names.
func (r *reader) observe(s *fsm.State, g *fsm.Group, b *fsm.Basis) fsm.Observation {
	r.take(s, g, b)
	o := fsm.Observation{At: r.now, Interval: fsm.Duration(r.interval), Serving: r.carrying(), Startup: r.startup()}
	o.Starting = r.starting(o.Startup.Std())
	r.observeShards(s, &o)

	r.readings = r.readings[:0]
	for _, m := range r.builtin {
		r.read(m.Name)
	}
	for _, p := range b.Policies {
		r.read(p.Metric)
	}
	for k := len(r.readings) - 1; k >= 0 && len(r.readings) > maxMetrics; k-- {
		if !slices.ContainsFunc(b.Policies, func(p *fsm.Policy) bool { return p.Metric == r.readings[k].Metric }) {
			r.readings = slices.Delete(r.readings, k, k+1)
		}
	}
	r.observeOverload(s, &o)
	o.Readings = append(o.Readings, r.readings...)
	slices.SortFunc(o.Readings, func(a, b fsm.Reading) int { return strings.Compare(a.Metric, b.Metric) })
	o.SlowScaleIn = r.slowScaleIn(s)
	o.Connected = r.isConnected()
	o.Sticky = r.isSticky()
	o.Idle = r.countIdle(&o)
	r.markSaturation(s, &o)
	if r.weights > float64(r.serving) {
		o.Weight = policy.Round(r.weights / float64(r.serving))
	}
	return o
}

// markSaturation marks cpu that may be at its ceiling. A single thread reaches that at 50% of two cores.
func (r *reader) markSaturation(s *fsm.State, o *fsm.Observation) {
	cores := 1.0
	if t, err := s.TemplateAt(r.group.Template, r.group.Version); err == nil {
		cores = max(cores, t.Resources.CPU)
	}

	for k := range o.Readings {
		if cpu := &o.Readings[k]; cpu.Metric == metricCPU {
			cpu.Saturated = cpu.Value*cores >= policy.SaturatedCPU
		}
	}
}

// read returns a metric's reading, if it has one, and adds it to the group's readings once.
func (r *reader) read(metric string) (out fsm.Reading, found bool) {
	for k := range r.readings {
		if r.readings[k].Metric == metric {
			return r.readings[k], true
		}
	}
	// A formula that comes back to its own result finds this entry, and so ends.
	place := len(r.readings)
	r.readings = append(r.readings, fsm.Reading{Metric: metric, Problem: "formulas depend on each other"})
	switch k := slices.IndexFunc(r.policies, func(p *fsm.Policy) bool { return p.DefinesMetric() && p.Metric == metric }); {
	case k < 0:
		out, found = r.measure(metric)
	case r.policies[k].Query != "":
		out, found = r.answers[queryOf(r.policies[k])]
	default:
		out, found = r.compute(r.policies[k].Formula), true
	}
	if !found {
		r.readings = r.readings[:place]
		return fsm.Reading{}, false
	}
	if !isFinite(out.Value) || !isFinite(out.Total) {
		out = fsm.Reading{Problem: "its samples overflow when summed"}
	}
	out.Metric, out.Value, out.Total = metric, policy.Round(out.Value), policy.Round(out.Total)
	out.Newest, out.Others = policy.Round(out.Newest), policy.Round(out.Others)
	r.readings[place] = out
	return out, true
}

// compute evaluates a formula on the totals of other metrics.
func (r *reader) compute(text string) fsm.Reading {
	f := r.formulas[text]
	if f == nil {
		var err error
		if f, err = policy.ParseFormula(text); err != nil {
			return fsm.Reading{Problem: reason.Shorten("the formula " + err.Error())}
		}
		r.formulas[text] = f
	}
	totals, partial := make([]float64, len(f.Metrics)), false
	warning, repeated := "", len(f.Metrics) > 0
	var every fsm.Duration
	for k, metric := range f.Metrics {
		switch in, found := r.read(metric); {
		case !found:
			return fsm.Reading{Problem: "its input " + metric + " has no samples"}
		case in.Problem != "":
			return fsm.Reading{Problem: reason.Shorten("its input " + metric + " has no value: " + in.Problem)}
		case in.Total < 0:
			return fsm.Reading{Problem: "its input " + metric + " is negative"}
		default:
			totals[k], partial = in.Total, partial || in.Partial
			warning, repeated = cmp.Or(warning, in.Warning), repeated && in.Repeated
			every = max(every, in.Every)
		}
	}
	out := resultOf("the formula", f.Evaluate(r.group.Desired, totals), nil)
	out.Partial, out.Warning, out.Repeated = partial, warning, repeated
	out.Every = every
	return out
}
