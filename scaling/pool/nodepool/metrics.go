package nodepool

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/fsm"
)

var unknownDesc = prometheus.NewDesc("paceline_pool_unknown_machines", "Machines that the provider lists and the cluster does not know.", []string{"pool"}, nil)

// Metrics exports the unknown machines of pools, and the calls of this node's provider.
type Metrics struct {
	state func() *fsm.State
	calls *prometheus.CounterVec
}

// NewMetrics returns a collector that reads a node's state.
func NewMetrics(state func() *fsm.State) *Metrics {
	calls := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "paceline_pool_provider_calls_total", Help: "Calls of the provider of node pools by this node, by operation and result.",
	}, []string{"operation", "result"})
	return &Metrics{state: state, calls: calls}
}

// counted returns a call that counts its result.
func (m *Metrics) counted(operation string, call func(context.Context) error) func(context.Context) error {
	if m == nil {
		return call
	}
	return func(ctx context.Context) error {
		err := call(ctx)
		result := "ok"
		if err != nil {
			result = "error"
		}
		m.calls.WithLabelValues(operation, result).Inc()
		return err
	}
}

// Describe implements [prometheus.Collector].
func (m *Metrics) Describe(out chan<- *prometheus.Desc) {
	m.calls.Describe(out)
	out <- unknownDesc
}

// Collect implements [prometheus.Collector].
func (m *Metrics) Collect(out chan<- prometheus.Metric) {
	m.calls.Collect(out)
	for name, pool := range m.state().NodePools.All() {
		out <- prometheus.MustNewConstMetric(unknownDesc, prometheus.GaugeValue, float64(len(pool.Status.Unknown)), name)
	}
}
