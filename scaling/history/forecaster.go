package history

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/forecast"
	"github.com/pacelinehq/paceline/scaling/policy"
)

const (
	// useAfter is how long after its end a minute counts for forecasts. Models have
	// it by then, so a bound does not depend on how fast the leader is.
	useAfter = 5 * time.Second
	// maxCatchUp is how long a group waits for a model, maxFill the part of that for the gaps.
	maxCatchUp, maxFill = time.Minute, 40 * time.Second
	// forgetAfter is how long a model is kept that nobody asks, beyond its horizon, which includes the time between two rounds.
	forgetAfter = 10 * time.Minute
)

// modelSpec is all that a model depends on beside the stored minutes.
type modelSpec struct {
	series  string
	horizon time.Duration
	above   float64
	// fixed is the fixed part per instance, which the model leaves out.
	fixed float64
}

func specOf(state *fsm.State, p *fsm.Policy, horizon time.Duration) (modelSpec, bool) {
	if p.Type != fsm.PolicyPredictive {
		return modelSpec{}, false
	}
	g, ok := state.Groups.Get(p.Group)
	if !ok {
		return modelSpec{}, false
	}
	return modelSpec{prefixOf(g) + p.Metric, (horizon + time.Minute - 1).Truncate(time.Minute), p.AboveOrDefault(), fixedPartOf(state, p)}, true
}

// fixedPartOf returns a policy's fixed part, rounded up to a hundredth of its target, so that not every measurement needs a new model.
func fixedPartOf(state *fsm.State, p *fsm.Policy) float64 {
	m, ok := state.Memories.Get(p.Group)
	if !ok {
		return 0
	}

	fixed, step := m.Last.Finding(p.Name).Growth.Fixed, p.Target/100
	if fixed == 0 {
		return 0
	}
	return math.Ceil(fixed/step) * step
}

// outlook is the bounds that follow from the minutes before one, by the minute that they are for.
type outlook struct {
	before int64
	loads  map[int64]float64
}

func unixMinute(t time.Time) int64 { return t.Unix() / 60 }

// feed is a model, and how far it has read.
type feed struct {
	model    *forecast.Model
	before   int64
	revision uint32
}

// advance gives the model the stored minutes before one. It returns the outlooks of the last two that were new.
func (f *feed) advance(s *Store, spec modelSpec, before int64) (list []outlook, err error) {
	if revision := s.revisionOf(spec.series).Load(); f.model == nil || revision != f.revision || before < f.before {
		*f = feed{model: forecast.New(spec.horizon, spec.above), revision: revision}
	}
	for next := max(before-1, f.before+1); next <= before; next++ {
		w := window{minuteTier, max(f.before, next-1-int64(forecast.Span/time.Minute)) * 60, next * 60}
		var minutes []int64
		var cells []cell
		err := s.view(func(t txn) error { // the model computes while others use the file
			return w.scan(t, spec.series, func(second int64, c cell) { minutes, cells = append(minutes, second/60), append(cells, c) })
		})
		if err != nil {
			return nil, err
		}
		for k, c := range cells {
			total := float64(c.total)
			share := total
			if c.mean > 0 { // an import may lack it
				share = policy.LoadShare(total, float64(c.mean), spec.fixed)
			}
			f.model.Add(minutes[k], share, c.highest()-(total-share))
		}
		o := outlook{next, map[int64]float64{}}
		for minute := next; minute < next+3; minute++ {
			if load, ok := f.model.Bound(minute); ok {
				o.loads[minute] = policy.Round(load)
			}
		}
		f.before, list = next, append(list, o)
	}
	return list, nil
}

// boundAt returns the bound of the newest outlook that counts at a time.
func boundAt(list []outlook, now time.Time) (float64, bool) {
	for _, o := range slices.Backward(list) {
		if o.before <= unixMinute(now.Add(-useAfter)) {
			load, ok := o.loads[unixMinute(now)]
			return load, ok
		}
	}
	return 0, false
}

// Forecast builds the model of a predictive policy in any mode, and returns the bound that the leader would use.
func (s *Store) Forecast(ctx context.Context, p *fsm.Policy, now time.Time, horizon time.Duration) (float64, bool) {
	spec, ok := specOf(s.cfg.Cluster.State(), p, horizon)
	if !ok || s.read(ctx, func(txn) error { return nil }) != nil {
		return 0, false
	}
	list, _ := new(feed).advance(s, spec, unixMinute(now.Add(-useAfter))) // no outlook, no bound
	return boundAt(list, now)
}

// Forecaster keeps the models of the predictive policies that are on, while this node leads.
type Forecaster struct {
	store *Store
	added async.Signal

	mu     sync.Mutex // never held while a model computes
	models map[modelSpec]*tracked
}

// tracked is a model that the autoscaler has asked for.
type tracked struct {
	feed              feed // only Run uses it
	firstAsk, lastAsk time.Time
	outlooks          []outlook // the last two, oldest first
}

// NewForecaster returns a forecaster over the minutes of a store.
func NewForecaster(s *Store) *Forecaster {
	return &Forecaster{store: s, models: map[modelSpec]*tracked{}}
}

// Forecast returns, without waiting, the forecasts of those predictive policies of a group that
// are on. It reports false, for a minute at most, while one of their models is not built yet.
func (f *Forecaster) Forecast(policies []*fsm.Policy, now time.Time, horizon time.Duration) (list []fsm.Forecast, complete bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	complete = true
	for _, p := range policies {
		spec, ok := specOf(f.store.cfg.Cluster.State(), p, horizon)
		if !ok || p.ModeInForce() != fsm.ModeOn {
			continue
		}
		m := f.models[spec]
		if m == nil {
			m = &tracked{firstAsk: time.Now()}
			f.models[spec] = m
			f.added.Fire()
		}
		m.lastAsk = time.Now()
		if load, ok := boundAt(m.outlooks, now); ok {
			list = append(list, fsm.Forecast{Policy: p.Name, Load: load})
		}
		complete = complete && (m.outlooks != nil || time.Since(m.firstAsk) >= maxCatchUp)
	}
	return list, complete
}

// Run fills the gaps of the history, and then keeps the models up to date until ctx ends.
func (f *Forecaster) Run(ctx context.Context, _ uint64) error {
	f.forgetAll()
	defer f.forgetAll()
	// Asking as the last leader did has most models ready for the first round.
	s, state := f.store, f.store.cfg.Cluster.State()
	for _, p := range state.Policies.All() {
		if m, ok := state.Memories.Get(p.Group); ok && m.Last.Interval != 0 {
			f.Forecast([]*fsm.Policy{p}, m.Last.At, m.Last.Horizon())
		}
	}
	fill, cancel := context.WithTimeout(ctx, maxFill)
	s.filler.await(fill, s.filler.request())
	cancel()
	for ; ctx.Err() == nil; async.Sleep(ctx, pause) {
		added, revised, due := f.added.Wait(), s.revised.Wait(), time.After(s.untilNext(time.Minute, settle))
		f.update(ctx, f.forgetIdle())
		select {
		case <-added:
		case <-revised:
		case <-due:
		case <-ctx.Done():
		}
	}
	return nil
}

func (f *Forecaster) forgetAll() {
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.models)
}

// forgetIdle drops the models that nobody has asked for some time, and returns the others.
func (f *Forecaster) forgetIdle() map[modelSpec]*tracked {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.models, func(spec modelSpec, m *tracked) bool { return time.Since(m.lastAsk) >= spec.horizon+forgetAfter })
	return maps.Clone(f.models)
}

func (f *Forecaster) update(ctx context.Context, models map[modelSpec]*tracked) {
	s := f.store
	before := unixMinute(s.cfg.Cluster.Now().Add(-settle))
	s.flush()
	s.fedUntil.Store(before * 60)
	for spec, m := range models {
		list, err := m.feed.advance(s, spec, before)
		if err != nil || ctx.Err() != nil {
			return
		}
		f.mu.Lock()
		m.outlooks = append(m.outlooks, list...)
		m.outlooks = m.outlooks[max(0, len(m.outlooks)-2):]
		f.mu.Unlock()
	}
}
