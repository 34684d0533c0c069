package remote

import (
	"bytes"
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"

	"github.com/pacelinehq/paceline/fsm"
)

// metricsTimeout bounds the call to a node that may be frozen.
const metricsTimeout = 5 * time.Second

// Metrics fetches the metrics of a node, for clients that cannot ask it themselves. The request is empty.
type Metrics struct{ cluster Cluster }

// NewMetrics returns the client.
func NewMetrics(c Cluster) *Metrics { return &Metrics{cluster: c} }

// Serve responds with this node's metrics in Prometheus's text format.
func (m *Metrics) Serve(own prometheus.Gatherer) {
	m.cluster.Handle(callMetrics, func(context.Context, []byte) ([]byte, error) {
		families, err := own.Gather()
		if err != nil {
			return nil, err
		}

		var text bytes.Buffer
		for _, family := range families {
			if _, err := expfmt.MetricFamilyToText(&text, family); err != nil {
				return nil, err
			}
		}
		return text.Bytes(), nil
	})
}

// Of returns the metrics of a node.
func (m *Metrics) Of(ctx context.Context, node string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, metricsTimeout)
	defer cancel()

	text, err := m.cluster.Call(ctx, node, callMetrics, nil)
	switch {
	case isUnknownCall(err):
		return nil, fsm.Errorf(fsm.Conflict, "node", node, "runs a version that serves its metrics only at its own /metrics").WithHint("upgrade the node")
	case err != nil:
		return nil, fsm.Errorf(fsm.Unavailable, "node", node, "did not send its metrics: %v", err)
	}
	return text, nil
}
