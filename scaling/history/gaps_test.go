package history_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/history"
)

func TestNobodyHasAnswered(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a := w.start("a")
		w.evaluate(2, load(10))
		a.old.Store(true)
		b := w.startIn("b", t.TempDir(), true)
		if _, err := b.Series(t.Context(), w.web(), history.Query{}); fsm.KindOf(err) != fsm.Unavailable {
			t.Errorf("an empty node that has reached no other answers: %v", err)
		}
		<-time.After(35 * time.Second)
		w.expect(b, minutes, "") // it does not wait for ever
	})
}

func TestNewNodeAmongNewNodes(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a := w.start("a")
		w.evaluate(2, load(10))
		a.old.Store(true)
		empty := w.startIn("empty", t.TempDir(), true)
		for k := range 47 {
			w.Node(fsm.Node{Name: fmt.Sprint("empty-", k)})
			w.nodes.Store(fmt.Sprint("empty-", k), empty)
		}
		a.old.Store(false)
		w.expect(w.startIn("b", t.TempDir(), true), minutes, w.rows(a, minutes))
	})
}

func TestChangeOutlastsAFullDisk(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a := w.start("a")
		a.used.Store(900 << 20)
		w.evaluate(3, load(10))
		<-time.After(2 * time.Minute)
		a.used.Store(0)
		if d := w.decisions(a); len(d) != 1 {
			t.Errorf("decisions: %+v", d)
		}
	})
}

func TestFullDiskFetchesLater(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a, b := w.start("a"), w.start("b")
		b.used.Store(900 << 20)
		before := w.fetched.Load()
		w.mustImport(a, "t_seconds,requests\n0,1\n60,2\n")
		if n := w.fetched.Load() - before; n != 0 {
			t.Errorf("a node fetched %d bytes that it cannot store", n)
		}
		w.evaluate(2, load(10))
		<-time.After(2 * time.Minute)
		b.used.Store(0)
		w.expect(b, minutes, w.rows(a, minutes))
	})
}
