// Package shardload measures the requests for each shard of a keyspace that a service routes by.
//
// Each proxy has a [Counter] for the keyspace. Whoever needs the figures asks all proxies for a [Report], and adds the
// reports up to a [Load]. Nothing is replicated and nothing is sent unasked, because a keyspace may have 16,384 shards.
// The counts belong to shards, not to their owners, so they stay valid when a shard moves.
package shardload
