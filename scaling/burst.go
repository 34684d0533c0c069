package scaling

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// MetricStreams names the samples in which a proxy reports a group's open tunnels, TCP connections
// and event streams. It is not a valid name for a user's metric.
const MetricStreams = "@streams"

// watchBursts looks for bursts at once, and then every second until the next regular evaluation is due.
// It runs between the evaluations, not beside them, so that they are recorded in the order of their times.
func (r *run) watchBursts(ctx context.Context, until time.Time) {
	if !watchesBursts(r.cluster.State()) {
		return
	}

	timeout := min(policy.BurstInterval, r.cfg.Interval) / 2
	for at := time.Now(); at.Add(timeout).Before(until); at = compare.Later(at.Add(policy.BurstInterval), time.Now()) {
		if !async.Sleep(ctx, time.Until(at)) {
			return
		}

		collecting, cancel := context.WithTimeout(ctx, timeout)
		demand := r.collect.CollectDemand(collecting)
		cancel()
		r.evaluateBursts(ctx, demand)
	}
}

// watchesBursts reports whether any group could react to a burst.
func watchesBursts(s *fsm.State) bool {
	for _, p := range s.Policies.All() {
		g, ok := s.Groups.Get(p.Group)
		if ok && g.Service != nil && policy.ReactsToBursts(p) {
			return true
		}
	}
	return false
}

// evaluateBursts records the growth that the demand calls for, and nothing for the other groups.
// A group that has changed meanwhile is left to the next second.
func (r *run) evaluateBursts(ctx context.Context, demand map[string]fsm.Burst) {
	s, now := r.cluster.State(), r.cluster.Now().Truncate(time.Millisecond)
	bursting := slices.DeleteFunc(slices.Sorted(maps.Keys(demand)), func(name string) bool {
		g, ok := s.Groups.Get(name)
		return !ok || g.Deleting || !policy.IsBurst(new(s.BasisOf(g)), demand[name])
	})
	loads := r.collectShardLoads(ctx, s, bursting, policy.BurstInterval, min(policy.BurstInterval, r.cfg.Interval)/2)

	var list []*evaluated
	for _, name := range bursting {
		g, _ := s.Groups.Get(name)
		b := s.BasisOf(g)
		o := policy.ObserveBurst(&b, now, min(countServing(s, name), g.Desired), demand[name])
		if fresh := loads.routedShards(s, name, demand[name].Requests); fresh.Share > 0 || fresh.Count != o.Shards.Count { // a burst may be that of one key
			o.Shards = fresh
		}
		o.Interval = fsm.Duration(r.cfg.Interval) // a round has only one
		e := policy.Decide(&b, &o)
		if e.To > e.From {
			r.cfg.Metrics.evaluations.Inc()
			list = append(list, &evaluated{group: name, Basis: b, Evaluation: e})
		}
	}

	ctx, cancel := context.WithTimeout(ctx, r.cfg.Interval)
	defer cancel()
	r.record(ctx, s.Revision(), list)
}

func countServing(s *fsm.State, group string) (n int) {
	for _, i := range s.InstancesOf(group) {
		if i.Serves() {
			n++
		}
	}
	return n
}

// isConnected reports whether tunnels, TCP connections or event streams are open, or may be at a silent proxy.
func (c *census) isConnected() bool {
	_, open := c.distribute(MetricStreams)
	wasConnected := c.last.Connected || c.last.SlowScaleIn == fsm.SlowForConnections
	return open > 0 || (c.lacksProxy() && wasConnected)
}

// slowScaleIn returns why the group keeps the longest shrink window; see [fsm.Observation.SlowScaleIn].
func (c *census) slowScaleIn(s *fsm.State) string {
	service := c.group.Service
	if service != nil && (service.Stickiness.Strategy == fsm.StickyTable || service.Stickiness.Strategy == fsm.StickyHash) {
		return fsm.SlowForSessions
	}

	if c.isConnected() {
		return fsm.SlowForConnections
	}

	t, err := s.TemplateAt(c.group.Template, c.group.Version)
	if err != nil || c.group.Check(t).Type == fsm.CheckNone {
		return fsm.SlowForUnknownStartup
	}
	return ""
}
