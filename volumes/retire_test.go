package volumes_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/volumes"
)

// serveWithBackupCommands launches an instance of a version that can load a dump, and returns its directory.
func (w *world) serveWithBackupCommands(id string) volumes.Identity {
	dumped := template("1")
	dumped.Template.Backup = &fsm.BackupCommands{Dump: []string{"/dump"}, Restore: []string{"/load"}}
	w.Must(dumped, fsm.PutGroup{Group: fsm.Group{Name: "db", Template: "db", Version: 2, MinSize: 1, MaxSize: 1, Desired: 1}})

	w.launch(id)
	w.want(id, fsm.Running, "")
	_, dir := w.volume()
	return dir
}

func (w *world) beginRestore() {
	vs, _ := w.volume()
	w.Must(fsm.CommitBackup{Backup: "b", Attempt: "a", Loads: []fsm.PlannedLoad{{Group: "db", Replaces: vs.DataID()}}})
}

func TestAnInstanceKeepsItsDirectoryUntilItHasStopped(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		old := w.serveWithBackupCommands("slow")
		rows := filepath.Join(w.driver.spec("slow").Mounts.Dir, "data", "rows")

		w.beginRestore()
		w.launch("next")
		w.pass(30 * time.Second)
		w.wantNoLaunch("next")
		must(t, os.WriteFile(rows, []byte("saved on the stop signal"), 0o600))
		must(t, w.store.Check(old))

		w.pass(time.Minute)
		w.want("next", fsm.Running, "")
		wantError(t, w.store.Check(old), "is retired")
		_, err := os.Stat(rowsOf(w.store, old))
		must(t, err)
	})
}

func TestACopyOfADisabledDriverIsRetired(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		old := w.serveWithBackupCommands("i1")
		w.end("i1")
		w.sweep()

		w.drivers = nil
		w.restart()
		w.beginRestore()
		w.sweep()
		wantError(t, w.store.Check(old), "is retired")
	})
}

// replaceByRestore returns the retired directory of a volume with rows, whose group awaits a dump.
func (w *world) replaceByRestore() volumes.Identity {
	old := w.serveWithBackupCommands("i1")
	must(w.t, os.WriteFile(rowsOf(w.store, old), []byte("1"), 0o600))

	w.beginRestore()
	w.launch("loading")
	w.sweep()
	wantError(w.t, w.store.Check(old), "is retired")
	return old
}

func TestARolledBackVolumeServesAlsoAfterAReboot(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		old := w.replaceByRestore()
		_, loaded := w.volume()

		w.reboot(func() { w.Must(fsm.RollBackLoad{Group: "db", Attempt: "a"}) })
		w.launch("back")
		w.want("back", fsm.Running, "")
		if got := w.driver.spec("back").Mounts.Volumes[0].Dir; got != w.store.DataDir(old) {
			t.Errorf("the instance runs on %s", got)
		}
		wantError(t, w.store.Check(loaded), "does not exist")
	})
}

func TestARetiredCopyOnAnOldDiskIsHeldWhenItReturns(t *testing.T) {
	inWorld(t, func(_ *testing.T, w *world) {
		w.replaceByRestore()
		w.Must(fsm.FinishLoad{Group: "db"})

		w.reboot(func() {
			w.Must(fsm.RevertVolumes{Group: "db"})
			w.hold()
		})
		w.wantHeld()
	})
}
