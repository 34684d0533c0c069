package keyspaceapi

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// reshardCollector exports each keyspace's reshard: the one under way, or else the last one.
type reshardCollector struct {
	ctx     context.Context
	cluster api.Cluster
	stores  resharder
}

var (
	reshardState = prometheus.NewDesc("paceline_keyspace_reshard",
		"1 for the state of a keyspace's present or last reshard: copying, releasing, switched or aborted.", []string{"keyspace", "state"}, nil)
	reshardCopied = prometheus.NewDesc("paceline_keyspace_reshard_copied_keys", "Keys that the reshard under way has copied; absent while a shard's leader does not report.", []string{"keyspace"}, nil)
	reshardKeys   = prometheus.NewDesc("paceline_keyspace_reshard_keys", "Keys that the reshard under way has to copy in all; absent while a shard's leader does not report.", []string{"keyspace"}, nil)
	reshardPaused = prometheus.NewDesc("paceline_keyspace_reshard_paused_seconds", "How long writes waited for the switch of the last reshard.", []string{"keyspace"}, nil)
)

// Describe implements [prometheus.Collector].
func (reshardCollector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{reshardState, reshardCopied, reshardKeys, reshardPaused} {
		out <- d
	}
}

// Collect implements [prometheus.Collector].
func (c reshardCollector) Collect(out chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}

	s := c.cluster.State()
	running := runningReshards(c.ctx, c.stores, s)
	for name, k := range s.Keyspaces.All() {
		r := lastReshard(k)
		if r == nil {
			continue
		}

		gauge(reshardState, 1, name, r.State)
		if r.State == fsm.ReshardCopying && !running[name].Incomplete {
			gauge(reshardCopied, float64(running[name].Copied), name)
			gauge(reshardKeys, float64(running[name].Keys), name)
		}
		if r.Paused != 0 {
			gauge(reshardPaused, r.Paused.Std().Seconds(), name)
		}
	}
}
