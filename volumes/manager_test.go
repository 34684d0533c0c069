package volumes_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/volumes"
)

func TestAMissingVolumeIsNotCreatedAgain(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.launch("i1")
		away := w.store.Root() + ".away"
		must(t, os.Rename(w.store.Root(), away))

		w.sweep()
		w.wantVolume(fsm.VolumeMissing, "does not exist")
		index := w.State().Index()
		w.restart()
		w.sweep()
		if exists(w.store.Root()) || w.State().Index() != index {
			t.Error("the directory was created, or the same problem reported again")
		}

		must(t, os.Rename(away, w.store.Root()))
		w.sweep()
		w.wantVolume(fsm.VolumeReady, "")
	})
}

func TestNoVolumeIsCreatedBesideUnknownData(t *testing.T) {
	for node, plant := range map[string]func(*world){
		"n1": func(w *world) { must(w.t, w.store.Create(data)) },
		"n2": func(w *world) {
			w.elsewhere = []client.VolumeDirectory{{Group: "db", Name: "data", ID: data.ID, Generation: 7, Node: "n2"}}
		},
	} {
		inWorld(t, func(t *testing.T, w *world) {
			plant(w)
			w.launch("i1")
			w.sweep()
			w.wantVolume(fsm.VolumeMissing, "node "+node+" has data of an earlier volume")
			w.wantNoLaunch("i1")

			w.Must(fsm.AbandonVolume{Group: "db", Volume: "data"})
			w.launch("i2")
			w.want("i2", fsm.Running, "")
			if node == "n1" {
				must(t, w.store.Check(data))
			}
		})
	}
}

func TestALaunchSaysWhyItsVolumeCannotBeCreated(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, os.WriteFile(w.store.Root(), nil, 0o600))
		w.launch("i1")
		w.pass(3 * time.Second)
		w.want("i1", fsm.Starting, "volume db/data cannot be created")

		must(t, os.Remove(w.store.Root()))
		w.sweep()
		w.want("i1", fsm.Running, "")
	})
}

func TestOnlyATrustedStateDeletesAndOnlyWhatIsUnused(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.launch("i1")
		w.end("i1")
		_, id := w.volume()
		w.incarnation = 2
		w.restart()

		stateless := template("2")
		stateless.Template.Volumes = nil
		w.Must(stateless, fsm.PutGroup{Group: fsm.Group{Name: "db", Template: "db", Version: 2, MaxSize: 1}, ChangeVolumes: true})
		w.Must(fsm.DeleteVolume{Group: "db", Volume: "data"})
		w.manager.Reconcile()
		w.sweep()
		must(t, w.store.Check(id))

		w.plantOrphan("slow", "i1")
		w.incarnation = 1
		w.restart()
		if !exists(w.store.DataDir(id)) {
			t.Fatal("the directory was deleted under an orphan")
		}

		w.pass(2 * time.Minute)
		if exists(filepath.Dir(w.store.DataDir(id))) || exists(w.driver.spec("i1").Mounts.Dir) || w.State().VolumeSets.Has("db") {
			t.Error("the directory, its link or its row is left")
		}
	})
}

// switchTo commits a whole move. before runs when the copy would be made.
func (w *world) switchTo(node string, before func(target volumes.Identity)) {
	w.Must(fsm.MoveVolumes{Group: "db", To: node})
	vs, target := w.volume()
	target.Generation = vs.Move.Generation
	before(target)

	attempt := fsm.MoveAttempt{Group: "db", Generation: vs.Move.Generation, Attempt: vs.Move.Attempt}
	w.Must(fsm.FreezeVolumes{MoveAttempt: attempt})
	w.Must(fsm.SwitchVolumes{MoveAttempt: attempt})
	w.pass(0)
}

func TestASwitchRetiresTheSourceAndActivatesTheTarget(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.Node(fsm.Node{Name: "n2"})
		w.launch("i1")
		w.end("i1")
		_, first := w.volume()

		w.switchTo("n2", func(volumes.Identity) {})
		wantError(t, w.store.Check(first), "is retired")

		w.switchTo("n1", func(target volumes.Identity) {
			_, err := w.store.Receive(target)
			must(t, err)
			must(t, w.store.MarkComplete(target, 1))
		})
		w.launch("i2")
		w.want("i2", fsm.Running, "")

		_, current := w.volume()
		must(t, os.WriteFile(filepath.Join(w.driver.spec("i2").Mounts.Dir, "data", "rows"), nil, 0o600))
		if !exists(rowsOf(w.store, current)) {
			t.Error("the instance writes to another directory than the current one")
		}
	})
}

func TestTheNextReleaseIsFetchedAndReported(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		want := func(version int, says string) {
			t.Helper()
			vs, _ := w.volume()
			if p := vs.Prepared; p.Release.Version != version || (p.Error == "") != (says == "") || !strings.Contains(p.Error, says) {
				t.Fatalf("prepared: %+v, want version %d and %q", p, version, says)
			}
		}

		w.launch("i1")
		want(1, "")

		w.driver.set(func() { w.driver.pullFail = fsm.Errorf(fsm.Unavailable, "registry", "", "is down") })
		w.Must(template("2"), fsm.PutGroup{Group: fsm.Group{Name: "db", Template: "db", Version: 2, MaxSize: 1}})
		w.pass(0)
		want(1, "")
		w.sweep()
		want(2, "is down")

		w.driver.set(func() { w.driver.pullFail = nil })
		w.pass(time.Minute)
		want(2, "")
	})
}

func TestTheSizeIsTheSpaceOnTheDisk(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.store.Create(data))
		dir := filepath.Join(w.store.DataDir(data), "base")
		must(t, os.Mkdir(dir, 0o700))
		must(t, os.WriteFile(dir+"/rows", []byte(strings.Repeat("x", 1<<20)), 0o600))
		must(t, os.Link(dir+"/rows", dir+"/same"))
		must(t, os.WriteFile(dir+"/sparse", nil, 0o600))
		must(t, os.Truncate(dir+"/sparse", 1<<30))
		must(t, os.Symlink("..", dir+"/loop"))

		view, err := w.manager.Volumes(t.Context())
		must(t, err)
		d := view.Directories[0]
		if d.State != client.DirectoryActive || d.Bytes == nil || *d.Bytes == 0 || *d.Bytes > 3<<19 {
			t.Errorf("got %+v", d)
		}
	})
}

func TestARestoredVolumeIsMeasuredAgain(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		size := func() int64 {
			view, err := w.manager.Volumes(t.Context())
			must(t, err)
			return *view.Directories[0].Bytes
		}

		must(t, w.store.Create(data))
		unlock, err := w.manager.LockToFill(t.Context(), data)
		must(t, err)
		empty := size()
		must(t, os.WriteFile(w.store.DataDir(data)+"/rows", []byte(strings.Repeat("x", 1<<20)), 0o600))
		unlock()

		if filled := size(); filled <= empty {
			t.Errorf("it has %d bytes, and had %d when it was empty", filled, empty)
		}
	})
}
