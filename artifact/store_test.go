package artifact_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"slices"
	"testing"
	"testing/iotest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func (w *world) uploadTo(b []byte, want ...string) *fsm.Artifact {
	w.t.Helper()
	a, err := w.upload(b)
	must(w.t, err)
	if !slices.Equal(a.Nodes, want) || slices.ContainsFunc(want, func(n string) bool { return !w.nodes[n].has(b) }) {
		w.t.Fatalf("the row names %v; want copies on %v", a.Nodes, want)
	}
	return a
}

func (w *world) use(name string, b []byte) {
	w.Must(fsm.PutTemplate{Template: fsm.Template{Name: name, Driver: "process", Artifact: digestOf(b), Command: "program"}})
}

func TestUploadWaitsForCopies(t *testing.T) {
	inWorld(t, "a1 a2 b1 x1", func(t *testing.T, w *world) {
		w.nodes["b1"].empty.Store(true) // it needs no state to make a copy
		a := w.uploadTo(script(1), "a1", "b1", "x1")
		_, err := w.nodes["x1"].Dir(t.Context(), a.Digest)
		refused(t, err, fsm.Unavailable, "--allow-artifacts")

		w.nodes["x1"].full.Store(true)
		w.uploadTo(script(2), "a1", "a2", "b1")

		w.nodes["b1"].hung.Store(true)
		_, err = w.upload(script(3))
		refused(t, err, fsm.Unavailable, "only 2 of 3")
		if w.State().Artifacts.Has(digestOf(script(3))) {
			t.Error("a failed upload has a row")
		}
		time.AfterFunc(5*time.Second, func() { w.down("b1") })
		w.uploadTo(script(3), "a1", "a2")

		w.nodes["a1"].full.Store(true)
		_, err = w.upload(script(4))
		refused(t, err, fsm.Exhausted, "too little disk space")
	})
}

func TestFetchResumesAndChecks(t *testing.T) {
	inWorld(t, "a1 a2 a3 b1 c1", func(t *testing.T, w *world) {
		b := script(2 << 20) // three chunks
		a := w.uploadTo(b, "a1", "b1", "c1")
		w.reads.Store(0)
		w.maxReads.Store(2)
		_, err := w.nodes["a2"].Dir(t.Context(), a.Digest)
		refused(t, err, fsm.Unavailable, "cannot be fetched")
		w.maxReads.Store(100)
		_, err = w.nodes["a2"].Dir(t.Context(), a.Digest)
		if err != nil || w.reads.Load() != 3 || !w.nodes["a2"].unpacked(b) {
			t.Fatalf("%d chunks were sent: %v", w.reads.Load(), err)
		}

		must(t, os.Remove(w.nodes["a2"].path("artifacts", b)))
		for _, name := range a.Nodes {
			must(t, os.WriteFile(w.nodes[name].path("artifacts", b), script(5), 0o600))
		}
		_, err = w.nodes["a3"].Dir(t.Context(), a.Digest)
		refused(t, err, fsm.Unavailable, "corrupt data")
		_, err = w.nodes["a1"].Keep(t.Context(), a)
		refused(t, err, fsm.NotFound, "not on any reachable node")
		w.uploadTo(b, "a1", "b1", "c1")
	})
}

func TestChangedTreeIsReplaced(t *testing.T) {
	inWorld(t, "a1", func(t *testing.T, w *world) {
		n, a := w.nodes["a1"], w.uploadTo(script(1), "a1")
		dir, err := n.Dir(t.Context(), a.Digest)
		must(t, errors.Join(err, os.Remove(dir+"/program"), os.WriteFile(dir+"/program", script(2), 0o555), os.Mkdir(dir+"/cache", 0o700)))
		running, err := os.OpenRoot(dir) // the working directory of an instance
		must(t, err)
		if _, err := n.Dir(t.Context(), a.Digest); err != nil || !n.unpacked(script(1)) {
			t.Errorf("another program would start: %v", err)
		}
		if _, err := running.Stat("cache"); err == nil {
			t.Error("what was added is still there")
		}
		_, err = running.Stat("program")
		must(t, errors.Join(err, running.Close()))
	})
}

func TestRepairAndPrefetch(t *testing.T) {
	inWorld(t, "a1 a2 b1 c1", func(t *testing.T, w *world) {
		b := script(1)
		w.uploadTo(b, "a1", "b1", "c1")
		w.start()
		must(t, os.RemoveAll(w.nodes["b1"].dir+"/artifacts"))
		if w.pass(time.Minute); !w.nodes["b1"].has(b) || w.nodes["a2"].has(b) {
			t.Error("the copy of an emptied disk was not replaced in its zone")
		}
		w.down("c1")
		if w.pass(time.Minute); !w.nodes["a2"].has(b) {
			t.Error("the copy of a lost node was not replaced")
		}
		w.use("web", b)
		w.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MaxSize: 1, Zones: []string{"a"}}})
		if w.pass(time.Minute); !w.nodes["a2"].unpacked(b) || w.nodes["b1"].unpacked(b) {
			t.Error("it is not unpacked exactly where the group may run")
		}
	})
}

func TestRestoredTemplateGetsItsArtifactBack(t *testing.T) {
	var backup *fsm.State
	b := script(1)
	inWorld(t, "a1", func(_ *testing.T, w *world) {
		w.uploadTo(b, "a1")
		w.use("web", b)
		backup = w.State()
	})
	inWorld(t, "a1 b1", func(t *testing.T, w *world) {
		w.Must(slices.Collect(backup.RestoreCommands())...)
		n := w.nodes["b1"]
		must(t, errors.Join(os.Mkdir(n.dir+"/artifacts", 0o700), os.WriteFile(n.path("artifacts", b), b, 0o600)))
		w.start()
		w.pass(2 * time.Minute)
		_, err := w.nodes["a1"].Dir(t.Context(), digestOf(b))
		must(t, err)
	})
}

func TestUnusedArtifactsAreRemoved(t *testing.T) {
	inWorld(t, "a1", func(t *testing.T, w *world) {
		n, old, unused, newest := w.nodes["a1"], script(1), script(2), script(3)
		for _, b := range [][]byte{old, unused, newest} {
			_, err := n.Dir(t.Context(), w.uploadTo(b, "a1").Digest)
			must(t, err)
		}
		w.use("web", old)
		w.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MaxSize: 1}})
		w.use("web", newest)
		w.use("gone", unused)
		w.skew.Add(int64(48 * time.Hour)) // the day counts from the last use
		w.Must(fsm.DeleteTemplate{Template: "gone"})
		w.start()
		for _, step := range []struct{ hours, rows int }{{0, 3}, {23, 3}, {1, 2}} {
			w.skew.Add(int64(step.hours) * int64(time.Hour))
			if w.pass(2 * time.Minute); w.State().Artifacts.Len() != step.rows || !n.has(unused) {
				t.Fatalf("%+v: %d rows, or a file went early", step, w.State().Artifacts.Len())
			}
		}
		n.empty.Store(true) // a node that is behind removes nothing by its own state
		w.pass(2 * time.Hour)
		if n.has(unused) || n.unpacked(unused) || !n.has(old) || !n.unpacked(old) || !n.has(newest) {
			t.Error("not exactly the unused artifact is gone")
		}
	})
}

func TestLimitOfAToken(t *testing.T) {
	inWorld(t, "a1 b1", func(t *testing.T, w *world) {
		token := fsm.Token{Name: "ci", Hash: make([]byte, 32), Role: fsm.RoleDeployer, Groups: []string{"shop-*"}}
		w.Must(fsm.CloseCluster{Key: make([]byte, 32)}, fsm.CreateToken{Token: token})
		ctx, hangUp := context.WithCancel(fsm.WithActor(t.Context(), token.Actor()))
		defer hangUp()
		put := func(k int) error {
			_, err := w.Propose(ctx, fsm.PutArtifact{Sent: true, Artifact: fsm.Artifact{Digest: digestOf(script(k)), Size: fsm.MaxArtifact - 1}})
			return err
		}
		must(t, errors.Join(put(1), put(2), put(3), put(4), put(4)))
		refused(t, put(5), fsm.Exhausted, "16 GiB")
		n, b := w.nodes["a1"], script(6)
		_, err := n.Upload(ctx, digestOf(b), "", int64(len(b)), iotest.ErrReader(errors.New("was read")))
		refused(t, err, fsm.Exhausted, "16 GiB")
		_, err = n.Upload(ctx, digestOf(b), "", -1, bytes.NewReader(b))
		if refused(t, err, fsm.Exhausted, "16 GiB"); n.has(b) {
			t.Error("a refused upload is on the disk")
		}

		w.Must(fsm.DeleteArtifact{Digest: digestOf(script(1))})
		w.nodes["b1"].hung.Store(true)
		time.AfterFunc(time.Second, func() { hangUp(); w.down("b1") })
		_, err = n.Upload(ctx, digestOf(b), "", -1, bytes.NewReader(b))
		must(t, err) // it has a row, and so it counts
	})
}

func TestTreeStaysForARollback(t *testing.T) {
	inWorld(t, "a1", func(t *testing.T, w *world) {
		n := w.nodes["a1"]
		for k := range 3 {
			_, err := n.Dir(t.Context(), w.uploadTo(script(k), "a1").Digest)
			must(t, err)
			w.use("web", script(k))
			w.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MaxSize: 1}})
			if w.State().ActiveRollout("web") != nil {
				w.Must(fsm.AdvanceRollout{Group: "web", Term: fsmtest.Term, Revision: fsm.AnyRevision, State: fsm.RolloutSucceeded})
			}
		}
		w.start()
		if w.pass(3 * time.Hour); n.unpacked(script(0)) || !n.unpacked(script(1)) {
			t.Error("not exactly the tree of the oldest version is gone")
		}
	})
}

func TestTreeStaysUnderARun(t *testing.T) {
	inWorld(t, "a1", func(t *testing.T, w *world) {
		n := w.nodes["a1"]
		_, err := n.Dir(t.Context(), w.uploadTo(script(0), "a1").Digest)
		must(t, err)
		w.use("web", script(0))
		w.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web"}},
			fsm.StartRun{Group: "web", Command: []string{"program"}},
			fsm.PlaceRun{Group: "web", Run: 1, Term: fsmtest.Term, ID: "r", Node: "a1"},
			fsm.DrainNode{Node: "a1", Drain: true})
		w.start()
		if w.pass(3 * time.Hour); !n.unpacked(script(0)) {
			t.Error("the run has lost its files")
		}
	})
}

func TestCopiesLeaveDrainingNodes(t *testing.T) {
	inWorld(t, "a1 a2 b1 c1", func(t *testing.T, w *world) {
		b := script(1)
		for _, name := range w.uploadTo(b, "a1", "b1", "c1").Nodes {
			w.Must(fsm.DrainNode{Node: name, Drain: true})
		}
		w.start()
		if w.pass(time.Minute); !w.nodes["a2"].has(b) {
			t.Error("the only node that stays has no copy")
		}
	})
}
