package node

import (
	"context"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/diagnosis"
	"github.com/pacelinehq/paceline/internal/node/memlimit"
	"github.com/pacelinehq/paceline/sharding/store"
)

// storeLimits returns the store's memory limit, and how far that may rise for data from before an upgrade.
func (n *Node) storeLimits() (limit, maxInherited int64) {
	limit = n.cfg.StoreMemoryMiB << 20
	if n.env.Storage != nil { // it does not run on this machine
		return limit, 0
	}

	machine := memlimit.Detect()
	if limit == 0 {
		return machine.StoreLimit(), machine.MaxStoreLimit()
	}

	if limit > machine.MaxStoreLimit() {
		n.log.Warn("--store-memory is too high for the memory that this process may use; the node may run out of memory before writes are refused",
			"limitBytes", limit, "safeBytes", machine.MaxStoreLimit())
	}
	return limit, 0
}

// checkMemory finds the conditions of the store's memory. Keys that may be evicted do not count: a cache is meant to be full.
func (n *Node) checkMemory(context.Context) []fsm.NodeCondition {
	own, _ := n.store.LocalUsage()
	kept := own.Bytes - own.Evictable

	switch {
	case own.Limit == 0:
		return nil
	case kept >= own.Limit:
		return []fsm.NodeCondition{{Type: fsm.ConditionMemoryFull, Message: fmt.Sprintf("the limit is %d MiB", own.Limit>>20)}}
	case kept*100 >= own.Limit*store.WarnPercent:
		return []fsm.NodeCondition{{Type: fsm.ConditionMemoryLow, Message: fmt.Sprintf("over %d %% of %d MiB are used", store.WarnPercent, own.Limit>>20)}}
	}
	return nil
}

// keyMemory returns what each keyspace takes, in one copy and on each node. It leaves out the keys that may be evicted.
func (n *Node) keyMemory() (byKeyspace map[string]int64, byNode map[string]diagnosis.KeyMemory) {
	if n.store == nil {
		return nil, nil
	}

	byKeyspace, byNode = map[string]int64{}, map[string]diagnosis.KeyMemory{}
	for name, u := range n.store.RecentUsage() {
		byKeyspace[name] = u.Bytes - u.Evictable
		keptShare := float64(byKeyspace[name]) / float64(max(1, u.Bytes))

		for _, node := range u.Nodes {
			if _, has := byNode[node.Node]; !has {
				byNode[node.Node] = diagnosis.KeyMemory{Limit: node.Limit, ByKeyspace: map[string]int64{}}
			}
			byNode[node.Node].ByKeyspace[name] = int64(float64(u.Held[node.Node]) * keptShare)
		}
	}
	return byKeyspace, byNode
}

// storeCollector exports the memory of a node's store.
type storeCollector struct{ store *store.Store }

var (
	storeBytes      = prometheus.NewDesc("paceline_store_memory_bytes", "Memory that all replicas on this node take, with tombstones.", nil, nil)
	storeTombstones = prometheus.NewDesc("paceline_store_tombstone_bytes", "Memory that deleted keys still take on this node.", nil, nil)
	storeLimit      = prometheus.NewDesc("paceline_store_memory_limit_bytes", "Memory in use from which writes to this node's replicas are refused; 0 for no limit.", nil, nil)
	storeFaults     = prometheus.NewDesc("paceline_store_replica_faults_total",
		"Replicas on this node that were found with a fault, by kind: lost_writes, waiting, unchecked, set_aside or differs.", []string{"kind"}, nil)

	keyspaceKeys     = prometheus.NewDesc("paceline_keyspace_keys", "Keys in the shards that this node leads.", []string{"keyspace"}, nil)
	keyspaceExpiring = prometheus.NewDesc("paceline_keyspace_expiring_keys", "Keys with a time to live in the shards that this node leads.", []string{"keyspace"}, nil)
	keyspaceMemory   = prometheus.NewDesc("paceline_keyspace_bytes", "Memory of the keys and values in the shards that this node leads.", []string{"keyspace"}, nil)
	keyspaceQuota    = prometheus.NewDesc("paceline_keyspace_quota_bytes", "The keyspace's quota; 0 for none.", []string{"keyspace"}, nil)
	keyspaceRefused  = prometheus.NewDesc("paceline_keyspace_refused_writes_total", "Writes that this node has refused because of a memory limit or the quota.", []string{"keyspace"}, nil)
	keyspaceEvicted  = prometheus.NewDesc("paceline_keyspace_evicted_keys_total", "Keys that this node has evicted.", []string{"keyspace"}, nil)
)

// Describe implements [prometheus.Collector].
func (storeCollector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		storeBytes, storeTombstones, storeLimit, storeFaults, keyspaceKeys, keyspaceExpiring, keyspaceMemory, keyspaceQuota, keyspaceRefused, keyspaceEvicted,
	} {
		out <- d
	}
}

// Collect implements [prometheus.Collector].
func (c storeCollector) Collect(out chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, value int64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(value), labels...)
	}

	own, keyspaces := c.store.LocalUsage()
	gauge(storeBytes, own.Bytes)
	gauge(storeTombstones, own.Tombstones)
	gauge(storeLimit, own.Limit)
	for kind, total := range c.store.FaultTotals() {
		out <- prometheus.MustNewConstMetric(storeFaults, prometheus.CounterValue, float64(total), string(kind))
	}

	for name, u := range keyspaces {
		gauge(keyspaceKeys, u.Keys, name)
		gauge(keyspaceExpiring, u.Expiring, name)
		gauge(keyspaceMemory, u.Bytes, name)
		gauge(keyspaceQuota, u.Quota, name)
		out <- prometheus.MustNewConstMetric(keyspaceRefused, prometheus.CounterValue, float64(u.Refused), name)
		out <- prometheus.MustNewConstMetric(keyspaceEvicted, prometheus.CounterValue, float64(u.Evicted), name)
	}
}
