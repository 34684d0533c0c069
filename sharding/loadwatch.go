package sharding

import (
	"context"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/ownership/shardload"
)

const (
	// measureEvery is the time between two collections of the proxies' counts.
	measureEvery = 10 * time.Second
	// leastSpan is how long all proxies must have counted before their rates move a shard.
	leastSpan = 30 * time.Second
	// leastRate is the requests per second below which a keyspace is quiet.
	leastRate = 1
	// quietFor is how long a keyspace must be quiet before its shards are balanced by count again. Without the wait,
	// shards would move back and forth with each burst.
	quietFor = time.Hour
	// settleFor is how long after a move no owner is relieved. Requests wait during a move, which distorts the rates.
	settleFor = 30 * time.Second
)

// loadWatch collects the loads of keyspaces during one term. It runs beside the passes, so that a proxy that does not
// respond never delays the shards of a lost owner.
type loadWatch struct {
	source shardload.Source // nil for none

	mu       sync.Mutex
	measured map[string]measurement // by keyspace
}

// measurement is the last load of a keyspace.
type measurement struct {
	shardload.Load
	layout shardload.Layout
	// busyAt is when the keyspace last was not quiet; zero if this leader has not seen that.
	busyAt time.Time
	// history has the reliable loads in this layout, and lasting is derived from it.
	history loadHistory
	lasting *lastingLoad
}

// isComplete reports whether all proxies have counted for long enough.
func (m measurement) isComplete() bool { return len(m.Silent) == 0 && m.Span >= leastSpan }

// isReliable reports whether they have also counted enough requests.
func (m measurement) isReliable() bool { return m.isComplete() && m.Total() >= leastRate }

// watchLoads collects from a source, which may be nil, until stop is called.
func watchLoads(ctx context.Context, cluster Cluster, source shardload.Source) (w *loadWatch, stop func()) {
	w = &loadWatch{source: source}
	if source == nil {
		return w, func() {}
	}

	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			w.measure(ctx, cluster.State(), cluster.Now())
			async.Sleep(ctx, measureEvery)
		}
	})
	return w, func() {
		cancel()
		running.Wait()
	}
}

// measure asks the proxies about the keyspaces that are placed by load.
func (w *loadWatch) measure(ctx context.Context, s *fsm.State, now time.Time) {
	var names []string
	for name, k := range s.Keyspaces.All() {
		if k.Placement == fsm.ByLoad {
			names = append(names, name)
		}
	}
	loads := w.source.ShardLoads(ctx, s, shardload.Window, names)

	w.mu.Lock()
	defer w.mu.Unlock()
	before := w.measured
	w.measured = map[string]measurement{}
	for name, load := range loads {
		k, _ := s.Keyspaces.Get(name)
		m := measurement{Load: load, layout: shardload.LayoutOf(k), busyAt: before[name].busyAt}
		if load.Total() >= leastRate {
			m.busyAt = now
		}

		if before[name].layout == m.layout {
			m.history = before[name].history
		}
		if m.isReliable() {
			m.history = m.history.with(minute{end: now, rates: load.Rates})
			m.lasting = m.history.lasting()
		}
		w.measured[name] = m
	}
}

// demandOf returns what is known of a keyspace's requests, or nil if they are to play no part: the keyspace has another
// placement, no proxy counts for it, or it has been quiet for long.
func (w *loadWatch) demandOf(s *fsm.State, k *fsm.Keyspace, now time.Time) *demand {
	if w.source == nil || k.Placement != fsm.ByLoad || !shardload.IsCounted(s, k) {
		return nil
	}

	w.mu.Lock()
	m := w.measured[k.Name]
	w.mu.Unlock()
	if m.layout != shardload.LayoutOf(k) {
		return &demand{}
	}

	if m.isComplete() && now.Sub(m.busyAt) >= quietFor {
		return nil
	}
	return &demand{rates: m.Rates, span: m.Span, isReliable: m.isReliable(), lasting: m.lasting}
}

// isSettled reports whether no instance of the group is being replaced, and all shards have stayed with their owners for
// settleFor. An epoch far in the future, as after a restore, is no recent move.
func (p *planner) isSettled() bool {
	if len(p.s.OutgoingInstances(p.k.Owners)) > 0 {
		return false
	}

	for n, shard := range p.shards {
		age := p.now.Sub(p.gotAt(n))
		if shard.Next != "" || age.Abs() < settleFor {
			return false
		}
	}
	return true
}
