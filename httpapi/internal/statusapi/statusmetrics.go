package statusapi

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// statusCollector exports the problems and warnings of GET /v1/status.
type statusCollector struct {
	ctx  context.Context
	deps Deps
}

// Collector returns the metrics of the status. A scrape ends with ctx.
func (h *Handlers) Collector(ctx context.Context) prometheus.Collector {
	return statusCollector{ctx, h.deps}
}

var (
	statusFinding = prometheus.NewDesc("paceline_status_finding",
		"1 for each problem or warning that this node's status reports; name is the affected node, group, keyspace or host.", []string{"code", "severity", "name"}, nil)
	statusFindings = prometheus.NewDesc("paceline_status_findings",
		"Number of problems or warnings that this node's status reports.", []string{"severity"}, nil)
)

// Describe implements [prometheus.Collector].
func (statusCollector) Describe(out chan<- *prometheus.Desc) {
	out <- statusFinding
	out <- statusFindings
}

// Collect implements [prometheus.Collector].
func (c statusCollector) Collect(out chan<- prometheus.Metric) {
	evidence := c.deps.Evidence(c.ctx)
	result := diagnosis.Diagnose(diagnosis.Input{
		Node: c.deps.Node, State: c.deps.Cluster.State(), Now: c.deps.Cluster.Now(), Age: c.deps.Cluster.Stale(), Cluster: c.deps.Status(), Evidence: evidence,
	})

	for severity, list := range map[string][]client.StatusProblem{client.SeverityProblem: result.Problems, client.SeverityWarning: result.Warnings} {
		out <- prometheus.MustNewConstMetric(statusFindings, prometheus.GaugeValue, float64(len(list)), severity)

		for _, p := range list {
			m, err := prometheus.NewConstMetric(statusFinding, prometheus.GaugeValue, 1, p.Code, severity, p.Name)
			if err == nil { // a name that is not UTF-8 must not fail the scrape
				out <- m
			}
		}
	}
}
