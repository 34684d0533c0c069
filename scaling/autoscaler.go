package scaling

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// Collector gets the newest samples from all nodes.
type Collector interface {
	// Collect returns the samples that each node has taken within the last
	// so much time, by the node's own clock. It returns what it has when ctx
	// ends: with an error, when a node did not answer.
	Collect(ctx context.Context, within time.Duration) ([]MetricSample, error)
}

// Forecaster tells predictive policies what to expect.
type Forecaster interface {
	// Forecast returns, without waiting, the forecasts of those predictive policies of a group that are on.
	// It reports false while it still completes the history that they are made of.
	Forecast(policies []*fsm.Policy, now time.Time, horizon time.Duration) ([]fsm.Forecast, bool)
}

// AutoscalerConfig configures an [Autoscaler]. Zero fields mean the defaults.
type AutoscalerConfig struct {
	// Interval is the time between two evaluations of a group.
	Interval time.Duration
	// CollectTimeout is how long an evaluation waits for the samples.
	CollectTimeout time.Duration
	// Forecaster serves predictive policies; without one they follow the present load.
	Forecaster Forecaster
	// QuietEvery is how often a decision that has nothing to say (no metric,
	// no change, the same reason as before) is recorded again.
	QuietEvery time.Duration
	Log        *slog.Logger
	Metrics    *Metrics
}

// Autoscaler evaluates the policies of all groups at a fixed interval. It runs
// on the leader. All that its decisions depend on is in the replicated state,
// but for the samples of the present evaluation: a new leader keeps the rhythm
// of the last one and comes to the decisions that it would have come to.
type Autoscaler struct {
	cfg     AutoscalerConfig
	cluster Cluster
	collect Collector
	// inFlight is of the last collection, by instance.
	inFlight atomic.Pointer[map[string]float64]
}

// NewAutoscaler returns an autoscaler.
func NewAutoscaler(cfg AutoscalerConfig, cluster Cluster, collect Collector) *Autoscaler {
	cfg.Interval = orDefault(cfg.Interval, DefaultInterval)
	cfg.CollectTimeout = min(orDefault(cfg.CollectTimeout, time.Second), cfg.Interval/2)
	cfg.QuietEvery = orDefault(cfg.QuietEvery, time.Minute)
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Metrics == nil {
		cfg.Metrics = unregistered()
	}
	return &Autoscaler{cfg: cfg, cluster: cluster, collect: collect}
}

// run is one term of the autoscaler.
type run struct {
	*Autoscaler
	term uint64
	seen cursor
	// first is true until samples were collected once in this term.
	first bool
	// collectors are waited for before the run ends.
	collectors sync.WaitGroup
	busy       chan struct{}
}

// Run evaluates until ctx ends, which gives nil, or until the log has moved on
// to a later term, which gives an error.
func (a *Autoscaler) Run(ctx context.Context, term uint64) error {
	ctx, cancel := context.WithCancel(fsm.WithActor(ctx, loopAutoscaler))
	r := &run{Autoscaler: a, term: term, first: true, busy: make(chan struct{}, 1)}
	defer r.collectors.Wait()
	defer cancel()
	now := a.cluster.Now()
	next := time.Now().Add(a.firstTick(now).Sub(now))
	for {
		if !async.Sleep(ctx, max(0, time.Until(next))) {
			return nil
		}
		if err := r.tick(ctx); err != nil {
			return err
		}
		// Evaluations that were missed are not made up for.
		for next = next.Add(a.cfg.Interval); !next.After(time.Now()); {
			next = next.Add(a.cfg.Interval)
		}
	}
}

// InFlight is how many requests an instance had when samples were collected
// last; 0 when that is not known. It is safe for concurrent use.
func (a *Autoscaler) InFlight(instance string) float64 {
	if m := a.inFlight.Load(); m != nil {
		return (*m)[instance]
	}
	return 0
}

// firstTick is one interval after the last evaluation of the leader before, so
// that "3 evaluations" stay as long as the user thinks; at once when that has
// passed.
func (a *Autoscaler) firstTick(now time.Time) time.Time {
	var last time.Time
	s := a.cluster.State()
	for _, g := range s.Groups.All() {
		last = later(last, s.BasisOf(g).Memory.Last.At)
	}
	next := last.Add(a.cfg.Interval)
	if next.Before(now) || next.After(now.Add(a.cfg.Interval)) {
		return now
	}
	return next
}

// tick is one evaluation of every group that has a policy.
func (r *run) tick(ctx context.Context) error {
	if err := superseded(r.cluster.State(), r.term); err != nil {
		return err
	}
	if r.cluster.State().Policies.Len() == 0 {
		return nil // nothing is collected or written for nobody
	}
	samples := r.samples(ctx)
	s := r.cluster.State()
	values, seen := aggregate(s, samples, r.seen)
	r.seen = seen
	inFlight := inFlightOf(s, samples)
	r.inFlight.Store(&inFlight)
	now := r.cluster.Now().Truncate(time.Millisecond)
	observe := func(s *fsm.State, g *fsm.Group, b *fsm.Basis) fsm.Observation {
		o := fsm.Observation{At: now, Interval: fsm.Duration(r.cfg.Interval)}
		for _, i := range s.InstancesOf(g.Name) {
			if serves(i) {
				o.Serving++
			}
		}
		kept := recorded(b.Policies, values[g.Name])
		for _, metric := range slices.Sorted(maps.Keys(kept)) {
			v := kept[metric]
			o.Readings = append(o.Readings, fsm.Reading{Metric: metric, Value: policy.Round(v), Total: policy.Round(v * float64(o.Serving))})
		}
		return o
	}
	ctx, cancel := context.WithTimeout(ctx, r.cfg.Interval)
	defer cancel()
	r.evaluateAll(ctx, observe)
	return nil
}

// samples collects, for a bounded time, whatever the collector does. One that
// is late is left to end by itself, and its samples come with the next
// collection; meanwhile no other is begun.
func (r *run) samples(ctx context.Context) []MetricSample {
	select {
	case r.busy <- struct{}{}:
	default:
		r.cfg.Metrics.late.Inc()
		return nil
	}
	within := 2 * r.cfg.Interval
	if r.first {
		// What is older was the last leader's to count.
		within = r.cfg.Interval
	}
	ctx, cancel := context.WithTimeout(ctx, r.cfg.CollectTimeout)
	result := make(chan []MetricSample, 1)
	r.collectors.Go(func() {
		defer func() { <-r.busy }()
		defer cancel()
		got, err := r.collect.Collect(ctx, within)
		if err != nil {
			r.cfg.Log.Debug("not all nodes gave their metrics", "error", err)
		}
		result <- got
	})
	timer := time.NewTimer(r.cfg.CollectTimeout + r.cfg.CollectTimeout/4)
	defer timer.Stop()
	select {
	case got := <-result:
		r.first = false
		return got
	case <-timer.C:
		r.cfg.Metrics.late.Inc()
		return nil
	}
}
