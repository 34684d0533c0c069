package resp

import "github.com/pacelinehq/paceline/fsm"

// A cursor of SCAN is the layout's generation times cursorPositions, plus a position. The position is the next shard. Once a
// keyspace was split it is that shard's first slot, which later splits leave valid. A cursor from before the first split
// then goes back, and one of another generation begins again. Both repeat keys, and miss none.
const cursorPositions = fsm.HashSlots

func positionsPerShard(k *fsm.Keyspace) int64 {
	if k.Division() == 0 {
		return 1
	}
	return int64(cursorPositions / k.Shards)
}

func cursorAt(k *fsm.Keyspace, shard int) int64 {
	return int64(k.Generation)*cursorPositions + int64(shard)*positionsPerShard(k)
}

// shardAtCursor returns the shard at which a scan goes on; the number of shards if none is left.
func shardAtCursor(k *fsm.Keyspace, cursor int64) int {
	if uint64(cursor/cursorPositions) != k.Generation {
		return 0
	}
	return min(int(cursor%cursorPositions/positionsPerShard(k)), k.Shards)
}
