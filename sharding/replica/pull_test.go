package replica_test

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/logged"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// slowDisk is a journal whose notes reach the disk when the test says so.
type slowDisk struct {
	inMemory
	place uint64
}

func (d *slowDisk) Note(replica.ID, replica.Change) uint64 {
	d.place++
	return d.place
}

// pullWorld is a source with its leader, a leader that was deposed at some time, and one target.
type pullWorld struct {
	random          *rand.Rand
	disk            *slowDisk
	source, deposed *replica.Replica
	epoch           uint64
	isCutOff        bool // the deposed leader gets no more writes
	target          *replica.Replica
	cursor          replica.Cursor
}

var pullLimits = replica.Limits{Entries: 3, Bytes: 1000, Kept: 600}

func soleLeader(j replica.Journal, epoch, loss uint64) *replica.Replica {
	r := replica.New(replica.ID{Keyspace: 1}, j, pullLimits)
	r.See(fsm.Replicas{Version: epoch, Epoch: epoch, Alone: loss, Leader: 1, InSync: []uint64{1}}, 1, []uint64{1})
	return r
}

// beginHistory gives the source an empty shard, as after a loss.
func (w *pullWorld) beginHistory() {
	w.epoch++
	w.source = soleLeader(w.disk, w.epoch, w.epoch)
	if !w.isCutOff {
		w.deposed = soleLeader(&noteCounter{}, w.epoch, w.epoch)
	}
}

func isWanted(key string) bool { return key != "k3" }

func (w *pullWorld) step() {
	switch n := w.random.IntN(100); {
	case n < 35:
		w.write()
	case n < 50:
		w.source.Synced(w.disk.place)
	case n < 54:
		w.source.Forget(math.MaxInt64, math.MaxUint64)
	case n < 58:
		committed, _ := w.source.Position()
		w.source.KeepHistory(committed)
	case n < 61:
		w.source.DropHistory()
	case n < 62:
		w.isCutOff = true
	case n < 63:
		w.beginHistory()
	case n < 70 && w.isCutOff:
		w.pull(w.deposed)
	default:
		w.pull(w.source)
	}
}

func (w *pullWorld) write() {
	e := replica.Entry{Key: fmt.Sprint("k", w.random.IntN(9)), Deleted: w.random.IntN(3) == 0}
	if !e.Deleted {
		e.Value = fmt.Sprint(w.random.Int())
	}

	if !w.isCutOff {
		same := e
		w.deposed.Write(&same)
	}
	w.source.Write(&e)
	if !w.isCutOff {
		w.source.Synced(w.disk.place)
	}
}

// pull does what a cohort does, with the page on the wire in between.
func (w *pullWorld) pull(from *replica.Replica) {
	page, _ := from.Pull(w.cursor.Next(), isWanted, nil)
	page = (&replica.Reader{B: replica.AppendPage(nil, page)}).Page()

	switch w.cursor.Take(page) {
	case replica.Write:
		w.target.WriteMoved(page.Entries)
	case replica.Restart:
		for key := range valuesOf(w.target) {
			w.target.Write(&replica.Entry{Key: key, Deleted: true})
		}
	case replica.Ignore:
	}
}

func valuesOf(r *replica.Replica) map[string]string {
	values := map[string]string{}
	r.Items().Scan("", func(i logged.Item) bool {
		e := replica.EntryOf(i, nil)
		if isWanted(e.Key) {
			values[e.Key] = fmt.Sprint(e.Value, "@", e.Revision())
		}
		return true
	})
	return values
}

// TestPullWalks checks that a target equals its source whenever the cursor says so, and that it always comes to say so.
func TestPullWalks(t *testing.T) {
	for seed := range uint64(1500) {
		w := &pullWorld{random: rand.New(rand.NewPCG(seed, 1)), disk: &slowDisk{}, target: soleLeader(&noteCounter{}, 1000, 0)}
		w.beginHistory()

		hasReached := func() bool {
			committed, _ := w.source.Position()
			return w.cursor.Reaches(committed, w.source.Loss())
		}
		for step := 0; step < 150 || !hasReached(); step++ {
			switch {
			case step < 150:
				w.step()
			case step < 170:
				w.pull(w.source)
			default:
				t.Fatalf("seed %d: the copy does not end", seed)
			}

			if hasReached() && !maps.Equal(valuesOf(w.source), valuesOf(w.target)) {
				t.Fatalf("seed %d, step %d: the source has %v, and the target %v", seed, step, valuesOf(w.source), valuesOf(w.target))
			}
		}
	}
}

// A source that is written to quickly would otherwise be walked again and again.
func TestKeptHistoryOutgrowsItsUsualLimit(t *testing.T) {
	source := soleLeader(&noteCounter{}, 1, 0)
	source.Write(&replica.Entry{Key: "first"})
	since, _ := source.Position()
	source.KeepHistory(since)
	for n := range 50 {
		source.Write(&replica.Entry{Key: fmt.Sprint(n)})
	}

	if page, _ := source.Pull(replica.Pull{Since: since}, isWanted, nil); page.UpTo == 0 {
		t.Errorf("the page is not from the history: %+v", page)
	}
	source.DropHistory()
	if bytes := source.Size().HistoryBytes; bytes != 0 {
		t.Errorf("%d bytes of history cannot be dropped", bytes)
	}
}

func TestPlaceNamesOneShard(t *testing.T) {
	for _, id := range []replica.ID{
		{Keyspace: 7, Shard: 5},
		{Keyspace: 7, Shard: fsm.HashSlots - 1, Division: fsm.HashSlots},
		{Keyspace: 7, Shard: 5, Generation: 1},
		{Keyspace: 7, Shard: fsm.HashSlots - 1, Division: fsm.HashSlots, Generation: fsm.MaxRestoredRevision},
	} {
		if got := replica.IDAt(id.Keyspace, id.Place()); got != id {
			t.Errorf("%+v comes back as %+v", id, got)
		}
	}
}
