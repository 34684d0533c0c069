package backtest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/forecast"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// interval is the number of seconds between two evaluations.
const interval = 5

// derived gives the totals of the metrics that the model works out from requests.
var derived = map[string]func(*group) float64{
	"waiting":  func(g *group) float64 { return g.waiting },
	"inflight": func(g *group) float64 { return g.concurrency.mean(g.now, interval) },
	"cpu":      func(g *group) float64 { return 100 * g.cpu.mean(g.now, interval) * float64(g.serving) },
}

// Policies returns a scaler that evaluates a group's policies with [policy.Decide].
// It takes the policies that are on, the restraints, the price and any reason for
// a slow scale-in from the basis; the limits of the size are the model's. The load is the total of the
// metric. If the metric is "requests", policies may also use cpu, inflight and waiting.
func Policies(b fsm.Basis, metric string) (Scaler, error) {
	fresh := fsm.Basis{Scaling: b.Scaling, Price: b.Price}
	metrics := []string{metric}
	if metric == "requests" {
		metrics = append(metrics, "waiting")
	}
	for _, p := range b.Policies {
		if !p.On() {
			continue
		}
		if p.Schedule == nil && !slices.Contains(metrics, p.Metric) {
			if metric != "requests" || derived[p.Metric] == nil {
				return Scaler{}, fmt.Errorf("policy %q uses %s, which a backtest on %s cannot derive; disable the policy for the backtest", p.Name, p.Metric, metric)
			}
			metrics = append(metrics, p.Metric)
		}
		p = new(*p)
		p.LastTriggeredAt = time.Time{}
		fresh.Policies = append(fresh.Policies, p)
	}

	every := interval
	if metric == "requests" {
		every = seconds(policy.BurstInterval)
	}
	return Scaler{every, func(g *group) func() int {
		l := newLeader(g, fresh, metrics)
		l.slowScaleIn = b.Memory.Last.SlowScaleIn
		l.isSticky = b.Memory.Last.Sticky
		return l.evaluate
	}}, nil
}

// leader does for the simulated group what the leader of a cluster does for a real one.
type leader struct {
	g           *group
	basis       fsm.Basis
	metrics     []string // the load's first
	forecasters []*forecaster
	random      *rand.Rand
	slowScaleIn string
	isSticky    bool
	// observations are reused in turn: the memory refers to the last one.
	observations [2]fsm.Observation
}

func newLeader(g *group, b fsm.Basis, metrics []string) *leader {
	b.MinSize, b.MaxSize, b.ScaledAt = g.MinSize, g.MaxSize, g.load.Start
	l := &leader{g: g, basis: b, metrics: metrics, random: rand.New(rand.NewPCG(g.Seed, 1))}
	for _, p := range b.Policies {
		if p.Type == fsm.PolicyPredictive {
			l.forecasters = append(l.forecasters, &forecaster{policy: p, model: forecast.New(g.Startup+interval*time.Second, p.AboveOrDefault())})
		}
	}
	return l
}

func (l *leader) evaluate() int {
	g := l.g
	if l.basis.Desired == 0 && g.size > 0 {
		now := g.load.timeOf(g.now)
		l.basis.WokenAt, l.basis.ScaledAt = now, now
	}
	l.basis.Desired = g.size

	if g.now%interval == 0 {
		e := policy.Decide(&l.basis, l.observe())
		l.basis.Advance(&e)
	}
	if l.metrics[0] == "requests" {
		l.evaluateBurst()
	}
	return l.basis.Desired
}

// evaluateBurst grows the group if the last second calls for it.
func (l *leader) evaluateBurst() {
	g := l.g
	demand := fsm.Burst{Requests: g.arrivals.mean(g.now, 1), Waiting: g.waiting}
	if !policy.IsBurst(&l.basis, demand) || l.random.Float64() < g.Missing {
		return
	}

	o := policy.ObserveBurst(&l.basis, g.load.timeOf(g.now), min(g.serving, l.basis.Desired), demand)
	e := policy.Decide(&l.basis, &o)
	if e.To > e.From {
		l.basis.Advance(&e)
	}
}

func (l *leader) observe() *fsm.Observation {
	g := l.g
	o := &l.observations[g.now/interval%2]
	*o = fsm.Observation{
		At: g.load.timeOf(g.now), Interval: fsm.Duration(interval * time.Second), SlowScaleIn: l.slowScaleIn, Sticky: l.isSticky,
		Startup: fsm.Duration(max(g.Startup, time.Millisecond)), // 0 would mean unknown
		Serving: g.serving, Starting: max(0, g.size-g.serving), Readings: o.Readings[:0], Forecasts: o.Forecasts[:0],
	}
	if l.random.Float64() >= g.Missing {
		for i, metric := range l.metrics {
			total := g.arrivals.mean(g.now, interval)
			if i > 0 {
				total = derived[metric](g)
			}
			r := fsm.Reading{Metric: metric, Total: total, Value: total / float64(max(g.serving, 1))}
			r.Shared = i == 0 && metric != "requests" // the recorded load does not depend on the simulated size
			r.Saturated = metric == "cpu" && r.Value >= policy.SaturatedCPU
			o.Readings = append(o.Readings, r)
		}
		l.observeOverload(o)
	}
	for _, f := range l.forecasters {
		f.observe(o, l.basis.Memory.Last.Finding(f.policy.Name).Growth.Fixed)
	}
	return o
}

// forecaster sums up a predictive policy's readings by the minute, as the history does.
type forecaster struct {
	policy *fsm.Policy
	model  *forecast.Model
	minute int64
	slots  [6]struct{ sum, n float64 } // of 10 s each
	bound  float64
	ok     bool
}

// observe takes the policy's reading, without its fixed part, from an observation and adds its forecast.
func (f *forecaster) observe(o *fsm.Observation, fixed float64) {
	if minute := o.At.Unix() / 60; minute != f.minute {
		f.finishMinute()
		f.minute = minute
		f.bound, f.ok = f.model.Bound(minute)
	}
	if r, ok := o.Reading(f.policy.Metric); ok {
		slot := &f.slots[o.At.Second()/10]
		slot.sum += policy.LoadShare(r.Total, r.Value, fixed)
		slot.n++
	}
	if f.ok {
		o.Forecasts = append(o.Forecasts, fsm.Forecast{Policy: f.policy.Name, Load: f.bound})
	}
}

func (f *forecaster) finishMinute() {
	var sum, n, peak float64
	for _, slot := range f.slots {
		sum, n, peak = sum+slot.sum, n+slot.n, max(peak, slot.sum/max(slot.n, 1))
	}
	if n > 0 {
		f.model.Add(f.minute, sum/n, peak)
	}
	clear(f.slots[:])
}
