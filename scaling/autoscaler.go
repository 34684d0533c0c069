package scaling

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/policy"
	"github.com/pacelinehq/paceline/sharding/ownership/shardload"
)

// Collector gets the newest samples from all nodes.
type Collector interface {
	// Collect returns the samples that each node has taken within the last
	// so much time, by the node's own clock. It returns what it has when ctx
	// ends: with an error, when a node did not answer. The samples that a node
	// has of one instance and metric stand together.
	Collect(ctx context.Context, within time.Duration) ([]MetricSample, error)
	// CollectDemand returns the demand of the last second for each group that had any. It returns what it has when ctx ends.
	CollectDemand(ctx context.Context) map[string]fsm.Burst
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
	// CollectTimeout is how long an evaluation waits for samples and queries.
	CollectTimeout time.Duration
	// Querier answers the queries of policies; without one they have no value.
	Querier Querier
	// Forecaster serves predictive policies; without one they follow the present load.
	Forecaster Forecaster
	// ShardLoads counts the requests of each shard; without it, no shard counts as hot.
	ShardLoads shardload.Source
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
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	if cfg.Metrics == nil {
		cfg.Metrics = unregistered()
	}
	return &Autoscaler{cfg: cfg, cluster: cluster, collect: collect}
}

// run is one term of the autoscaler.
type run struct {
	*Autoscaler
	term    uint64
	seen    cursor
	pushed  pushedSamples
	shared  sharedSamples
	surplus surplusSamples
	// formulas are those of the last round, parsed.
	formulas map[string]*policy.Formula
	// timedOut is when a query last began, if it then ran out of time.
	timedOut map[query]time.Time
	// timed are the queries that have their own timing, and querySlots bounds how many of them run at once.
	timed      map[query]*timedQuery
	querySlots chan struct{}
	// first is true until samples were collected once in this term.
	first bool
	// collectors are waited for before the run ends.
	collectors sync.WaitGroup
	busy       chan struct{}
}

// parallelTimedQueries is how many queries with their own timing run at once.
const parallelTimedQueries = 16

func (a *Autoscaler) newRun(term uint64) *run {
	return &run{
		Autoscaler: a, term: term, first: true, pushed: pushedSamples{}, shared: sharedSamples{}, timed: map[query]*timedQuery{},
		querySlots: make(chan struct{}, parallelTimedQueries), busy: make(chan struct{}, 1),
	}
}

// Run evaluates until ctx ends, which gives nil, or until the log has moved on
// to a later term, which gives an error.
func (a *Autoscaler) Run(ctx context.Context, term uint64) error {
	ctx, cancel := context.WithCancel(fsm.WithActor(ctx, loopAutoscaler))
	r := a.newRun(term)
	defer r.collectors.Wait()
	defer cancel()
	now := a.cluster.Now()
	next := time.Now().Add(a.firstTick(now).Sub(now))
	for async.Sleep(ctx, time.Until(next)) {
		if err := r.tick(ctx); err != nil {
			return err
		}
		// Evaluations that were missed are not made up for.
		for next = next.Add(a.cfg.Interval); !next.After(time.Now()); {
			next = next.Add(a.cfg.Interval)
		}
		r.watchBursts(ctx, next)
	}
	return nil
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
		last = compare.Later(last, s.BasisOf(g).Memory.Last.At)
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
	if !hasGroupsToEvaluate(r.cluster.State()) {
		return nil // nothing is collected or written for nobody
	}
	observe := r.gather(ctx)
	ctx, cancel := context.WithTimeout(ctx, r.cfg.Interval)
	defer cancel()
	r.evaluateAll(ctx, observe)
	return nil
}

// samples collects, for a bounded time, whatever the collector does. One that
// is late is left to end by itself, and its samples come with the next
// collection; meanwhile no other is begun.
func (r *run) samples(ctx context.Context) (samples []MetricSample, allAnswered bool) {
	select {
	case r.busy <- struct{}{}:
	default:
		r.cfg.Metrics.late.Inc()
		return nil, false
	}
	within := 2 * r.cfg.Interval
	if r.first {
		// What is older was the last leader's to count.
		within = r.cfg.Interval
	}
	ctx, cancel := context.WithTimeout(ctx, r.cfg.CollectTimeout)
	var got []MetricSample
	result := make(chan error, 1)
	r.collectors.Go(func() {
		defer func() { <-r.busy }()
		defer cancel()
		var err error
		if got, err = r.collect.Collect(ctx, within); err != nil {
			r.cfg.Log.Debug("cannot collect metrics from some nodes", "error", err)
		}
		result <- err
	})
	timer := time.NewTimer(r.cfg.CollectTimeout + r.cfg.CollectTimeout/4)
	defer timer.Stop()
	select {
	case err := <-result:
		r.first = false
		return got, err == nil
	case <-timer.C:
		r.cfg.Metrics.late.Inc()
		return nil, false
	}
}
