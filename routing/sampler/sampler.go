// Package sampler collects what one node contributes to autoscaling: the measurements of its agent, the samples that clients
// push, and the load that its proxy sees.
package sampler

import (
	"context"
	"log/slog"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
	"github.com/pacelinehq/paceline/scaling"
)

// maxEvery is the longest time between two measurements of an instance; shorter evaluation intervals need shorter ones.
const maxEvery = 2 * time.Second

// Config is what a [Sampler] is made of.
type Config struct {
	Node  string
	State func() *fsm.State
	// Interval is that of the autoscaler's evaluations.
	Interval time.Duration
	// Proxy is nil for a node without one. HasShared and ServesHTTPS say which public listeners it has.
	Proxy                  *proxy.Proxy
	HasShared, ServesHTTPS bool
	// Scheduled returns, by group, the durable keys whose work waits for a slot. It may be nil.
	Scheduled func() map[string]int
	Log       *slog.Logger
}

// Sampler keeps the recent samples of one node.
type Sampler struct {
	cfg     Config
	samples *scaling.Store
}

// New returns a sampler.
func New(cfg Config) *Sampler {
	return &Sampler{cfg: cfg, samples: scaling.NewStore(cfg.Node, scaling.StoreLimits{})}
}

// Every is the time between two measurements of an instance.
func (s *Sampler) Every() time.Duration { return min(maxEvery, s.cfg.Interval/2) }

// Measured takes what the agent measures.
func (s *Sampler) Measured(group, instance, metric string, value float64) {
	if err := s.samples.Push(group, metric, instance, value, time.Now()); err != nil {
		s.cfg.Log.Debug("dropped a metric sample", "group", group, "metric", metric, "err", err)
	}
}

// PushMetrics takes the samples that a client has pushed.
func (s *Sampler) PushMetrics(_ context.Context, group string, samples []client.MetricSample) error {
	for _, m := range samples {
		at := m.At
		if at.IsZero() {
			at = time.Now()
		}
		if err := s.samples.Push(group, m.Metric, m.Instance, m.Value, at); err != nil {
			return err
		}
	}
	return nil
}

// Run samples what the proxy sees of the instances, until ctx ends.
func (s *Sampler) Run(ctx context.Context) {
	tick := time.NewTicker(s.Every())
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			if s.RoutesRequests() {
				s.cfg.Proxy.Sample(s.cfg.Node, s.measuredAtProxy)
			}
		case <-ctx.Done():
			return
		}
	}
}

// RoutesRequests reports whether requests can arrive at the proxy. If not, its zeros are no measurements.
func (s *Sampler) RoutesRequests() bool {
	if s.cfg.Proxy == nil {
		return false
	}
	if s.cfg.HasShared || s.cfg.ServesHTTPS {
		return true
	}

	for _, g := range s.cfg.State().Groups.All() {
		if g.Service.IsInternal() || g.Service.IsDurable() { // alarms and calls between keys
			return true
		}
	}
	return false
}

// measuredAtProxy drops the zeros of a group that none of this node's listeners routes.
func (s *Sampler) measuredAtProxy(group, instance, metric string, value float64) {
	if s.cfg.HasShared || s.routesWithoutShared(group) {
		s.Measured(group, instance, metric, value)
	}
}

// routesWithoutShared reports whether a group's requests can arrive at a node with --traffic-addr off.
func (s *Sampler) routesWithoutShared(group string) bool {
	g, exists := s.cfg.State().Groups.Get(group)
	if !exists || g.Service == nil {
		return false
	}
	return g.Service.IsInternal() || (g.Service.HTTPS != nil && s.cfg.ServesHTTPS)
}

// Since returns the node's samples, and what arrives and waits at its proxy at this moment. Late alarms and messages wait too.
func (s *Sampler) Since(since time.Time) []scaling.MetricSample {
	list := s.samples.Since(since)
	if !s.RoutesRequests() {
		return list
	}

	now := time.Now()
	add := func(group, metric string, v float64) {
		list = append(list, scaling.MetricSample{Node: s.cfg.Node, Group: group, Instance: scaling.FromProxy, Metric: metric, Value: v, At: now})
	}
	var demand map[string]int
	if s.cfg.Scheduled != nil {
		demand = s.cfg.Scheduled()
	}
	visit := func(group string, arriving, waiting float64) {
		waiting += float64(demand[group])
		if arriving > 0 {
			add(group, "requests", arriving)
		}
		if waiting > 0 {
			add(group, "waiting", waiting)
		}
	}
	s.cfg.Proxy.Streams(func(group string, open int) { add(group, scaling.MetricStreams, float64(open)) })
	if s.cfg.Proxy.Demand(s.cfg.Interval, visit) {
		add("", "", 0)
		s.cfg.Proxy.Limited(s.cfg.Interval, func(group string, perSecond float64) {
			if perSecond > 0 {
				add(group, scaling.MetricLimited, perSecond)
			}
		})
		s.cfg.Proxy.Outcomes(s.cfg.Interval, func(group string, completed, timedOut float64) {
			if completed > 0 {
				add(group, "proxy.completed", completed)
			}
			if timedOut > 0 {
				add(group, "proxy.timedOut", timedOut)
			}
		})
	}

	for group := range s.groupsWithDeliveryTimeouts() {
		add(group, "@deliveryTimeouts", 1)
	}
	s.cfg.Proxy.SessionLoads(func(group, instance string, requests, concurrency float64) {
		list = append(list,
			scaling.MetricSample{Node: s.cfg.Node, Group: group, Instance: instance, Metric: "@sessionRequests", Value: requests, At: now},
			scaling.MetricSample{Node: s.cfg.Node, Group: group, Instance: instance, Metric: "@sessionConcurrency", Value: concurrency, At: now})
	})
	return list
}

// groupsWithDeliveryTimeouts returns the groups to which this node has sent an alarm, a message or a task that timed out
// or hung within the last minute.
func (s *Sampler) groupsWithDeliveryTimeouts() map[string]bool {
	state, groups := s.cfg.State(), map[string]bool{}
	s.cfg.Proxy.HungTasks(time.Minute, func(group string) { groups[group] = true })
	for id, seen := range s.cfg.Proxy.Owners() {
		i, exists := state.Instances.Get(id)
		if !exists || seen.LostAlarm == 0 {
			continue
		}

		// LostAlarm counts from the start of the delivery.
		g, exists := state.Groups.Get(i.Group)
		if exists && g.Service.IsDurable() && seen.LostAlarm <= durablekeys.AlarmTimeout(g.Service)+time.Minute {
			groups[i.Group] = true
		}
	}
	return groups
}
