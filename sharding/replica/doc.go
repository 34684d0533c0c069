// Package replica is the replication of one shard: tables, and the messages between the store that leads
// and those that follow. It has no clock, no lock, no disk and no network.
package replica
