package groupapi

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// collector exports the sizes of each group. Every node reports the same.
type collector struct{ cluster api.Cluster }

// Collector returns the metrics of groups.
func Collector(cluster api.Cluster) prometheus.Collector { return collector{cluster} }

var groupSizes = struct{ desired, running, healthy, passing, onDownNodes *prometheus.Desc }{
	prometheus.NewDesc("paceline_group_desired", "Desired number of instances in a group.", []string{"group"}, nil),
	prometheus.NewDesc("paceline_group_running", "Running instances in a group.", []string{"group"}, nil),
	prometheus.NewDesc("paceline_group_healthy", "Running, healthy instances in a group.", []string{"group"}, nil),
	prometheus.NewDesc("paceline_group_passing", "Healthy instances that pass their traffic check, in a group that has one.", []string{"group"}, nil),
	prometheus.NewDesc("paceline_group_on_down_nodes", "Instances of a group that wait for a node that is down; they never count as healthy.", []string{"group"}, nil),
}

var groupCompleted = prometheus.NewDesc("paceline_group_completed",
	"Instances of a group that have exited with status 0 and are not replaced; 1 for a job that has completed.", []string{"group"}, nil)

// Describe implements [prometheus.Collector].
func (collector) Describe(out chan<- *prometheus.Desc) {
	out <- groupSizes.desired
	out <- groupCompleted
	out <- groupSizes.running
	out <- groupSizes.healthy
	out <- groupSizes.passing
	out <- groupSizes.onDownNodes
	out <- groupWatch
}

// Collect implements [prometheus.Collector].
func (c collector) Collect(out chan<- prometheus.Metric) {
	s := c.cluster.State()
	for name, g := range s.Groups.All() {
		var n client.GroupCounts
		for _, i := range s.InstancesOf(name) {
			CountInstance(&n, s, i)
		}
		gauge := func(d *prometheus.Desc, n int) {
			out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(n), name)
		}
		gauge(groupSizes.desired, g.Desired)
		gauge(groupCompleted, s.Completions(g))
		gauge(groupSizes.running, n.Running)
		gauge(groupSizes.healthy, n.Healthy)
		gauge(groupSizes.onDownNodes, n.OnDownNodes)
		if n.Passing != nil {
			gauge(groupSizes.passing, *n.Passing)
		}
		collectWatch(out, s, name)
	}
}

var groupWatch = prometheus.NewDesc("paceline_group_watch",
	"1 for the state of the watch after a group's latest rollout: watching, comparing, passed, rolled_back, reported or ended.",
	[]string{"group", "state"}, nil)

// collectWatch exports the state of a group's watch, if it has one.
func collectWatch(out chan<- prometheus.Metric, s *fsm.State, group string) {
	r := diagnosis.WatchedRollout(s, group)
	if r != nil {
		out <- prometheus.MustNewConstMetric(groupWatch, prometheus.GaugeValue, 1, group, string(r.Watch.State))
	}
}
