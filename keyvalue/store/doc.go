// Package store keeps the data of keyspaces on the nodes: a log on the disk, tables in memory, and as many
// replicas of each shard as its keyspace wants.
package store
