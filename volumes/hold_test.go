package volumes_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/volumes"
)

// reboot replaces the node's process, and calls meanwhile in between.
func (w *world) reboot(meanwhile func()) {
	w.stop()
	meanwhile()

	w.incarnation++
	w.store = volumes.NewStore(w.store.Root())
	w.Must(fsm.RegisterNode{Node: fsm.Node{Name: "n1", Incarnation: w.incarnation, Drivers: []string{"process"}}})
	w.start()
	w.pass(time.Minute)
}

func (w *world) hold() { must(w.t, w.store.Hold("found at "+time.Now().String())) }

func (w *world) adopt() {
	_, id := w.volume()
	w.Must(fsm.AdoptVolume{Group: "db", Volume: "data", Node: "n1", ID: id.ID, Generation: id.Generation})
	w.pass(time.Second)
}

func (w *world) wantHeld() {
	w.t.Helper()
	w.wantVolume(fsm.VolumeMissing, client.ReasonOldDisk)
}

func TestAnOldDiskIsHeldUntilItIsAdopted(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.launch("i1")
		w.Must(fsm.StartRun{Group: "db", Command: []string{"/dump"}})
		w.Must(fsm.PlaceRun{Group: "db", Run: 1, Term: fsmtest.Term, ID: "r1", Node: "n1"})
		w.sweep()

		w.reboot(w.hold)
		w.wantHeld()
		unlock, err := w.manager.LockIdle(t.Context(), "db") // the instance and the run have been stopped
		must(t, err)
		unlock()
		if _, err := os.Stat(w.store.Root() + ".hold"); err == nil {
			t.Error("the hold file is left although all markers are written")
		}

		w.reboot(func() {})
		w.wantHeld()

		w.adopt()
		w.reboot(func() {})
		w.launch("i2")
		w.want("i2", fsm.Running, "")
	})
}

func TestAPlannedLaunchDoesNotStartOnAnOldDisk(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.launch("i1")
		w.end("i1")
		w.sweep()

		w.reboot(func() {
			w.launch("i2")
			w.hold()
			must(t, os.Remove(w.store.Root()+".hold")) // the data directory is emptied except for volumes/
		})
		w.wantHeld()
		w.wantNoLaunch("i2")
	})
}

func TestAHoldCoversADiskThatIsMountedLater(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.launch("i1")
		away := filepath.Join(t.TempDir(), "away")
		w.reboot(func() {
			must(t, os.Rename(w.store.Root(), away))
			w.hold()
		})

		must(t, os.Rename(away, w.store.Root()))
		w.sweep()
		w.wantHeld()
	})
}

// Release 0.3.0 writes markers without a finding, so a file that stayed would hold them after the next upgrade.
func TestALostCopyDoesNotKeepTheHoldFile(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.launch("i1")
		w.reboot(func() {
			must(t, os.RemoveAll(w.store.Root()))
			w.hold()
		})
		w.Must(fsm.AbandonVolume{Group: "db", Volume: "data"})
		w.sweep()

		if _, err := os.Stat(w.store.Root() + ".hold"); err == nil {
			t.Error("the hold file is left")
		}
	})
}

func TestAHoldCoversCompletedMovesButNoLaterDirectory(t *testing.T) {
	s := volumes.NewStore(filepath.Join(t.TempDir(), "volumes"))
	receive := func(generation int64) volumes.Identity {
		id := volumes.Identity{Group: "db", Name: "data", ID: "00000000000000aa", Generation: generation}
		_, err := s.Receive(id)
		must(t, err)
		must(t, s.MarkComplete(id, 1))
		return id
	}

	earlier := receive(1)
	must(t, s.Hold("found"))
	later := receive(2)

	must(t, s.Activate(earlier, time.Time{}, nil))
	wantError(t, s.Check(earlier), client.ReasonOldDisk)
	must(t, s.Activate(later, time.Time{}, nil))
	must(t, s.Check(later))
}

func TestAdoptingOneDiskDoesNotReleaseTheOther(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.launch("i1")
		w.reboot(w.hold)
		w.Must(fsm.DrainNode{Node: "n1", Drain: true}) // its row no longer shows when it registers
		w.sweep()

		w.reboot(w.adopt)
		w.wantHeld()
	})
}

func TestDeletingOnOneDiskSparesTheOther(t *testing.T) {
	for _, isThisDisk := range []bool{false, true} {
		inWorld(t, func(t *testing.T, w *world) {
			w.launch("i1")
			_, id := w.volume()
			w.reboot(w.hold)
			w.Must(fsm.AbandonVolume{Group: "db", Volume: "data"})
			w.sweep()

			order := func() { w.Must(fsm.DeleteVolume{Group: "db", Volume: "data", Copy: "n1"}) }
			if isThisDisk {
				order()
			} else {
				w.reboot(order)
			}
			w.sweep()

			vs, _ := w.volume()
			_, err := os.Stat(w.store.DataDir(id))
			if os.IsNotExist(err) != isThisDisk || len(vs.Copies) > 0 {
				t.Errorf("ordered for this disk: %t; the directory: %v; the copies: %v", isThisDisk, err, vs.Copies)
			}
		})
	}
}
