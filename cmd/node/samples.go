package node

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
)

// maxSampleEvery is the longest time between two measurements of an instance;
// shorter evaluation intervals need shorter ones.
const maxSampleEvery = 2 * time.Second

// measured takes what the agent measures.
func (n *Node) measured(group, instance, metric string, value float64) {
	if err := n.samples.Push(group, metric, instance, value, time.Now()); err != nil {
		n.log.Debug("dropped a metric sample", "group", group, "metric", metric, "err", err)
	}
}

// PushMetrics implements [httpapi.MetricsSink].
func (n *Node) PushMetrics(_ context.Context, group string, samples []client.MetricSample) error {
	for _, s := range samples {
		at := s.At
		if at.IsZero() {
			at = time.Now()
		}
		if err := n.samples.Push(group, s.Metric, s.Instance, s.Value, at); err != nil {
			return err
		}
	}
	return nil
}

// sampleTraffic gives the autoscaler what the proxy sees of the instances.
func (n *Node) sampleTraffic(ctx context.Context) {
	tick := time.NewTicker(min(maxSampleEvery, n.cfg.EvaluationInterval/2))
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			if n.routesRequests() {
				n.proxy.Sample(n.cfg.Name, n.measuredAtProxy)
			}
		case <-ctx.Done():
			return
		}
	}
}

// measuredAtProxy drops the zeros of a group that none of this node's listeners routes.
func (n *Node) measuredAtProxy(group, instance, metric string, value float64) {
	if n.row.Traffic != "" || n.routesWithoutShared(group) {
		n.measured(group, instance, metric, value)
	}
}

// routesWithoutShared reports whether a group's requests can arrive at a node with --traffic-addr off.
func (n *Node) routesWithoutShared(group string) bool {
	g, exists := n.cluster.State().Groups.Get(group)
	if !exists || g.Service == nil {
		return false
	}
	return g.Service.IsInternal() || (g.Service.HTTPS != nil && n.cfg.ServesHTTPS())
}

// samplesSince returns the node's samples, and what arrives and waits at its proxy at this moment. Late alarms and messages wait too.
func (n *Node) samplesSince(since time.Time) []scaling.MetricSample {
	list := n.samples.Since(since)
	if !n.routesRequests() {
		return list
	}

	now := time.Now()
	add := func(group, metric string, v float64) {
		list = append(list, scaling.MetricSample{Node: n.cfg.Name, Group: group, Instance: scaling.FromProxy, Metric: metric, Value: v, At: now})
	}
	demand := n.scheduledDemand()
	visit := func(group string, arriving, waiting float64) {
		waiting += float64(demand[group])
		if arriving > 0 {
			add(group, "requests", arriving)
		}
		if waiting > 0 {
			add(group, "waiting", waiting)
		}
	}
	n.proxy.Streams(func(group string, open int) { add(group, scaling.MetricStreams, float64(open)) })
	if n.proxy.Demand(n.cfg.EvaluationInterval, visit) {
		add("", "", 0)
		n.proxy.Outcomes(n.cfg.EvaluationInterval, func(group string, completed, timedOut float64) {
			if completed > 0 {
				add(group, "proxy.completed", completed)
			}
			if timedOut > 0 {
				add(group, "proxy.timedOut", timedOut)
			}
		})
	}

	if n.cluster.State().Level() < fsm.LevelProducts { // an older leader would take the following for custom metrics
		return list
	}

	for group := range n.groupsWithDeliveryTimeouts() {
		add(group, "@deliveryTimeouts", 1)
	}
	n.proxy.SessionLoads(func(group, instance string, requests, concurrency float64) {
		list = append(list,
			scaling.MetricSample{Node: n.cfg.Name, Group: group, Instance: instance, Metric: "@sessionRequests", Value: requests, At: now},
			scaling.MetricSample{Node: n.cfg.Name, Group: group, Instance: instance, Metric: "@sessionConcurrency", Value: concurrency, At: now})
	})
	return list
}

// groupsWithDeliveryTimeouts returns the groups to which this node has sent an alarm or a message that timed out within
// the last minute.
func (n *Node) groupsWithDeliveryTimeouts() map[string]bool {
	s, groups := n.cluster.State(), map[string]bool{}
	for id, seen := range n.proxy.Owners() {
		i, exists := s.Instances.Get(id)
		if !exists || seen.LostAlarm == 0 {
			continue
		}

		// LostAlarm counts from the start of the delivery.
		g, exists := s.Groups.Get(i.Group)
		if exists && g.Service.IsDurable() && seen.LostAlarm <= durablekeys.AlarmTimeout(g.Service)+time.Minute {
			groups[i.Group] = true
		}
	}
	return groups
}
