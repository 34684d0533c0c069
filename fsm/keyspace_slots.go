package fsm

import "fmt"

// ShardOfSlot returns which of a number of shards has a hash slot. Each shard is a run of slots, and the lengths of the
// runs differ by at most one.
func ShardOfSlot(slot, shards int) int { return slot * shards / HashSlots }

// SlotsOfShard returns the first and the last slot that [ShardOfSlot] maps to a shard.
func SlotsOfShard(shard, shards int) (first, last int) {
	start := func(n int) int { return (n*HashSlots + shards - 1) / shards }
	return start(shard), start(shard+1) - 1
}

func isPowerOfTwo(n int) bool { return n > 0 && n&(n-1) == 0 }

// isSplitCount reports whether a split in place may result in a number of shards.
func isSplitCount(shards int) bool {
	return shards >= leastShards && shards <= HashSlots && isPowerOfTwo(shards)
}

// checkShardCount validates the number of shards of a hash or directory keyspace.
func (k *Keyspace) checkShardCount(f *fieldErrors, level int) {
	if level >= LevelSafeguards {
		f.check(k.Shards >= 1 && k.Shards <= HashSlots, "shards", "must be between 1 and %d", HashSlots)
		return
	}

	isAllowed := isSplitCount(k.Shards) || (k.hasOneShard() && level >= LevelOperations)
	f.check(isAllowed, "shards", "must be a power of two between %d and %d", leastShards, HashSlots)
}

// Warnings returns what a user should know before a keyspace gets its layout. The texts are not stored.
func (k *Keyspace) Warnings() []string {
	shards := k.withDefaults().Shards
	if k.IsStored() || k.Strategy == ByRange || isPowerOfTwo(shards) {
		return nil
	}

	return []string{fmt.Sprintf("%d is not a power of two, so sharding.ShardOf of Paceline 0.3.0 and earlier maps keys to the wrong shards; "+
		"if group %s uses it, rebuild the application before it serves this layout", shards, k.Owners)}
}
