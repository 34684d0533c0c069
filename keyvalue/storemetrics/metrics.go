// Package storemetrics exports the memory, the disk space and the faults of a node's store, and the sizes of its keyspaces.
package storemetrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/keyvalue/store"
)

// Collector exports the memory and the disk space of a node's store.
type Collector struct{ Store *store.Store }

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
func (Collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		storeBytes, storeTombstones, storeOverdue, storeLimit, storeDisk, storeDiskLimit, storeFaults,
		keyspaceKeys, keyspaceExpiring, keyspaceMemory, keyspaceDiskOnly, keyspaceQuota, keyspaceRefused, keyspaceEvicted,
	} {
		out <- d
	}
}

// Collect implements [prometheus.Collector].
func (c Collector) Collect(out chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, value int64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(value), labels...)
	}

	own, keyspaces := c.Store.LocalUsage()
	gauge(storeBytes, own.Bytes)
	gauge(storeTombstones, own.Tombstones)
	gauge(storeOverdue, own.Overdue)
	gauge(storeLimit, own.Limit)
	gauge(storeDisk, own.DiskBytes)
	gauge(storeDiskLimit, own.DiskLimit)
	for kind, total := range c.Store.FaultTotals() {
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
