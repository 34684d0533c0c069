package multi_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/multi"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// three returns a world in which the first three nodes have the shard.
func three(t *testing.T) *world {
	for seed := range uint64(100) {
		w := newWorld(seed, false)
		if k, _ := w.state().Keyspaces.Get("k"); k.Replicas != 3 {
			continue
		}
		w.do(fsm.PlanReplicas{Term: 1, Keyspace: "k", Plans: []fsm.ReplicaPlan{{Version: w.row().Version, Target: []string{"n0", "n1", "n2"}}}})
		if w.rest(); w.err != nil {
			t.Fatal(w.err)
		}
		return w
	}
	t.Fatal("no world has three copies")
	return nil
}

// asks has a node ask another one, and take the answer.
func (w *world) asks(i, to int) {
	m := w.nodes[i].copy.Ask(w.nodes[to].store)
	w.sync(i)
	a := w.nodes[to].copy.Answer(m)
	w.sync(to)
	w.nodes[i].copy.Take(a)
	w.sync(i)
}

// TestLateWrite brings a write late to a copy that had it, and has forgotten its deletion since.
func TestLateWrite(t *testing.T) {
	w := three(t)
	a, b := w.nodes[0].copy, w.nodes[1].copy
	a.Write(1000, &replica.Entry{Key: "late"})
	w.sync(0)
	question := b.Ask(w.nodes[0].store)
	late := multi.AppendMessage(nil, a.Answer(question))
	w.asks(2, 0)
	w.asks(1, 2)
	b.Write(2000, &replica.Entry{Key: "late", Deleted: true})
	for now := range int64(6) {
		for _, pair := range [][2]int{{0, 1}, {2, 1}, {0, 2}, {2, 0}, {1, 2}, {0, 1}, {2, 1}} { // b does not ask a
			w.asks(pair[0], pair[1])
		}
		for i := range 3 {
			w.nodes[i].copy.Forget(3000 + now)
		}
	}
	if b.Newest("late") != nil {
		t.Fatal("the deletion was not forgotten")
	}
	list, err := multi.ReadMessages(late)
	if err != nil {
		t.Fatal(err)
	}
	if b.Take(list[0]); b.Newest("late") != nil {
		t.Error("a deleted value is back")
	}
}

// TestRestart gives a copy no number again that it had told others, also if its clock goes back.
func TestRestart(t *testing.T) {
	w := three(t)
	e := &replica.Entry{Key: "k", Deleted: true}
	w.nodes[0].copy.Write(5000, e)
	w.sync(0)
	w.crash(0, 0)
	w.start(0)
	again := &replica.Entry{Key: "k"}
	if w.nodes[0].copy.Write(10, again); again.Number <= e.Number {
		t.Errorf("a write after a restart has number %d, and one before it had %d", again.Number, e.Number)
	}
}

// TestShortenedLog restarts a copy whose log has lost a deletion, but still has an older write that arrived after it.
func TestShortenedLog(t *testing.T) {
	w := three(t)
	a, b := w.nodes[0], w.nodes[1]
	a.copy.Write(1000, &replica.Entry{Key: "deleted"}, &replica.Entry{Key: "kept"})
	b.copy.Write(2000, &replica.Entry{Key: "deleted", Deleted: true})
	afterDeletion := b.end()
	for range 2 { // a piece for each key
		w.asks(1, 0)
	}

	for now := range int64(4) {
		w.rest()
		for _, n := range w.nodes {
			n.copy.Forget(3000 + now)
		}
	}
	if b.copy.Newest("deleted") != nil {
		t.Fatal("the deletion was not forgotten")
	}

	b.copy.Write(4000, &replica.Entry{Key: "last"})
	b.copy.Clean()
	b.copy.Write(5000, &replica.Entry{Key: "between"})
	for !b.copy.Clean() {
		continue
	}

	// Other shards decide how much of the log stays.
	b.notes, b.first = b.notes[afterDeletion-b.first:], afterDeletion
	w.load(b)

	if b.copy.Newest("deleted") != nil {
		t.Error("a deleted value is back")
	}
	for _, key := range []string{"kept", "last", "between"} {
		if b.copy.Newest(key) == nil {
			t.Errorf("%s is lost", key)
		}
	}
}

// TestWriteBetweenPieces overwrites a key after a copy in pieces has begun. The copy gets the write that its marks name.
func TestWriteBetweenPieces(t *testing.T) {
	w := three(t)
	a, b := w.nodes[0].copy, w.nodes[1].copy
	named := &replica.Entry{Key: "second", Value: strings.Repeat("x", 1000)} // more than is kept of recent writes
	a.Write(1000, &replica.Entry{Key: "first"}, named)
	w.asks(1, 0)
	if b.Newest("second") != nil {
		t.Fatal("the copy did not come in pieces")
	}

	a.Write(2000, &replica.Entry{Key: "second"})
	w.asks(1, 0)
	if got := b.Newest("second"); got == nil || got.Number != named.Number {
		t.Errorf("the copy has %v, want write %d", got, named.Number)
	}
}

// TestOnlyMembersWantWrites reports a write to a member and to a store that should not have the shard.
func TestOnlyMembersWantWrites(t *testing.T) {
	w := three(t)
	writer := w.nodes[0]
	writer.copy.Write(1000, &replica.Entry{Key: "k"})

	for i, isMember := range map[int]bool{1: true, 3: false} {
		w.asks(0, i)

		c := w.nodes[i].copy
		if lacks, asks := c.Lacks(writer.store), c.ShouldAsk(writer.store); lacks != isMember || asks != isMember {
			t.Errorf("n%d: Lacks = %t and ShouldAsk = %t, want %t", i, lacks, asks, isMember)
		}
	}
}
