package poolapi

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// poolCollector exports the size of each node pool. Every node reports the same.
type poolCollector struct{ cluster api.Cluster }

// Collector returns the metrics of node pools.
func Collector(cluster api.Cluster) prometheus.Collector { return poolCollector{cluster} }

var (
	poolMachines = prometheus.NewDesc("paceline_pool_machines", "Machines of a node pool by state: joining, joined or leaving.", []string{"pool", "state"}, nil)
	poolMin      = prometheus.NewDesc("paceline_pool_min_nodes", "The fewest nodes that a node pool keeps.", []string{"pool"}, nil)
	poolMax      = prometheus.NewDesc("paceline_pool_max_nodes", "The most machines that a node pool may have.", []string{"pool"}, nil)
)

// Describe implements [prometheus.Collector].
func (poolCollector) Describe(out chan<- *prometheus.Desc) {
	out <- poolMachines
	out <- poolMin
	out <- poolMax
}

// Collect implements [prometheus.Collector].
func (c poolCollector) Collect(out chan<- prometheus.Metric) {
	s := c.cluster.State()
	for name, p := range s.NodePools.All() {
		counts := CountMachines(s.MachinesOf(name))
		for state, n := range map[string]int{"joining": counts.Joining, "joined": counts.Nodes, "leaving": counts.Leaving} {
			out <- prometheus.MustNewConstMetric(poolMachines, prometheus.GaugeValue, float64(n), name, state)
		}

		out <- prometheus.MustNewConstMetric(poolMin, prometheus.GaugeValue, float64(p.Min), name)
		out <- prometheus.MustNewConstMetric(poolMax, prometheus.GaugeValue, float64(p.Max), name)
	}
}
