package remote

import (
	"bytes"
	"context"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/rpc"
)

// Metrics fetches the metrics of a node, for clients that cannot ask it themselves.
type Metrics struct{ cluster Cluster }

// NewMetrics returns the client.
func NewMetrics(c Cluster) *Metrics { return &Metrics{cluster: c} }

// Serve responds with this node's metrics in Prometheus's text format.
func (m *Metrics) Serve(own prometheus.Gatherer) {
	callMetrics.Serve(m.cluster, func(context.Context, rpc.None) ([]byte, error) {
		families, err := own.Gather()
		if err != nil {
			return nil, err
		}

		var page bytes.Buffer
		for _, family := range families {
			if _, err := expfmt.MetricFamilyToText(&page, family); err != nil {
				return nil, err
			}
		}
		return page.Bytes(), nil
	})
}

// Of returns the metrics of a node.
func (m *Metrics) Of(ctx context.Context, node string) ([]byte, error) {
	page, err := callMetrics.Ask(ctx, m.cluster.Call, node, rpc.None{})
	if err != nil {
		return nil, fsm.Errorf(fsm.Unavailable, "node", node, "did not send its metrics: %v", err)
	}
	return page, nil
}
