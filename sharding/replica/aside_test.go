package replica_test

import (
	"maps"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// pair shows both replicas a row in which they are in sync, and store 1 leads in an epoch.
func (c *comeback) pair(epoch uint64) {
	c.row = fsm.Replicas{Version: c.row.Version, Epoch: epoch, Leader: 1, InSync: []uint64{1, 2}}
	c.plan(1, 2)
}

// restartBoth has both stores read their disks, and store 1 lead after a witness that had nothing more.
func (c *comeback) restartBoth(leaderNotes [][]byte, epoch uint64) {
	c.leader, c.returned = c.replayed(leaderNotes), c.replayed(c.disk.notes)
	row := fsm.Replicas{InSync: []uint64{1, 2}}
	c.leader.Distrust(row, 1)
	c.returned.Distrust(row, 2)

	c.pair(epoch)
	c.leader.Compare(c.leader.Has())
}

func TestAsideGoNewerCommittedWrites(t *testing.T) {
	c := newComeback(t)
	c.returned.NoteCommitted()
	c.restartBoth(c.leaderDisk.notes[:len(c.leaderDisk.notes)-3], 9)
	c.catchUp()

	if len(c.setAside) != comebackKeys {
		t.Errorf("%d of %d keys were set aside", len(c.setAside), comebackKeys)
	}
}

// The leader has written, forgotten a deletion and restarted since it lost the writes, so only the keys show the loss.
func TestAsideGoWritesThatAFullCopyLacks(t *testing.T) {
	c := newComeback(t)
	before := len(c.leaderDisk.notes)
	c.leader.Write(&replica.Entry{Key: "k0", Value: "lost"})
	c.talk(100)

	c.leader = c.replayed(c.leaderDisk.notes[:before])
	c.row.Epoch = 9
	c.plan(1, 2)
	c.leader.Write(&replica.Entry{Key: "k1", Deleted: true})
	c.leader.ForgetReplayed()

	c.catchUp()
	if !c.setAside["k0"] {
		t.Errorf("the newer value is not among %v", c.setAside)
	}
}

func TestSampleProvesOnlyLostWrites(t *testing.T) {
	for _, last := range []replica.Entry{{Key: "new"}, {Key: "k0", Value: "changed"}, {Key: "k0", Deleted: true}} {
		c := newComeback(t)
		before := len(c.leaderDisk.notes)
		c.leader.Write(&last)
		c.talk(100)
		sample := c.returned.Sample()
		if !c.replayed(c.leaderDisk.notes[:before]).LacksAnyOf(sample) {
			t.Errorf("the loss of %+v is not found", last)
		}

		c.leader.Write(&replica.Entry{Key: last.Key, Deleted: true}, &replica.Entry{Key: "k29", Value: "later"})
		c.leader.ForgetReplayed()
		if c.leader.LacksAnyOf(sample) {
			t.Errorf("after %+v, later changes count as a loss", last)
		}
	}
}

func TestAsideGoesNoUncommittedTail(t *testing.T) {
	c := newComeback(t)
	before := len(c.leaderDisk.notes)
	c.leaderDisk.isSlow = true
	c.leader.Write(&replica.Entry{Key: "never committed"})
	c.talk(1)
	if newestEntry(c.returned, "never committed") == nil {
		t.Fatal("the follower lacks the tail")
	}

	c.restartBoth(c.leaderDisk.notes[:before], 9)
	c.catchUp()
	if len(c.setAside) > 0 {
		t.Errorf("an ordinary power cut has set %d keys aside", len(c.setAside))
	}
}

func TestAsideGoesADifferenceOnce(t *testing.T) {
	c := newComeback(t)
	c.pair(c.row.Epoch)
	c.alter = (*replica.Message).SpoilDigest
	c.change()
	c.talk(100)
	if !c.returned.Differs() || !c.setAside["k20"] {
		t.Fatalf("differs: %t; saved: %v", c.returned.Differs(), c.setAside)
	}

	clear(c.setAside)
	c.pair(9)
	if c.catchUp() || len(c.setAside) > 0 || !c.returned.Differs() {
		t.Error("under the next leader, the table that differs was replaced, or saved again")
	}
}

// The replica would ignore the leader's entries, whose numbers are lower, and acknowledge them.
func TestAsideGoesATableOfALostEpoch(t *testing.T) {
	c := newComeback(t)
	old := c.leaderDisk.notes
	c.pair(20)
	c.change()
	c.talk(100)

	c.leader, c.returned = c.replayed(old), c.replayed(c.disk.notes)
	c.pair(9)
	c.leader.Write(&replica.Entry{Key: "after the loss"})
	c.catchUp()
	if !c.setAside["new"] {
		t.Errorf("the key of the lost epoch is not among %v", c.setAside)
	}
}

func TestAsideGoAllTablesUnderARebasedLeader(t *testing.T) {
	c := newComeback(t)
	c.pair(20)
	c.change()
	want := c.leader.Values()

	c.leader, c.returned = c.replayed(c.leaderDisk.notes), c.replayed(c.disk.notes)
	rebase(c.leader, 9)
	c.leader.Distrust(c.row, 1)
	c.pair(9)
	c.leader.Compare(c.returned.Has())
	c.leader.Write(&replica.Entry{Key: "after the loss"})
	c.catchUp()

	if got := c.leader.Values(); got != want+1 || committedEntry(c.leader, "after the loss") == nil {
		t.Errorf("the shard has %d keys, want %d with the new one", got, want+1)
	}
	if len(c.setAside) != comebackKeys {
		t.Errorf("%d of %d keys were set aside", len(c.setAside), comebackKeys)
	}
}

func TestRebaseOutlastsARestart(t *testing.T) {
	c := newComeback(t)
	c.pair(20)
	c.change()
	c.talk(100)

	rebased := c.replayed(c.disk.notes)
	rebase(rebased, 9)
	again := c.replayed(c.disk.notes)
	if again.Reaches(10) || !maps.Equal(valuesOf(again), valuesOf(rebased)) || again.Values() != c.leader.Values() {
		t.Errorf("the disk has %v, want %v", valuesOf(again), valuesOf(rebased))
	}
}
