package artifact_test

import (
	"os"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

func TestFilesHaveTheirArtifactsDate(t *testing.T) {
	inWorld(t, "a1 b1", func(t *testing.T, w *world) {
		old, next := script(1), script(2)
		w.uploadTo(old, "a1", "b1")
		w.uploadTo(next, "a1", "b1")
		deploy := func(b []byte) {
			w.use("web", b)
			w.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MaxSize: 1}})
		}
		wantDate := func(dir string) os.FileInfo {
			t.Helper()
			a, _ := w.State().Artifacts.Get(digestOf(old))
			info, err := os.Stat(dir + "/program")
			must(t, err)
			if !info.ModTime().Equal(a.DatedAt) {
				t.Errorf("%s has the date %v, want %v", dir, info.ModTime(), a.DatedAt)
			}
			return info
		}

		deploy(old)
		running, err := w.nodes["a1"].Dir(t.Context(), digestOf(old))
		must(t, err)
		before := wantDate(running)

		deploy(next)
		deploy(old)
		w.start()
		w.pass(time.Minute)
		if after := wantDate(running); !os.SameFile(before, after) || !after.ModTime().After(before.ModTime()) {
			t.Errorf("under a running instance, the file of %v became one of %v", before.ModTime(), after.ModTime())
		}

		must(t, os.Remove(running+"/program"))
		for _, n := range w.nodes {
			dir, err := n.Dir(t.Context(), digestOf(old))
			must(t, err)
			wantDate(dir)
		}
	})
}
