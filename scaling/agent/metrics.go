package agent

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/fsm"
)

// metrics counts what the health monitor of this node sees.
type metrics struct {
	edges          *prometheus.CounterVec
	flaps          prometheus.Counter
	flapping       prometheus.Gauge
	heartbeats     prometheus.Counter
	trafficChanges *prometheus.CounterVec
	runs           *prometheus.CounterVec
}

// newMetrics makes the series, all at zero, and registers them unless reg is
// nil.
func newMetrics(reg prometheus.Registerer) *metrics {
	opts := func(name, help string) prometheus.Opts {
		return prometheus.Opts{Namespace: "paceline", Subsystem: "agent", Name: name, Help: help}
	}
	m := &metrics{
		edges: prometheus.NewCounterVec(prometheus.CounterOpts(opts("health_changes_total",
			"Health changes reported for instances on this node, by new health.")), []string{"health"}),
		flaps: prometheus.NewCounter(prometheus.CounterOpts(opts("flaps_total",
			"Times an instance on this node was held unhealthy for flapping."))),
		flapping: prometheus.NewGauge(prometheus.GaugeOpts(opts("flapping_instances",
			"Instances on this node that are currently held unhealthy for flapping."))),
		heartbeats: prometheus.NewCounter(prometheus.CounterOpts(opts("heartbeats_total",
			"Heartbeats accepted from instances on this node."))),
		trafficChanges: prometheus.NewCounterVec(prometheus.CounterOpts(opts("traffic_changes_total",
			"Changes of the traffic checks of instances on this node, by new result.")), []string{"result"}),
		runs: prometheus.NewCounterVec(prometheus.CounterOpts(opts("runs_total",
			"One-off commands run on this node, by outcome.")), []string{"outcome"}),
	}
	for _, h := range []fsm.Health{fsm.Healthy, fsm.Unhealthy} {
		m.edges.WithLabelValues(string(h))
	}
	for _, r := range []fsm.CheckResult{fsm.CheckPassing, fsm.CheckFailing} {
		m.trafficChanges.WithLabelValues(string(r))
	}
	for _, s := range []fsm.RunState{fsm.RunSucceeded, fsm.RunFailed, fsm.RunUnknown} {
		m.runs.WithLabelValues(string(s))
	}
	if reg != nil {
		reg.MustRegister(m.edges, m.flaps, m.flapping, m.heartbeats, m.trafficChanges, m.runs)
	}
	return m
}

func (m *metrics) edge(e edge) {
	m.edges.WithLabelValues(string(e.health)).Inc()
	if e.held > 0 {
		m.flaps.Inc()
	}
}
