package keyspaceapi

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// shardCollector reports how the shards of each keyspace stand.
type shardCollector struct{ cluster api.Cluster }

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
		if k.IsStored() {
			states = map[string]int{fsm.ShardSettled: st.Settled, fsm.ShardMoving: st.Moving, fsm.ShardShort: st.Short, fsm.ShardLeaderless: st.Leaderless}
		}
		for state, n := range states {
			out <- prometheus.MustNewConstMetric(keyspaceShards, prometheus.GaugeValue, float64(n), name, state)
		}
	}
}
