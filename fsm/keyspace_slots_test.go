package fsm_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestEverySlotHasOneShard(t *testing.T) {
	for shards := 1; shards <= fsm.HashSlots; shards++ {
		if shards > 300 && shards < fsm.HashSlots-30 && shards%101 != 0 {
			continue
		}

		next := 0
		for shard := range shards {
			first, last := fsm.SlotsOfShard(shard, shards)
			extra := last - first + 1 - fsm.HashSlots/shards
			isInverse := fsm.ShardOfSlot(first, shards) == shard && fsm.ShardOfSlot(last, shards) == shard
			if first != next || extra < 0 || extra > 1 || !isInverse {
				t.Fatalf("shard %d of %d has slots %d to %d", shard, shards, first, last)
			}
			next = last + 1
		}
		if next != fsm.HashSlots {
			t.Fatalf("%d shards have %d slots", shards, next)
		}
	}
}

func TestPowersOfTwoKeepTheirSlots(t *testing.T) {
	for shards := 1; shards <= fsm.HashSlots; shards *= 2 {
		for slot := range fsm.HashSlots {
			released := slot / (fsm.HashSlots / shards)
			if got := fsm.ShardOfSlot(slot, shards); got != released {
				t.Fatalf("slot %d moved from shard %d to %d of %d", slot, released, got, shards)
			}
		}
	}
}
