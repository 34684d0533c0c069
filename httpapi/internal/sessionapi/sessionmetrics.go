package sessionapi

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// sessionCollector reports the sessions of each group, from the state as it is
// at the scrape: keeping counters beside it could only differ from it. Every
// node reports the same, so sums over nodes make no sense; take the maximum.
type sessionCollector struct{ cluster api.Cluster }

// Collector returns the metrics of sessions.
func Collector(cluster api.Cluster) prometheus.Collector { return sessionCollector{cluster} }

// sessionMetric is one series for each group.
type sessionMetric struct {
	desc  *prometheus.Desc
	kind  prometheus.ValueType
	value func(*affinity.SessionStats) float64
}

func sessionMetrics() []sessionMetric {
	series := func(name, help string, kind prometheus.ValueType, value func(*affinity.SessionStats) float64) sessionMetric {
		return sessionMetric{prometheus.NewDesc("paceline_sessions"+name, help, []string{"group"}, nil), kind, value}
	}
	return []sessionMetric{
		series("", "Sticky sessions.", prometheus.GaugeValue, func(s *affinity.SessionStats) float64 { return float64(s.Sessions) }),
		series("_orphaned", "Sticky sessions whose instance has stopped and that have not been moved yet.", prometheus.GaugeValue,
			func(s *affinity.SessionStats) float64 { return float64(s.Orphaned) }),
		series("_assigned_total", "Sticky sessions assigned to an instance.", prometheus.CounterValue,
			func(s *affinity.SessionStats) float64 { return float64(s.Assigned) }),
		series("_moved_total", "Sticky sessions moved because their instance stopped.", prometheus.CounterValue,
			func(s *affinity.SessionStats) float64 { return float64(s.Moved) }),
		series("_expired_total", "Sticky sessions that expired from inactivity.", prometheus.CounterValue,
			func(s *affinity.SessionStats) float64 { return float64(s.Expired) }),
		series("_deleted_total", "Sticky sessions deleted.", prometheus.CounterValue,
			func(s *affinity.SessionStats) float64 { return float64(s.Deleted) }),
	}
}

// Describe implements [prometheus.Collector].
func (sessionCollector) Describe(out chan<- *prometheus.Desc) {
	for _, m := range sessionMetrics() {
		out <- m.desc
	}
}

// Collect implements [prometheus.Collector].
func (c sessionCollector) Collect(out chan<- prometheus.Metric) {
	s, list := c.cluster.State(), sessionMetrics()
	for name, g := range s.Groups.All() {
		stats := s.SessionStats(name)
		sticky := g.Service != nil && g.Service.Stickiness.Strategy == fsm.StickyTable
		if !sticky && stats.Assigned == 0 {
			continue
		}
		for _, m := range list {
			out <- prometheus.MustNewConstMetric(m.desc, m.kind, m.value(&stats), name)
		}
	}
}
