package history

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	bytes    *prometheus.GaugeVec
	failures *prometheus.CounterVec
	fetched  prometheus.Counter
	writes   prometheus.Histogram
}

func newMetrics(r prometheus.Registerer) metrics {
	with := promauto.With(r)
	m := metrics{
		bytes: with.NewGaugeVec(prometheus.GaugeOpts{
			Name: "paceline_history_bytes", Help: "Size of the scaling history stored on this node."}, []string{"tier"}),
		failures: with.NewCounterVec(prometheus.CounterOpts{
			Name: "paceline_history_failures_total", Help: "Scaling history failures, by cause: disk, damage, overflow or peer."}, []string{"cause"}),
		fetched: with.NewCounter(prometheus.CounterOpts{
			Name: "paceline_history_fetched_rows_total", Help: "Scaling history rows fetched from other nodes."}),
		writes: with.NewHistogram(prometheus.HistogramOpts{
			Name: "paceline_history_write_seconds", Help: "Duration of scaling history writes.", Buckets: []float64{.01, .1, 1, 10}}),
	}
	for _, cause := range []string{"disk", "damage", "overflow", "peer"} {
		m.failures.WithLabelValues(cause) // an alert sees the first failure only if it has seen the zero
	}
	return m
}
