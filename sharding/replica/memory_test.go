package replica_test

import (
	"math"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// noteCounter is a journal without a disk.
type noteCounter struct {
	inMemory
	notes int
}

func (c *noteCounter) Note(replica.ID, replica.Change) uint64 {
	c.notes++
	return 0
}

// A store learns from the row whether a shard is in memory. A note before that would go to the disk, and after a restart
// the empty replica would claim to have all entries up to the noted number.
func TestPartOfASplitNotesNothingBeforeItsRow(t *testing.T) {
	limits := replica.Limits{Entries: 10, Bytes: 1000, Kept: 1000}
	id := replica.ID{Keyspace: 1}
	whole := replica.New(id, &noteCounter{}, limits)
	whole.See(fsm.Replicas{Version: 1, Epoch: 1, Leader: 1, InSync: []uint64{1}}, 1, []uint64{1})
	whole.Write(&replica.Entry{Key: "deleted", Deleted: true})

	split := replica.Split(id, &fsm.Keyspace{ID: 1, FirstShards: 1, Shards: 2})
	var journal noteCounter
	var parts []*replica.Replica
	for _, part := range split.Parts(id) {
		parts = append(parts, replica.New(part, &journal, limits))
	}
	whole.Split(split, parts)

	tombstoneBytes := 0
	for _, part := range parts {
		tombstoneBytes += part.Size().TombstoneBytes
		part.Forget(math.MaxInt64, math.MaxUint64)
	}
	if tombstoneBytes == 0 || journal.notes > 0 {
		t.Errorf("the parts had %d bytes of tombstones, and have made %d notes", tombstoneBytes, journal.notes)
	}
}
