package history_test

import (
	"bytes"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/history"
)

const fine, minutes, day = history.FineStep, history.MinuteStep, 24 * time.Hour

func TestRecording(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a := w.start("a")
		w.evaluate(2, load(10))
		w.Must(fsm.PutPolicy{Policy: *ahead()}) // writes the memory without an evaluation
		w.Must(fsm.DeletePolicy{Group: "web", Policy: "ahead"})
		w.evaluate(2, load(30), fsm.Reading{Metric: "requests", Total: 1, Partial: true}, fsm.Reading{Metric: "requests", Problem: "failed"})
		w.evaluate(5, load(80), load(-1))
		for range 2 { // a restart applies the log again
			w.expect(a, fine, "00:00Z,2,2,20,20,10 00:10Z,2,2,,, 00:20Z,5,2,80,80,40")
			w.expect(a, minutes, "00:00Z,3,2,40,80,20")
			a.stop()
			a = w.startIn("a", a.dir, false)
		}
	})
}

func TestRecreatedGroupAndRestore(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a := w.start("a")
		w.evaluate(3, load(10))
		backup := w.State()
		w.evaluate(4, load(10))
		w.Must(fsm.DeleteGroup{Group: "web"})
		if w.web() != nil {
			w.Must(fsm.RemoveGroup{Group: "web"})
		}
		w.create("web")
		w.expect(a, minutes, "")
		w.expect(w.start("b"), minutes, "") // reads the old group's entries only now
		for cmd := range backup.RestoreCommands() {
			w.Must(cmd)
		}
		w.evaluate(8, load(40)) // has ID 2 again
		w.expect(a, minutes, "00:00Z,5,2,20,40,10")
		if d := w.decisions(a); len(d) != 2 || d[0].To != 8 || d[1].To != 3 {
			t.Errorf("decisions: %+v", d)
		}
	})
}

// Three nodes miss evaluations at random, so that many cells are half filled.
func TestNodesConverge(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		nodes, random := []*member{w.start("a"), w.start("b"), w.start("c")}, rand.New(rand.NewPCG(1, 2))
		w.startIn("old", t.TempDir(), true).old.Store(true)
		for k := range 36 {
			sees := random.IntN(3)
			for n, m := range nodes {
				m.blind.Store(n != sees && random.IntN(4) > 0)
			}
			w.evaluate(3+k, load(float64(random.IntN(100))))
		}
		<-time.After(8 * time.Minute)
		for _, m := range nodes {
			w.expect(m, fine, w.rows(nodes[0], fine))
			w.expect(m, minutes, w.rows(nodes[0], minutes))
			if d := w.decisions(m); len(d) != 36 || !reflect.DeepEqual(d, w.decisions(nodes[0])) || strings.Contains(w.rows(m, fine), ",,") {
				t.Errorf("%d decisions, rows %s", len(d), w.rows(m, fine))
			}
		}
	})
}

func TestFullerCellWins(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a, b := w.start("a"), w.start("b")
		w.evaluate(2, load(90))
		b.stop()
		w.evaluate(2, load(10))
		w.expect(w.startIn("b", b.dir, true), minutes, "00:00Z,2,2,50,50,25")
		a.slow.Store(true)
		if _, err := w.startIn("c", t.TempDir(), true).Series(t.Context(), w.web(), history.Query{}); fsm.KindOf(err) != fsm.Unavailable {
			t.Errorf("a node that is still fetching answers: %v", err)
		}
	})
}

func TestDamagedFile(t *testing.T) {
	metas := 2 * os.Getpagesize()
	for name, damage := range map[string]func([]byte) []byte{
		"text":      func([]byte) []byte { return []byte("no database") },
		"truncated": func(b []byte) []byte { return b[:metas] },
		"zeroed":    func(b []byte) []byte { clear(b[metas:]); return b },
		"one bit":   func(b []byte) []byte { return bytes.ReplaceAll(b, []byte("#size"), []byte("#sizd")) },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				a, b := w.start("a"), w.start("b")
				w.evaluate(2, load(10))
				b.stop()
				path := filepath.Join(b.dir, "history.db")
				data, err := os.ReadFile(path)
				if err != nil || os.WriteFile(path, damage(data), 0o600) != nil {
					t.Fatal(err)
				}
				b = w.startIn("b", b.dir, true)
				_, _ = b.Series(t.Context(), w.web(), history.Query{}) // may be the first to notice
				w.expect(b, minutes, w.rows(a, minutes))
			})
		})
	}
}

func TestDiskThatRefuses(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		obstacle := filepath.Join(t.TempDir(), "history")
		if err := os.WriteFile(obstacle, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		a, b := w.start("a"), w.startIn("b", obstacle, false)
		w.evaluate(2, load(10))
		if _, err := b.Series(t.Context(), w.web(), history.Query{}); fsm.KindOf(err) != fsm.Unavailable || os.Remove(obstacle) != nil {
			t.Fatal(err)
		}
		<-time.After(time.Minute)
		w.expect(b, minutes, w.rows(a, minutes))
	})
}

func TestLastSpaceIsLeftToTheLog(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a, b := w.start("a"), w.start("b")
		b.used.Store(900 << 20)
		w.evaluate(2, load(10))
		if _, err := b.Series(t.Context(), w.web(), history.Query{}); fsm.KindOf(err) != fsm.Unavailable {
			t.Errorf("a node that cannot record answers: %v", err)
		}
		b.used.Store(0)
		<-time.After(6 * time.Minute)
		w.expect(b, minutes, w.rows(a, minutes))
	})
}

func TestUsageAndExpiry(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a := w.start("a")
		for _, id := range []string{"one", "two"} {
			w.Run("web", id, "a", fsmtest.Address, fsm.Healthy)
			<-time.After(time.Minute)
		}
		u, err := a.Usage(t.Context(), w.web(), time.Time{}, time.Time{})
		if err != nil || u.Covered != 2*time.Minute || u.Peak != 2 || math.Abs(u.InstanceHours-0.05)+math.Abs(u.Cost-0.15) > 1e-6 {
			t.Errorf("usage %+v, %v", u, err)
		}
		w.evaluate(3, load(1), load(1))
		begun := time.Now()
		type kept struct {
			days                 time.Duration
			fine, minutes, usage bool
			decisions            int
		}
		for _, want := range []kept{{0, true, true, true, 2}, {2, false, true, true, 1}, {29, false, false, true, 1}, {61, false, false, true, 0}, {days: 63}} {
			a.stop()
			<-time.After(time.Until(begun.Add(want.days * day)))
			a = w.startIn("a", a.dir, false)
			u, _ := a.Usage(t.Context(), w.web(), time.Time{}, time.Time{})
			if got := (kept{want.days, w.rows(a, fine) != "", w.rows(a, minutes) != "", u.Cost > 0, len(w.decisions(a))}); got != want {
				t.Errorf("got %+v, want %+v", got, want)
			}
		}
	})
}

func TestOldestGoesWhenFull(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.maxBytes = 10_000
		a := w.start("a")
		w.mustImport(a, waves(1))
		s, err := a.Series(t.Context(), w.web(), history.Query{})
		if err != nil || s.Len() > 2000 || !s.At(s.Len()).Equal(time.Now()) {
			t.Errorf("%d minutes from %s, %v", s.Len(), s.Start, err)
		}
	})
}

func TestImport(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a, b := w.start("a"), w.start("b")
		w.evaluate(2, load(10))
		<-time.After(4 * time.Minute)
		w.mustImport(a, "t_seconds,requests\n0,70\n120,80\n")
		<-time.After(time.Second)
		w.mustImport(b, "t_seconds,requests\n0,2\n5,6\n10,1\n15,1\n")
		for csv, want := range map[string]string{
			"time,x\n2000-01-01T00:00:00Z,1\n2000-01-01T01:00:00Z,1": "ends in the future",
			"time,x\n1960-01-01T00:00:00Z,1\n1960-01-01T01:00:00Z,1": "no values in the last 15 days",
		} {
			if err := w.tryImport(a, csv); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
		for _, m := range []*member{a, b} {
			w.expect(m, minutes, "00:00Z,2,2,10,10,5 01:00Z,,,70,70, 02:00Z,,,80,80, 03:00Z,,,2.5,4,")
		}
	})
}

func TestRules(t *testing.T) {
	fsmtest.CheckRules(t, []fsmtest.Rule{
		{Name: "an evaluation counts once", File: "recorder.go", With: "!old.Last.At.Equal(row.Last.At)", Without: "true"},
		{Name: "a part is no total", File: "recorder.go", With: "!m.Partial", Without: "true"},
		{Name: "a new group has no past", File: "recorder.go", With: "at.UnixMilli() < g.CreatedAt.UnixMilli()", Without: "false"},
		{Name: "ties are broken", File: "block.go", With: "slices.Compare(a[:], b[:])", Without: "slices.Compare(a[:2], b[:2])"},
		{Name: "rows are checked", File: "file.go", With: "r.checksum() != binary.BigEndian.Uint64(stored)", Without: "false"},
		{Name: "a changed past rebuilds", File: "forecaster.go", With: "revision != f.revision", Without: "false"},
		{Name: "a leader fills first", File: "forecaster.go", With: "s.filler.request()", Without: "0"},
		{Name: "dropped rows are a gap", File: "store.go", With: "if s.dropped {", Without: "if false {"},
	}, ".")
}
