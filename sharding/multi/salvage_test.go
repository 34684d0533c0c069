package multi_test

import (
	"errors"
	"math"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/sharding/multi"
	"github.com/pacelinehq/paceline/sharding/replica"
)

var oneEntry = replica.Limits{Entries: 1, Bytes: math.MaxInt}

// remainsOf reads a node's log without the notes at some places.
func remainsOf(t *testing.T, n *node, holes ...int) *multi.Remains {
	r := multi.NewRemains(n.first == 0)
	for at, note := range n.notes {
		if slices.Contains(holes, n.first+at) {
			r.Hole()
		} else if err := multi.ReadNotes(note, func(id replica.ID, ch multi.Change) error { r.Replay(id, ch); return nil }); err != nil {
			t.Fatal(err)
		}
	}
	return r
}

// damaged is a node's log with holes as a source. Its pages are encoded, as between nodes.
func (w *world) damaged(t *testing.T, i int, holes ...int) multi.Source {
	r := remainsOf(t, w.nodes[i], holes...)
	return func(behind string) (multi.Page, error) {
		return multi.ReadPage(multi.AppendPage(nil, r.Page(replica.ID{}, behind, oneEntry)))
	}
}

func (w *world) intact(i int) multi.Source {
	return func(behind string) (multi.Page, error) { return w.nodes[i].copy.Page(behind), nil }
}

// salvage restarts a node with a log that is merged from some sources.
func (w *world) salvage(t *testing.T, i int, sources ...multi.Source) {
	merged := &node{}
	note := func(ch multi.Change) error {
		merged.Note(replica.ID{}, ch)
		return nil
	}
	if err := multi.Merge(sources, oneEntry, note); err != nil {
		t.Fatal(err)
	}

	w.nodes[i].notes, w.nodes[i].first = merged.notes, 0
	w.restart(i)
}

// spread writes a key at the first node, and brings it to the others. It returns the place of its note in each log.
func (w *world) spread(key string) (places [3]int) {
	w.put(0, &replica.Entry{Key: key})
	w.asks(1, 0)
	w.asks(2, 0)
	for i := range places {
		places[i] = w.nodes[i].end() - 1
	}
	return places
}

// rewrite writes a node's shard anew, and returns the places of the first and the last note.
func (w *world) rewrite(i int) (first, last int) {
	first = w.nodes[i].end()
	for !w.nodes[i].copy.Clean() {
		continue
	}
	return first, w.nodes[i].end() - 1
}

func TestSalvageUnitesTheLogs(t *testing.T) {
	w := three(t)
	a, b, c := w.spread("a"), w.spread("b"), w.spread("c")
	w.spread("d")

	w.salvage(t, 0, w.damaged(t, 0, a[0], c[0]), w.damaged(t, 1, b[1], c[1]), w.damaged(t, 2, a[2], b[2], c[2]))
	w.wantKeys(t, "a b d", 0)
}

func TestSalvageTakesTheLatestWrite(t *testing.T) {
	w, _ := replicated(t, "deleted", "kept")
	w.put(1, &replica.Entry{Key: "deleted", Deleted: true})

	w.salvage(t, 0, w.damaged(t, 0), w.intact(1), w.damaged(t, 2))
	w.wantKeys(t, "kept", 0)
}

func TestSalvageKeepsAForgottenDeletion(t *testing.T) {
	for name, witness := range map[string]func(*world) multi.Source{
		"an intact copy": func(w *world) multi.Source { return w.intact(1) },
		"a log with a later hole": func(w *world) multi.Source {
			w.put(1, &replica.Entry{Key: "lost"})
			return w.damaged(t, 1, w.nodes[1].end()-1)
		},
		"a rewrite behind a hole": func(w *world) multi.Source {
			w.rewrite(1)
			return w.damaged(t, 1, 0)
		},
		"a trimmed log": func(w *world) multi.Source {
			w.shorten(1)
			return w.damaged(t, 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, old := replicated(t, "deleted", "kept")
			w.deleteForGood(t, "deleted")
			w.nodes[0].notes = old.notes

			w.salvage(t, 0, w.damaged(t, 0), witness(w))
			w.wantKeys(t, "kept", 0)

			// The salvaged copy still repairs one that lacks the deletion.
			w.nodes[2].notes = slices.Clone(old.notes)
			w.salvage(t, 2, w.damaged(t, 2))
			for range 3 {
				w.asks(2, 0)
			}
			w.wantKeys(t, "kept", 2)
		})
	}
}

// TestSalvageTakesNoHoleForADeletion has sources that lack a key which is older than their forgotten deletions.
func TestSalvageTakesNoHoleForADeletion(t *testing.T) {
	for name, lacking := range map[string]func(w *world, write int) multi.Source{
		"the write is in a hole": func(w *world, write int) multi.Source { return w.damaged(t, 1, write) },
		"a piece of a rewrite is in a hole too": func(w *world, write int) multi.Source {
			first, _ := w.rewrite(1)
			return w.damaged(t, 1, write, first+1)
		},
		"the oldest notes are missing": func(w *world, write int) multi.Source {
			n := w.nodes[1]
			n.notes, n.first = n.notes[write+1:], write+1
			return w.damaged(t, 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, _ := replicated(t, "a", "deleted")
			write := w.spread("b")[1]
			w.deleteForGood(t, "deleted")

			w.salvage(t, 0, w.damaged(t, 0), lacking(w, write))
			w.wantKeys(t, "a b", 0)
		})
	}
}

// TestSalvageTakesNoLossForADeletion merges with a copy that was salvaged before, and whose marks cover a write that it has lost.
func TestSalvageTakesNoLossForADeletion(t *testing.T) {
	w := three(t)
	a := w.spread("a")
	w.spread("b")
	w.salvage(t, 1, w.damaged(t, 1, a[1]))

	w.salvage(t, 0, w.damaged(t, 0), w.intact(1))
	w.wantKeys(t, "a b", 0)
}

// TestSalvageKeepsAnUnreplicatedWrite has one that is older than a deletion which the others have forgotten.
func TestSalvageKeepsAnUnreplicatedWrite(t *testing.T) {
	w, old := replicated(t, "deleted")
	w.deleteForGood(t, "deleted")
	w.revert(0, old)
	w.start(0)
	w.nodes[0].copy.Write(1, &replica.Entry{Key: "unreplicated"})

	w.salvage(t, 0, w.damaged(t, 0), w.intact(1))
	w.wantKeys(t, "unreplicated", 0)
}

// TestSalvageIgnoresARepeatedWrite has a write again behind a hole, after its deletion was forgotten.
func TestSalvageIgnoresARepeatedWrite(t *testing.T) {
	w, _ := replicated(t, "kept")
	write := w.spread("deleted")[1]
	w.deleteForGood(t, "deleted")
	n := w.nodes[1]
	n.notes = append(n.notes, nil, n.notes[write])

	w.salvage(t, 1, w.damaged(t, 1, n.end()-2))
	w.wantKeys(t, "kept", 1)
}

// TestSalvagedPiecesReachOtherCopies loses the only note with marks.
func TestSalvagedPiecesReachOtherCopies(t *testing.T) {
	w, _ := replicated(t, "a", "b")
	w.shorten(0)

	w.salvage(t, 0, w.damaged(t, 0, w.nodes[0].end()-1))
	w.salvage(t, 1)
	for range 2 { // a piece for each key
		w.asks(1, 0)
	}
	w.wantKeys(t, "a b", 0, 1)
}

func TestSalvageKeepsPiecesBeforeAHole(t *testing.T) {
	w, _ := replicated(t, "a", "b")
	w.nodes[0].copy.DropHistory() // so it sends pieces
	w.salvage(t, 1)
	for range 2 {
		w.asks(1, 0)
	}

	w.salvage(t, 1, w.damaged(t, 1, w.nodes[1].end()-1))
	w.wantKeys(t, "a", 1)
}

func TestSalvagedCopyWritesAsANewOrigin(t *testing.T) {
	w := three(t)
	w.spread("a")
	old := w.nodes[0].copy.OriginOf("a")

	w.salvage(t, 0, w.damaged(t, 0))
	w.exchange()
	w.spread("b")
	if w.nodes[0].copy.OriginOf("b") == old {
		t.Error("the copy has kept its origin")
	}
	w.wantKeys(t, "a b", 0, 1, 2)
}

// TestSalvageBesideWrites has an intact source take a write of a key that the merge has passed.
func TestSalvageBesideWrites(t *testing.T) {
	w, _ := replicated(t, "b", "c")
	busy := func(behind string) (multi.Page, error) {
		if behind != "" {
			w.put(1, &replica.Entry{Key: "a"})
		}
		return w.nodes[1].copy.Page(behind), nil
	}

	w.salvage(t, 0, busy)
	w.exchange()
	w.wantKeys(t, "a b c", 0)
}

func TestSalvageFailsWithASource(t *testing.T) {
	w, _ := replicated(t, "a", "b")
	for name, later := range map[string]error{"fails": errors.New("no response"), "has dropped the shard": nil} {
		source := func(behind string) (multi.Page, error) {
			if behind != "" {
				return multi.Page{}, later
			}
			return w.nodes[1].copy.Page(behind), nil
		}
		if multi.Merge([]multi.Source{source}, oneEntry, func(multi.Change) error { return nil }) == nil {
			t.Errorf("Merge succeeds with a source that %s", name)
		}
	}

	page := multi.AppendPage(nil, w.nodes[1].copy.Page(""))
	for size := range page {
		if _, err := multi.ReadPage(page[:size]); err == nil {
			t.Errorf("ReadPage accepts %d of %d bytes", size, len(page))
		}
	}
}

func TestSalvageOmitsADroppedShard(t *testing.T) {
	w, _ := replicated(t, "a")
	w.spread("b")
	n := w.nodes[0]
	if r := remainsOf(t, n, 0); len(r.Shards(0)) != 1 || len(r.Shards(1)) != 0 {
		t.Errorf("the keyspaces have the shards %v and %v", r.Shards(0), r.Shards(1))
	}

	n.copy.Wipe()
	if shards := remainsOf(t, n, 0).Shards(0); len(shards) != 0 {
		t.Errorf("the log still has %v", shards)
	}
}

// TestSalvageAfterWalks merges the logs that a walk has left. All but one get holes, and so no value may change.
func TestSalvageAfterWalks(t *testing.T) {
	for seed := range uint64(tier.Seeds(100, 300, 100_000)) {
		w := walk(seed, false)
		if w.over || w.damages {
			continue
		}

		var sources []multi.Source
		for _, store := range w.row().InSync {
			i := w.nodeOf(store)
			if i < 0 {
				continue
			}

			var holes []int
			for range len(sources) * (1 + w.r.IntN(3)) {
				holes = append(holes, w.nodes[i].first+w.r.IntN(len(w.nodes[i].notes)+1))
			}
			sources = append(sources, w.damaged(t, i, holes...))
		}

		i := w.nodeOf(w.row().Leader)
		before := w.nodes[i].copy
		w.salvage(t, i, sources...)
		for _, key := range w.keys {
			want, got := before.Newest(key), w.nodes[i].copy.Newest(key)
			if live(want) != live(got) || (live(want) && got.Number != want.Number) {
				t.Fatalf("seed %d: %s is %v, want %v", seed, key, got, want)
			}
		}
	}
}
