package replica_test

import (
	"maps"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// A walk ends without a failure when all disks in sync are gone, however few they were.
func TestLossOfOneDiskKeepsTheShard(t *testing.T) {
	u := setup{min: 2, replicas: 2, shards: 1}
	follower := int(newWorld(u).nodes[1].store)
	steps := []step{{op: dropOut, b: follower}, {op: decide}, {op: crash}, {op: empty}, {op: rest}}

	if w := replay(u, steps); w.over || w.err != nil {
		t.Errorf("the shard does not outlast one disk, and minInSync is 2:\n%s", story(u, steps))
	}
}

// The walks recover with the store that has most, so they never give up a committed write.
func TestLossOnceAcceptedReachesAReturningStore(t *testing.T) {
	t.Run("in the epoch of the recovery", func(t *testing.T) { returnAfterAcceptedLoss(t, 2) })
	t.Run("when its leap is forgotten", func(t *testing.T) { returnAfterAcceptedLoss(t, 3) })
}

// returnAfterAcceptedLoss has a store return in an epoch, after a recovery in epoch 2 has given up its write.
func returnAfterAcceptedLoss(t *testing.T, epoch uint64) {
	returning := soleLeader(&noteCounter{}, 1, 0)
	returning.Write(&replica.Entry{Key: "lost"})

	row := fsm.Replicas{Version: epoch, Epoch: epoch, Alone: 2, Leader: 2, InSync: []uint64{2}}
	leader := replica.New(returning.ID(), &noteCounter{}, pullLimits)
	leader.See(row, 2, []uint64{2, 1})
	leader.Write(&replica.Entry{Key: "new"})

	returning.See(row, 1, []uint64{2, 1})
	var saved []string
	for range 20 {
		leader.Hear(returning.Receive(leader.Message(1, nil), row.Version))
		if values, isDue := returning.ToSetAside(); isDue {
			scanValues(values, func(e *replica.Entry) bool {
				saved = append(saved, e.Key)
				return true
			})
			returning.WasSetAside(values)
		}
	}

	if got, want := valuesOf(returning), valuesOf(leader); !maps.Equal(got, want) {
		t.Errorf("the returning store has %v, and its leader %v", got, want)
	}
	if !slices.Equal(saved, []string{"lost"}) {
		t.Errorf("the returning store has saved %v", saved)
	}
}
