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

// inShardCursor marks a cursor that points into a shard. The rest of it is a bookmark's number times cursorPositions, plus the
// shard. It stays below 2^53, because JavaScript clients keep a cursor in a float.
const inShardCursor = 1 << 52

// scanPosition is where a scan continues. Its shard is the number of shards if none is left.
type scanPosition struct {
	shard    int
	bookmark int64 // 0 for the shard's first key
}

func (p scanPosition) cursor(k *fsm.Keyspace) int64 {
	switch {
	case p.shard == k.Shards:
		return 0
	case p.bookmark != 0:
		return inShardCursor + p.bookmark*cursorPositions + int64(p.shard)
	}
	return int64(k.Generation)*cursorPositions + int64(p.shard)*positionsPerShard(k)
}

func positionOf(k *fsm.Keyspace, cursor int64) scanPosition {
	position, rest := cursor%cursorPositions, cursor/cursorPositions
	switch {
	case cursor >= inShardCursor && position < int64(k.Shards):
		return scanPosition{shard: int(position), bookmark: rest % bookmarkIDs}
	case uint64(rest) == k.Generation:
		return scanPosition{shard: min(int(position/positionsPerShard(k)), k.Shards)}
	}
	return scanPosition{}
}
