// Package sharding divides the keys of a keyspace into shards, and decides which instance
// owns each of them.
//
// Programs may use [ShardOf] and [Compare]. The other names can change in any release.
//
// [ShardOf] maps a key to its shard, and [Plan] maps a state to the shards that have to move;
// both are pure. The [Coordinator] runs on the leader and proposes the plans. Who owns what is
// replicated state: see [fsm.Shard]. DESIGN.md says why it is so.
package sharding
