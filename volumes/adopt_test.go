package volumes_test

import (
	"os"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
	"github.com/pacelinehq/paceline/volumes"
)

// adoptAfter damages the volume of a running instance, and adopts it.
func (w *world) adoptAfter(damage func(volumes.Identity)) volumes.Identity {
	w.launch("i1")
	_, id := w.volume()
	must(w.t, os.WriteFile(rowsOf(w.store, id), []byte("1"), 0o600))
	w.sweep()

	damage(id)
	w.sweep()
	w.wantVolume(fsm.VolumeMissing, "")

	w.Must(fsm.AdoptVolume{Group: "db", Volume: "data", Node: "n1", ID: id.ID, Generation: id.Generation})
	w.pass(time.Second)
	w.wantVolume(fsm.VolumeReady, "")
	return id
}

func (w *world) removeMarker(id volumes.Identity) { must(w.t, os.Remove(markerOf(w.store, id))) }

func (w *world) removeRows(id volumes.Identity) { must(w.t, os.Remove(rowsOf(w.store, id))) }

func TestAnAdoptionDoesNotHideAUser(t *testing.T) {
	for _, damage := range []func(*world, volumes.Identity){(*world).removeMarker, (*world).removeRows} {
		inWorld(t, func(t *testing.T, w *world) {
			w.adoptAfter(func(id volumes.Identity) { damage(w, id) })

			_, err := w.manager.LockIdle(t.Context(), "db")
			wantError(t, err, "i1 still uses the volume")
		})
	}
}

func TestANodeReportsWhenADirectoryWasAdopted(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.adoptAfter(w.removeRows)
		report, err := w.manager.Volumes(t.Context())
		must(t, err)

		want := w.State().AttachedVolumes("db").Volumes[0].AdoptedAt
		if got := report.Directories[0].AdoptedAt; !got.Equal(want) {
			t.Errorf("adopted at %s, want %s", got, want)
		}
	})
}

func TestAnAdoptionForgetsADisabledDriver(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.adoptAfter(func(volumes.Identity) {
			w.drivers = []driver.Driver{fake.New("docker", fake.Hooks{})}
			w.restart()
		})
	})
}

func TestADirectoryThatIsSwappedAfterAnAdoptionIsMissing(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		inWorld(t, func(t *testing.T, w *world) {
			id := w.adoptAfter(w.removeMarker)

			w.stop()
			must(t, os.WriteFile(markerOf(w.store, id), []byte(`{"format":1,"group":"shop","state":"active"}`), 0o600))
			if restarts {
				w.incarnation++
				w.store = volumes.NewStore(w.store.Root())
				w.Must(fsm.RegisterNode{Node: fsm.Node{Name: "n1", Incarnation: w.incarnation, Drivers: []string{"process"}}})
			}
			w.start()

			w.pass(time.Minute)
			w.wantVolume(fsm.VolumeMissing, "another volume")
		})
	}
}

func TestAnEmptiedDirectoryIsListedAsSuch(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		isEmptied := func() bool {
			view, err := w.manager.Volumes(t.Context())
			must(t, err)
			return view.Directories[0].Emptied
		}

		w.launch("i1")
		if isEmptied() {
			t.Error("a new volume is listed as emptied")
		}

		_, id := w.volume()
		must(t, os.WriteFile(rowsOf(w.store, id), []byte("1"), 0o600))
		w.sweep()
		w.removeRows(id)
		if !isEmptied() {
			t.Error("an emptied volume is not listed as such")
		}
	})
}
