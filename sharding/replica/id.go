package replica

import (
	"math/bits"

	"github.com/pacelinehq/paceline/fsm"
)

// ID names a shard by its keys, so that nothing about the shard 5 before a split or a reshard can be taken for the shard 5
// after it. A later keyspace of the same name has another number.
type ID struct {
	Keyspace uint64
	// Shard is the number that the shard has in its generation. A later layout may have kept it under another one.
	Shard int
	// Division is how many shards the keyspace was split into; 0 if it never was.
	Division int
	// Generation is that of the layout which made the shard.
	Generation uint64
}

// ID returns the name of the replica's shard.
func (r *Replica) ID() ID { return r.id }

// IDOf returns the name of a shard as the state divides the keyspace. The target of a reshard has the names that its shards
// keep after the switch.
func IDOf(k *fsm.Keyspace, shard int) ID {
	id := ID{Keyspace: k.ID, Division: k.Division()}
	id.Shard, id.Generation = k.StoredAs(shard)
	if k.IsReshardTarget() {
		id.Keyspace = k.Staged.Replaces
	}
	return id
}

// NumberIn is the inverse of [IDOf]. It returns false if the keyspace has no such shard.
func (id ID) NumberIn(k *fsm.Keyspace) (shard int, found bool) {
	shard = id.Shard
	if id.Generation != k.Generation {
		shard, _ = k.Kept.Successor(id.Shard, id.Generation)
	}
	return shard, shard < k.Shards && IDOf(k, shard) == id
}

// A place has the shard in its lowest bits, and the division from divisionShift on. With resharded, it has the
// division's length in bits there, and the generation from generationShift on.
const (
	resharded       = 1 << 15
	divisionShift   = 16
	generationShift = 20
)

// Place is the shard, its division and its generation as one number: that of the shard if the layout never changed.
func (id ID) Place() uint64 {
	if id.Generation == 0 {
		return uint64(id.Division)<<divisionShift | uint64(id.Shard)
	}
	return id.Generation<<generationShift | uint64(bits.Len(uint(id.Division)))<<divisionShift | resharded | uint64(id.Shard)
}

// IDAt returns the ID that has a place.
func IDAt(keyspace, place uint64) ID {
	id := ID{Keyspace: keyspace, Shard: int(place & (resharded - 1)), Division: int(place >> divisionShift)}
	if place&resharded != 0 {
		length := (place & (1<<generationShift - 1)) >> divisionShift
		id.Division = (1 << length) >> 1
		id.Generation = place >> generationShift
	}
	return id
}
