package replica_test

import (
	"fmt"
	"maps"
	"math"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// tape is a journal that keeps its notes. They are on the disk at once, unless it isSlow.
type tape struct {
	inMemory
	notes  [][]byte
	isSlow bool
}

func (j *tape) Note(id replica.ID, c replica.Change) uint64 {
	j.notes = append(j.notes, replica.AppendNote(nil, id, c))
	if j.isSlow {
		return uint64(len(j.notes))
	}
	return 0
}

// comeback is a leader in store 1, and a replica in store 2 that had all its keys before it went away.
type comeback struct {
	t                *testing.T
	row              fsm.Replicas
	leader, returned *replica.Replica
	leaderDisk, disk *tape
	// alter, if set, changes each message of the leader.
	alter func(*replica.Message)
	// setAside has the keys that the returned replica had saved.
	setAside map[string]bool
}

const comebackKeys = 30

func newComeback(t *testing.T) *comeback {
	c := &comeback{t: t, leaderDisk: &tape{}, disk: &tape{}, setAside: map[string]bool{}}
	c.leader = soleLeader(c.leaderDisk, 1, 0)
	c.row = c.leader.Row()
	c.returned = replica.New(c.leader.ID(), c.disk, pullLimits)
	c.plan(1, 2)
	c.talk(100)
	for n := range comebackKeys {
		c.leader.Write(&replica.Entry{Key: fmt.Sprint("k", n)})
		c.talk(100)
	}
	return c
}

// plan shows both replicas a row with new targets.
func (c *comeback) plan(targets ...uint64) {
	c.row.Version++
	c.leader.See(c.row, 1, targets)
	c.returned.See(c.row, 2, targets)
}

// replayed returns the replica that some notes give.
func (c *comeback) replayed(notes [][]byte) *replica.Replica {
	r := replica.New(c.leader.ID(), c.disk, pullLimits)
	for _, note := range notes {
		err := replica.ReadNotes(note, func(_ replica.ID, change replica.Change) error {
			r.Replay(change)
			return nil
		})
		if err != nil {
			c.t.Fatal(err)
		}
	}
	return r
}

// restart has store 2 read its disk, and find that the shard has left it out.
func (c *comeback) restart() {
	c.returned = c.replayed(c.disk.notes)
	c.returned.Distrust(c.row, 2)
	c.plan(1)
}

// returnStale restarts store 2, which keeps its table as stale and then gets the shard back.
func (c *comeback) returnStale() {
	c.restart()
	c.returned.KeepStale(replica.Leap{})
	c.plan(1, 2)
	if !c.returned.IsStale() {
		c.t.Fatal("the table is not stale")
	}
}

// talk delivers the leader's messages, up to a number.
// talk reports whether the leader has sent a key that had not changed.
func (c *comeback) talk(most int) (isFull bool) {
	for n := 0; n < most && c.leader.Owes(2); n++ {
		m := c.leader.Message(2, nil)
		if c.alter != nil {
			c.alter(m)
		}
		isFull = isFull || m.HasKey("k20")
		c.leader.Hear(c.returned.Receive(m, c.row.Version))

		if values, isDue := c.returned.ToSetAside(); isDue {
			scanValues(values, func(e *replica.Entry) bool {
				c.setAside[e.Key] = true
				return true
			})
			c.returned.WasSetAside(values)
		}
	}
	return isFull
}

// catchUp completes the copy, and reports whether it has sent the keys that had not changed.
func (c *comeback) catchUp() (isFull bool) {
	c.t.Helper()
	isFull = c.talk(100)

	if !c.leader.Streams(2) || c.returned.IsStale() {
		c.t.Fatal("the copy does not end")
	}
	if got, want := valuesOf(c.returned), valuesOf(c.leader); !maps.Equal(got, want) {
		c.t.Errorf("the returned replica has %v, and its leader %v", got, want)
	}
	return isFull
}

func (c *comeback) change() {
	c.leader.Write(&replica.Entry{Key: "k0"}, &replica.Entry{Key: "k1", Deleted: true}, &replica.Entry{Key: "new"})
}

func TestStaleTableGetsOnlyTheChanges(t *testing.T) {
	for _, lostNotes := range []int{0, 5} {
		c := newComeback(t)
		c.change()
		c.disk.notes = c.disk.notes[:len(c.disk.notes)-lostNotes]
		c.returnStale()
		if c.catchUp() || len(c.setAside) > 0 {
			t.Errorf("a disk that has lost its last %d notes gets a full copy", lostNotes)
		}
	}
}

func TestStaleTableIsReplacedIfDeletionsAreForgotten(t *testing.T) {
	c := newComeback(t)
	c.change()
	c.leader.Forget(math.MaxInt64, math.MaxUint64)
	c.returnStale()

	c.talk(2)
	if c.returned.Values() != 0 {
		t.Error("the stale table takes memory beside its full copy")
	}
	c.catchUp()
	if len(c.setAside) > 0 {
		t.Error("the copy was built on the stale table")
	}
}

func TestStaleTableWithAHoleIsReplaced(t *testing.T) {
	c := newComeback(t)
	c.disk.notes[len(c.disk.notes)-5] = nil
	c.returnStale()
	if !c.catchUp() {
		t.Error("the copy was built on a table that lacks a key")
	}
}

// The leader's disk has lost writes, and nobody remembers the leap.
func TestStaleOrRetainedTableThatDiffersIsSetAside(t *testing.T) {
	for _, isStale := range []bool{true, false} {
		c := newComeback(t)
		c.leader = c.replayed(c.leaderDisk.notes[:len(c.leaderDisk.notes)-5])
		c.row.Epoch++
		c.restart()
		if isStale {
			c.returned.KeepStale(replica.Leap{})
		}

		c.plan(1, 2)
		c.catchUp()
		if len(c.setAside) != comebackKeys {
			t.Errorf("stale is %t: %d of %d keys were set aside", isStale, len(c.setAside), comebackKeys)
		}
	}
}

func TestStaleTableOfABusyShardGetsOnlyTheChanges(t *testing.T) {
	c := newComeback(t)
	c.returnStale()
	c.leaderDisk.isSlow = true
	for n := range 2 * pullLimits.Entries { // the copy's last message cannot have them all
		c.leader.Write(&replica.Entry{Key: fmt.Sprint("k", n)})
	}

	if c.talk(100) || !c.leader.Streams(2) {
		t.Error("uncommitted entries have caused a full copy")
	}
}

// The shard is so busy that the full copy takes a second round, which builds on the first.
func TestStaleRuleRejectsOnlyOneCopy(t *testing.T) {
	c := newComeback(t)
	c.alter = (*replica.Message).SpoilDigest
	c.restart()
	c.plan(1, 2)
	c.talk(3 + 2) // the rejected copy, and the beginning of the full one
	c.change()
	c.leader.DropHistory()

	for n := 0; !c.leader.Streams(2); n++ {
		if n > 2*comebackKeys/pullLimits.Entries {
			t.Fatal("the full copy was rejected, too")
		}
		c.talk(1)
	}
}

func TestStaleTableNeverLeads(t *testing.T) {
	c := newComeback(t)
	c.returnStale()
	c.returned.See(fsm.Replicas{Version: 9, Epoch: 9, Alone: 9, Leader: 2, InSync: []uint64{2}}, 2, []uint64{2})
	if !c.returned.Leads() || c.returned.Values() != 0 {
		t.Errorf("after a recovery that has found nothing, the shard has %d keys", c.returned.Values())
	}
}

func TestStaleTableThatALeapHasPassedOverIsKeptUntilItIsSaved(t *testing.T) {
	c := newComeback(t)
	c.restart()
	c.returned.KeepStale(replica.Leap{In: 2, Epoch: 1, High: 1})
	if _, isDue := c.returned.ToSetAside(); !isDue || c.returned.IsStale() {
		t.Error("the better table has become stale")
	}

	c = newComeback(t)
	c.restart()
	c.returned.KeepStale(replica.Leap{})
	c.returned.Release(replica.Leap{In: 2, Epoch: 1, High: 1})
	c.returned.DropStale()
	if _, isDue := c.returned.ToSetAside(); !isDue {
		t.Error("the better table was dropped")
	}
}

func TestStaleTableOrItsCopySurvivesAnyCrash(t *testing.T) {
	c := newComeback(t)
	c.change()
	c.returnStale()
	old, first := valuesOf(c.returned), len(c.disk.notes)
	c.catchUp()

	for end := first; end <= len(c.disk.notes); end++ {
		got := valuesOf(c.replayed(c.disk.notes[:end]))
		if !maps.Equal(got, old) && !maps.Equal(got, valuesOf(c.leader)) {
			t.Errorf("after %d notes of the copy, the disk has %v", end-first, got)
		}
	}
}
