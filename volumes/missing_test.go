package volumes_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/volumes"
)

func (w *world) writeRows(id volumes.Identity) {
	must(w.t, os.WriteFile(rowsOf(w.store, id), []byte("1"), 0o600))
}

// runWithRows starts instance i1, and lets the node see a file in its volume.
func (w *world) runWithRows() volumes.Identity {
	w.launch("i1")
	_, id := w.volume()
	w.writeRows(id)
	w.sweep()
	return id
}

func TestAnInstanceDoesNotRepairItsEmptiedVolume(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		id := w.runWithRows()
		w.removeRows(id)
		w.sweep()
		w.writeRows(id)
		w.sweep()
		w.wantVolume(fsm.VolumeMissing, "a running instance may hold the only copy")

		w.end("i1")
		w.store = volumes.NewStore(w.store.Root())
		w.restart()
		w.sweep()
		w.wantVolume(fsm.VolumeMissing, "emptied while in use")

		view, err := w.manager.Volumes(t.Context())
		must(t, err)
		if !view.Directories[0].Emptied {
			t.Error("it is not listed as emptied, so its adoption needs no force")
		}

		w.Must(fsm.AdoptVolume{Group: "db", Volume: "data", Node: "n1", ID: id.ID, Generation: id.Generation})
		w.sweep()
		w.wantVolume(fsm.VolumeReady, "")
	})
}

func TestASilentDriverMayHaveRefilledAVolume(t *testing.T) {
	inWorld(t, func(_ *testing.T, w *world) {
		id := w.runWithRows()
		w.end("i1")
		w.driver.set(func() { w.driver.engineDown = errors.New("the engine is down") })

		w.removeRows(id)
		w.sweep()
		w.writeRows(id)
		w.sweep()
		w.wantVolume(fsm.VolumeMissing, "emptied while in use")
	})
}

func TestFilesThatReturnToAnUnusedVolumeMakeItReady(t *testing.T) {
	for _, wasInUse := range []bool{false, true} {
		inWorld(t, func(_ *testing.T, w *world) {
			id := w.runWithRows()
			w.removeRows(id)
			if wasInUse {
				w.sweep()
			}
			w.end("i1")
			w.sweep()
			w.wantVolume(fsm.VolumeMissing, "is empty now")

			w.writeRows(id)
			w.sweep()
			w.wantVolume(fsm.VolumeReady, "")
		})
	}
}

func TestAProgramMayEmptyItsVolumeForAMoment(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		id := w.runWithRows()
		index := w.State().Index()

		w.removeRows(id)
		w.manager.Reconcile()
		w.pass(100 * time.Millisecond)
		w.writeRows(id)
		w.sweep()
		if w.State().Index() != index {
			t.Error("the volume was reported as missing")
		}
	})
}

func TestANodeThatStopsStillTakesItsSecondLook(t *testing.T) {
	inWorld(t, func(_ *testing.T, w *world) {
		id := w.runWithRows()

		w.removeRows(id)
		w.manager.Reconcile()
		w.pass(100 * time.Millisecond)
		time.AfterFunc(100*time.Millisecond, func() { w.writeRows(id) })
		w.restart()

		w.sweep()
		w.wantVolume(fsm.VolumeReady, "")
	})
}

func TestARenamedDirectoryIsNamedAndLeftAlone(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		id := w.runWithRows()
		must(t, w.store.Create(data)) // another volume's marker does not count
		dir := filepath.Dir(w.store.DataDir(id))
		outside := filepath.Join(t.TempDir(), "away")

		must(t, os.Rename(dir, dir+".bak"))
		w.sweep()
		w.wantVolume(fsm.VolumeMissing, `must be named `+id.String()+`, but was found as "`+id.String()+`.bak";`)

		must(t, os.Rename(dir+".bak", outside))
		w.sweep()
		if vs, _ := w.volume(); strings.Contains(vs.Volumes[0].Reason, ".bak") {
			t.Errorf("the reason is out of date: %s", vs.Volumes[0].Reason)
		}

		must(t, os.Rename(outside, dir))
		w.sweep()
		w.wantVolume(fsm.VolumeReady, "")
	})
}
