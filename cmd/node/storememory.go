package node

import (
	"context"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/cmd/node/memlimit"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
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

// keyDisks returns what the keyspaces take on each node's disk.
func (n *Node) keyDisks() map[string]diagnosis.KeyDisk {
	if n.store == nil {
		return nil
	}

	disks := map[string]diagnosis.KeyDisk{}
	for name, u := range n.store.RecentUsage() {
		for _, node := range u.Nodes {
			disk, has := disks[node.Node]
			if !has {
				disk = diagnosis.KeyDisk{Bytes: node.DiskBytes, Limit: node.DiskLimit, ByKeyspace: map[string]int64{}}
			}

			disk.ByKeyspace[name] = u.HeldOnDisk[node.Node]
			disk.HasLargeValues = disk.HasLargeValues || (u.DiskOnly > 0 && u.HeldOnDisk[node.Node] > 0)
			disks[node.Node] = disk
		}
	}
	return disks
}

// storeCollector exports the memory and the disk space of a node's store.
type storeCollector struct{ store *store.Store }

var (
	storeBytes      = prometheus.NewDesc("paceline_store_memory_bytes", "Memory that all replicas on this node take, with tombstones and without overdue receipts.", nil, nil)
	storeTombstones = prometheus.NewDesc("paceline_store_tombstone_bytes", "Memory that deleted keys still take on this node.", nil, nil)
	storeOverdue    = prometheus.NewDesc("paceline_store_overdue_receipt_bytes", "Memory that receipts past the default idempotency TTL take on this node. It counts against no limit.", nil, nil)
	storeLimit      = prometheus.NewDesc("paceline_store_memory_limit_bytes", "Memory in use from which writes to this node's replicas are refused; 0 for no limit.", nil, nil)
	storeDisk       = prometheus.NewDesc("paceline_store_disk_bytes", "Disk space that the keys and values of all replicas on this node take, without their old versions and overdue receipts.", nil, nil)
	storeDiskLimit  = prometheus.NewDesc("paceline_store_disk_limit_bytes", "Disk space in use from which large values of durable keys are refused; 0 for no limit.", nil, nil)
	storeFaults     = prometheus.NewDesc("paceline_store_replica_faults_total",
		"Replicas on this node that were found with a fault, by kind: lost_writes, waiting, unchecked, set_aside, differs, bad_value or lost_value.", []string{"kind"}, nil)

	keyspaceKeys     = prometheus.NewDesc("paceline_keyspace_keys", "Keys in the shards that this node leads.", []string{"keyspace"}, nil)
	keyspaceExpiring = prometheus.NewDesc("paceline_keyspace_expiring_keys", "Keys with a time to live in the shards that this node leads.", []string{"keyspace"}, nil)
	keyspaceMemory   = prometheus.NewDesc("paceline_keyspace_bytes", "Size of the keys and values in the shards that this node leads, as quotas count it.", []string{"keyspace"}, nil)
	keyspaceDiskOnly = prometheus.NewDesc("paceline_keyspace_disk_only_bytes", "The part of paceline_keyspace_bytes that takes no memory.", []string{"keyspace"}, nil)
	keyspaceQuota    = prometheus.NewDesc("paceline_keyspace_quota_bytes", "The keyspace's quota; 0 for none.", []string{"keyspace"}, nil)
	keyspaceRefused  = prometheus.NewDesc("paceline_keyspace_refused_writes_total", "Writes that this node has refused because of a node's limit or the quota.", []string{"keyspace"}, nil)
	keyspaceEvicted  = prometheus.NewDesc("paceline_keyspace_evicted_keys_total", "Keys that this node has evicted.", []string{"keyspace"}, nil)
)

// Describe implements [prometheus.Collector].
func (storeCollector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		storeBytes, storeTombstones, storeOverdue, storeLimit, storeDisk, storeDiskLimit, storeFaults,
		keyspaceKeys, keyspaceExpiring, keyspaceMemory, keyspaceDiskOnly, keyspaceQuota, keyspaceRefused, keyspaceEvicted,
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
	gauge(storeOverdue, own.Overdue)
	gauge(storeLimit, own.Limit)
	gauge(storeDisk, own.DiskBytes)
	gauge(storeDiskLimit, own.DiskLimit)
	for kind, total := range c.store.FaultTotals() {
		out <- prometheus.MustNewConstMetric(storeFaults, prometheus.CounterValue, float64(total), string(kind))
	}

	for name, u := range keyspaces {
		gauge(keyspaceKeys, u.Keys, name)
		gauge(keyspaceExpiring, u.Expiring, name)
		gauge(keyspaceMemory, u.Bytes, name)
		gauge(keyspaceDiskOnly, u.DiskOnly, name)
		gauge(keyspaceQuota, u.Quota, name)
		out <- prometheus.MustNewConstMetric(keyspaceRefused, prometheus.CounterValue, float64(u.Refused), name)
		out <- prometheus.MustNewConstMetric(keyspaceEvicted, prometheus.CounterValue, float64(u.Evicted), name)
	}
}
