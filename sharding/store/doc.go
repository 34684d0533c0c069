// Package store keeps the data of keyspaces on the nodes: a log on the disk, tables in memory, and as many
// replicas of each shard as its keyspace wants.
//
// This package is not meant for users. Its exported names are only kept compatible.
package store
