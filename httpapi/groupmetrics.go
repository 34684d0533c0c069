package httpapi

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// groupCollector tells the sizes of each group, as [sessionCollector] does its
// sessions: every node tells the same.
type groupCollector struct{ cluster Cluster }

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
func (groupCollector) Describe(out chan<- *prometheus.Desc) {
	out <- groupSizes.desired
	out <- groupCompleted
	out <- groupSizes.running
	out <- groupSizes.healthy
	out <- groupSizes.passing
	out <- groupSizes.onDownNodes
	out <- groupWatch
}

// Collect implements [prometheus.Collector].
func (c groupCollector) Collect(out chan<- prometheus.Metric) {
	s := c.cluster.State()
	for name, g := range s.Groups.All() {
		var n client.GroupCounts
		for _, i := range s.InstancesOf(name) {
			countInstance(&n, s, i)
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

// shardCollector tells how the shards of each keyspace stand.
type shardCollector struct{ cluster Cluster }

var keyspaceShards = prometheus.NewDesc("paceline_keyspace_shards",
	"Shards of a keyspace by state: owned, releasing or unowned; or, if the nodes store the data, settled, moving, short or leaderless.", []string{"keyspace", "state"}, nil)

// Describe implements [prometheus.Collector].
func (shardCollector) Describe(out chan<- *prometheus.Desc) { out <- keyspaceShards }

// Collect implements [prometheus.Collector].
func (c shardCollector) Collect(out chan<- prometheus.Metric) {
	s := c.cluster.State()
	for name, k := range s.ListedKeyspaces() {
		st := statusOfKeyspace(s, k)
		states := map[string]int{fsm.ShardOwned: st.Owned, fsm.ShardReleasing: st.Releasing, fsm.ShardUnowned: st.Unowned}
		if k.Owners == "" {
			states = map[string]int{fsm.ShardSettled: st.Settled, fsm.ShardMoving: st.Moving, fsm.ShardShort: st.Short, fsm.ShardLeaderless: st.Leaderless}
		}
		for state, n := range states {
			out <- prometheus.MustNewConstMetric(keyspaceShards, prometheus.GaugeValue, float64(n), name, state)
		}
	}
}
