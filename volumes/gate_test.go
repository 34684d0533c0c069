package volumes_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

// No virtual time passes here, so no step waits for a timer.
func TestInstancesFollowEachOtherOnOneVolumeWithoutDelay(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		if exists(w.store.Root()) {
			t.Error("a node without volumes has made their directory")
		}

		w.launch("i1")
		w.wantVolume(fsm.VolumeReady, "")
		w.want("i1", fsm.Running, "")
		must(t, os.WriteFile(filepath.Join(w.driver.spec("i1").Mounts.Dir, "data", "rows"), []byte("1"), 0o600))

		w.end("i1")
		w.want("i1", fsm.Stopped, "INT")
		w.launch("i2")
		w.want("i2", fsm.Running, "")
		if !exists(filepath.Join(w.driver.spec("i2").Mounts.Volumes[0].Dir, "rows")) {
			t.Error("the second instance lacks the file of the first")
		}
	})
}

func TestASlowStartIsNoticedWithoutWaitingForTheInterval(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		checked := template("2")
		checked.Template.HealthCheck = &fsm.HealthCheck{Type: fsm.CheckExec, Command: []string{"/check"}, Interval: fsm.Duration(10 * time.Second)}
		w.Must(checked, fsm.PutGroup{Group: fsm.Group{Name: "db", Template: "db", Version: 2, MaxSize: 1, Service: &fsm.Service{}}})
		health := func() fsm.Health {
			row, err := w.State().Instances.Lookup("i1")
			must(t, err)
			return row.Health
		}

		w.driver.set(func() { w.driver.checkFail = errors.New("starting up") })
		w.launch("i1")
		w.pass(8 * time.Second)
		if got := health(); got != fsm.Unknown {
			t.Fatalf("while it starts, the instance is %s", got)
		}

		w.driver.set(func() { w.driver.checkFail = nil })
		w.pass(300 * time.Millisecond)
		if got := health(); got != fsm.Healthy {
			t.Errorf("300 ms after its start, the instance is %s", got)
		}
	})
}

func TestALaunchWaitsForAnOrphanWhichGetsItsTime(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.launch("i1")
		w.end("i1")
		w.plantOrphan("slow", "i1")

		w.launch("i2")
		w.pass(55 * time.Second) // the default timeout is shorter than the template's minute
		w.want("i2", fsm.Starting, "waiting for its volumes: slow still uses the volume")
		w.wantNoLaunch("i2")

		w.pass(20 * time.Second)
		w.want("i2", fsm.Running, "")
	})
}

func TestAnUnreachableEngineConfirmsNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.launch("i1")
		w.end("i1")
		w.driver.set(func() { w.driver.engineDown = errors.New("no response") })

		_, err := w.manager.LockIdle(t.Context(), "db")
		wantError(t, err, "cannot confirm")

		w.launch("i2")
		w.sweep()
		w.want("i2", fsm.Starting, "cannot confirm that the volume is unused: no response")
		w.end("i2")
		w.want("i2", fsm.Stopped, "")
		w.wantNoLaunch("i2")

		w.launch("i3")
		w.driver.set(func() { w.driver.engineDown = nil })
		w.pass(time.Second)
		w.want("i3", fsm.Running, "")
	})
}

func TestRunsShareTheVolumeWithTheInstance(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.launch("i1")
		w.Must(fsm.StartRun{Group: "db", Command: []string{"/dump"}})
		w.Must(fsm.PlaceRun{Group: "db", Run: 1, Term: fsmtest.Term, ID: "r1", Node: "n1"})
		w.pass(0)
		if len(w.driver.spec("r1").Mounts.Volumes) != 1 {
			t.Fatalf("the run has no volume: %+v", w.State().RunByInstance("r1"))
		}

		w.end("i1")
		_, err := w.manager.LockIdle(t.Context(), "db")
		wantError(t, err, "r1 still uses the volume")

		w.launch("i2")
		w.want("i2", fsm.Running, "")
	})
}

// startJob turns the group into a job, and places the job's run.
func (w *world) startJob(id string) {
	job := template("2")
	job.Template.RunFirst = &fsm.RunSpec{OwnCommand: true}
	w.Must(job, fsm.PutGroup{Group: fsm.Group{Name: "db", Template: "db", Version: 2}})
	w.Must(fsm.PlaceRun{Group: "db", Run: 1, Term: fsmtest.Term, ID: id, Node: "n1"})
	w.sweep()
}

func (w *world) wantRun(id string, want fsm.RunState) {
	w.t.Helper()
	if r := w.State().RunByInstance(id); r.State != want {
		w.t.Fatalf("%s is %s (%s), want %s", id, r.State, r.Reason, want)
	}
}

func TestAJobWaitsForTheServerThatItReplaces(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.launch("server")
		w.startJob("job")
		w.wantNoLaunch("job")

		w.end("server")
		w.pass(time.Second)
		w.wantRun("job", fsm.RunRunning)
	})
}

func TestAJobThatIsRolledBackWhileItWaitsNeverStarts(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.launch("server")
		w.startJob("job")
		w.Must(fsm.RollBackGroup{Group: "db"})
		w.end("server")
		w.sweep()

		w.wantNoLaunch("job")
		r, err := w.State().LookupRun("db", 1)
		must(t, err)
		if r.State != fsm.RunCanceled {
			t.Errorf("the run is %s (%s), want canceled", r.State, r.Reason)
		}
	})
}

func TestARollbackToAServerWaitsForTheJob(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.launch("i1")
		w.pass(time.Minute)
		w.startJob("job")
		w.end("i1")
		w.pass(time.Second)
		w.wantRun("job", fsm.RunRunning)

		w.Must(fsm.RollBackGroup{Group: "db"})
		w.Must(fsm.PutGroup{Group: fsm.Group{Name: "db", Template: "db", Version: 1, MaxSize: 1}})
		w.launch("i2")
		w.sweep()
		w.want("i2", fsm.Starting, "job still uses the volume")
		w.wantNoLaunch("i2")

		w.Must(fsm.StopRun{Group: "db", Run: 1})
		w.pass(time.Second)
		w.want("i2", fsm.Running, "")
	})
}

func TestNothingIsLaunchedUnderTheLock(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.launch("i1")
		w.end("i1")
		unlock, err := w.manager.LockIdle(t.Context(), "db")
		must(t, err)

		w.launch("i2")
		w.sweep()
		w.wantNoLaunch("i2")

		unlock()
		w.pass(0)
		w.want("i2", fsm.Running, "")
	})
}

func TestNothingIsLaunchedOnAnEmptiedVolume(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.launch("i1")
		_, id := w.volume()
		must(t, os.WriteFile(rowsOf(w.store, id), []byte("1"), 0o600))
		w.end("i1")
		must(t, os.Remove(rowsOf(w.store, id)))

		w.launch("i2")
		w.wantVolume(fsm.VolumeMissing, "is empty now")
		w.want("i2", fsm.Failed, "is missing")
		w.wantNoLaunch("i2")

		w.Must(fsm.AdoptVolume{Group: "db", Volume: "data", Node: "n1", ID: id.ID, Generation: id.Generation})
		w.launch("i3")
		w.sweep()
		w.want("i3", fsm.Running, "")
	})
}

func TestADriverWithoutVolumesLaunchesNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.drivers = []driver.Driver{struct{ driver.Driver }{w.driver}}
		w.restart()

		w.launch("i1")
		w.want("i1", fsm.Failed, "has no driver process that supports volumes")
		w.wantNoLaunch("i1")
	})
}

func TestADisabledDriverConfirmsNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.launch("i1")
		w.drivers = []driver.Driver{fake.New("docker", fake.Hooks{})}
		w.restart()

		w.wantVolume(fsm.VolumeMissing, "driver process may still have an instance on it")
		_, err := w.manager.LockIdle(t.Context(), "db")
		wantError(t, err, "is disabled")
	})
}
