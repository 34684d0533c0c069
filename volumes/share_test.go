package volumes_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func (w *world) deploy(group, version string, mount fsm.VolumeMount) {
	put := template(version)
	put.Template.Name, put.Template.Volumes = group, []fsm.VolumeMount{mount}
	w.Must(put, fsm.PutGroup{Group: fsm.Group{Name: group, Template: group, MaxSize: 1}})
}

func (w *world) launchGuest(id string) {
	w.Must(fsm.LaunchInstances{Group: "web", Term: fsmtest.Term, Launches: []fsm.Launch{{ID: id, Node: "n1"}}})
	synctest.Wait()
}

func inSharingWorld(t *testing.T, test func(*testing.T, *world)) {
	inWorld(t, func(t *testing.T, w *world) {
		w.deploy("db", "2", fsm.VolumeMount{Name: "data", Shared: true})
		w.deploy("web", "1", fsm.VolumeMount{Name: "data", Owner: "db"})
		test(t, w)
	})
}

func TestAGuestStartsAfterTheOwnerAndSeesItsFiles(t *testing.T) {
	inSharingWorld(t, func(t *testing.T, w *world) {
		w.launchGuest("guest")
		w.sweep()
		w.want("guest", fsm.Starting, "group db must start on it first")

		w.launch("owner")
		w.pass(time.Second)
		w.want("guest", fsm.Running, "")
		must(t, os.WriteFile(filepath.Join(w.driver.spec("owner").Mounts.Dir, "data", "rows"), nil, 0o600))
		if !exists(filepath.Join(w.driver.spec("guest").Mounts.Dir, "data", "rows")) {
			t.Error("the guest lacks the file of the owner")
		}

		w.end("owner")
		w.launch("next")
		w.want("next", fsm.Running, "")
		if prepared := w.State().AttachedVolumes("db").PreparedOf("web"); prepared.Release.Template != "web" {
			t.Errorf("the node has fetched %+v for the guest", prepared)
		}
	})
}

func TestAGuestThatWasGivenUpKeepsEverybodyOff(t *testing.T) {
	inSharingWorld(t, func(t *testing.T, w *world) {
		w.launch("owner")
		w.launchGuest("guest")
		w.end("owner")
		w.end("guest")

		w.plantOrphan("slow-guest", "guest")
		w.launch("next")
		w.launchGuest("other")
		w.pass(2 * time.Second)
		w.wantNoLaunch("next")
		w.wantNoLaunch("other")
	})
}

func TestAVolumeThatMayBeEmptyDoesNotGoMissing(t *testing.T) {
	for mayBeEmpty, want := range map[bool]fsm.VolumeState{true: fsm.VolumeReady, false: fsm.VolumeMissing} {
		inWorld(t, func(t *testing.T, w *world) {
			w.deploy("db", "2", fsm.VolumeMount{Name: "data", MayBeEmpty: mayBeEmpty})
			w.launch("i1")

			socket := filepath.Join(w.driver.spec("i1").Mounts.Dir, "data", "socket")
			must(t, os.WriteFile(socket, nil, 0o600))
			w.sweep()
			must(t, os.Remove(socket))
			w.sweep()
			w.wantVolume(want, "")

			w.deploy("db", "3", fsm.VolumeMount{Name: "data", MayBeEmpty: true})
			w.sweep()
			w.wantVolume(fsm.VolumeReady, "")
		})
	}
}

func TestOnlyAnOwnerThatWantsItMayFillAVolume(t *testing.T) {
	for _, noCopy := range []bool{false, true} {
		inSharingWorld(t, func(t *testing.T, w *world) {
			w.deploy("db", "3", fsm.VolumeMount{Name: "data", Shared: true, NoCopy: noCopy})
			mayFill := func(id string) bool {
				w.want(id, fsm.Running, "")
				return w.driver.spec(id).Mounts.Volumes[0].New != nil
			}

			w.launch("owner")
			if mayFill("owner") == noCopy {
				t.Errorf("with noCopy %t, the owner may fill the volume: %t", noCopy, noCopy)
			}

			w.end("owner")
			w.launchGuest("guest")
			w.launch("next")
			if mayFill("guest") || mayFill("next") {
				t.Error("a guest may fill the volume, or its owner while the guest has it mounted")
			}
		})
	}
}
