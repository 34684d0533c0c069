package httpapi

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/diagnosis"
)

// statusCollector exports the problems and warnings of GET /v1/status.
type statusCollector struct{ server *Server }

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
	s := c.server
	evidence := s.evidence(s.life)
	result := diagnosis.Diagnose(diagnosis.Input{
		Node: s.cfg.Node, State: s.cfg.Cluster.State(), Now: s.cfg.Cluster.Now(), Age: s.cfg.Cluster.Stale(), Cluster: s.cfg.Status(), Evidence: evidence,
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
