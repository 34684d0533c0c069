package fsm

import (
	"cmp"
	"fmt"
)

// DefaultKeyspace is the keyspace of Redis clients that name none. Their first command creates it.
const DefaultKeyspace = "default"

// What a keyspace does with a Redis transaction or an MSET that spans shards.
const (
	// Atomic refuses it.
	Atomic = "atomic"
	// PerShard runs each shard's part separately. It is stored as "".
	PerShard = "per-shard"
)

// ServesRedis reports whether Redis clients can use the keyspace.
func (k *Keyspace) ServesRedis() bool { return k.IsStored() && !k.IsDurable() }

// IsAtomic reports whether the keyspace refuses the Redis transactions that it cannot run atomically.
func (k *Keyspace) IsAtomic() bool { return k.Transactions == Atomic }

// setRedisDefaults makes the transactions of a new keyspace atomic. Programs that were written for Redis have no {tags} in
// their keys, so the keyspaces that they reach without naming one get a single shard.
//
// This is not part of withDefaults, because a restored keyspace must keep dividing transactions.
func (k *Keyspace) setRedisDefaults() {
	if !k.ServesRedis() {
		return
	}
	k.Transactions = cmp.Or(k.Transactions, Atomic)

	isRedisDatabase := k.Name == DefaultKeyspace || k.DatabaseNumber() != 0
	isHashed := cmp.Or(k.Strategy, ByHash) == ByHash
	if isRedisDatabase && isHashed && !k.Multi() { // one shard would not make a multi-writer keyspace atomic
		k.Shards = cmp.Or(k.Shards, 1)
	}
}

func (k *Keyspace) validateTransactions(f *fieldErrors) {
	f.check(k.Transactions == "" || k.IsAtomic(), "transactions", "must be atomic or per-shard")
	f.check(k.Transactions == "" || k.IsStored(), "transactions", "is for keyspaces without owners")
}

// ReshardWarnings returns what a user should know before the keyspace changes to a layout. The texts are not stored.
func (k *Keyspace) ReshardWarnings(to Layout) []string {
	next := k.WithLayout(to).withDefaults()
	warnings := next.Warnings()
	if k.IsAtomic() && k.Shards == 1 && next.Shards > 1 {
		warnings = append(warnings, "a Redis MULTI or MSET whose keys are in several shards will be refused; keep its keys in one shard, "+
			"or give up atomicity: paceline keyspace update "+k.Name+" --transactions per-shard")
	}
	return warnings
}

// SpreadHint returns a clause for the end of a hint that advises more nodes; "" if those can share the keyspace as it is.
func (k *Keyspace) SpreadHint() string {
	canSpread := k.ServesRedis() && !k.Multi() && k.Strategy == ByHash
	if k.Shards != 1 || !canSpread {
		return ""
	}
	return fmt.Sprintf("; keyspace %s has one shard, so more nodes help only after `paceline keyspace reshard %[1]s --shards %d`, "+
		"and then its Redis transactions need {tags} or --transactions per-shard", k.Name, usualShards)
}
