// Package sharding divides the keys of a keyspace into shards, and decides which instance
// owns each of them.
//
// This package is meant for users. Programs need [ShardOf] to find a key's shard; the planners and the coordinator are
// only kept compatible.
//
// [ShardOf] maps a key to its shard, and [Plan] maps a state to the shards that have to move;
// both are pure. The [Coordinator] runs on the leader and proposes the plans. Who owns what is
// replicated state: see [fsm.Shard]. DESIGN.md says why it is so.
package sharding
