package scaling_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
)

// ward is the group web with a health check, its agents and a reconciler.
type ward struct {
	*cluster
	t      *testing.T
	agents *agents
	// first are its first instances, all healthy.
	first []string
}

func inWard(t *testing.T, g fsm.PutGroup, test func(*ward)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &ward{cluster: newCluster(), t: t}
		w.agents = &agents{c: w.cluster, sick: map[string]bool{}, slow: startUp}
		w.fleet(t)

		app := template("app", 0.1)
		app.Template.HealthCheck = &httpCheck
		w.must(t, app, g)

		loops(t, w.agents.run, w.reconciler(t, scaling.ReconcilerConfig{}, fsmtest.Term))
		elapse(time.Minute)

		for id := range w.State().InstancesOf("web") {
			w.first = append(w.first, id)
		}
		test(w)
	})
}

func (w *ward) fail(ids ...string) {
	w.with(func() {
		for _, id := range ids {
			w.agents.sick[id] = true
		}
	})
}

// expect checks how many of the first instances still run, and how many others are active.
func (w *ward) expect(when string, old, replacements int) {
	w.t.Helper()
	_, active, _ := tally(w.State(), "web")

	running := 0
	for _, id := range w.first {
		if i, exists := w.State().Instances.Get(id); exists && i.State == fsm.Running {
			running++
		}
	}
	if running != old || active-running != replacements {
		w.t.Fatalf("%s: %d old instances and %d replacements, want %d and %d", when, running, active-running, old, replacements)
	}
}

func TestMassFailureIsReplacedLikeARollout(t *testing.T) {
	for _, maxSize := range []int{4, 20} {
		t.Run(fmt.Sprint("max=", maxSize), func(t *testing.T) {
			inWard(t, group("web", 4, 1, maxSize), func(w *ward) {
				w.fail(w.first...)
				elapse(startUp - time.Second)
				w.expect("while the first replacement starts", 4, 1)

				elapse(10 * time.Second)
				w.expect("while it bakes", 4, min(maxSize-3, 2))

				elapse(3 * time.Minute)
				w.expect("in the end", 0, 4)
			})
		})
	}
}

func TestFirstOfAMassFailureIsNotStopped(t *testing.T) {
	inWard(t, group("web", 3, 3, 3), func(w *ward) {
		for _, id := range w.first {
			w.fail(id)
			elapse(2 * time.Second)
		}
		w.expect("after one round of checks", 3, 1)

		w.with(func() { clear(w.agents.sick) })
		elapse(time.Minute)
		w.expect("once they have recovered", 3, 0)
	})
}

func TestSingleFailureAtTheMaximumStopsFirst(t *testing.T) {
	inWard(t, group("web", 3, 3, 3), func(w *ward) {
		w.fail(w.first[0])
		elapse(4 * time.Second)
		w.expect("after one round of checks", 2, 1)
	})
}

func TestReplacementsThatFailTooAreLaunchedOnceAMinute(t *testing.T) {
	inWard(t, group("web", 3, 3, 3), func(w *ward) {
		before := w.proposed("LaunchInstances")
		for range 5 * 60 {
			for id := range w.State().InstancesOf("web") {
				w.fail(id)
			}
			elapse(time.Second)
		}

		if n := w.proposed("LaunchInstances") - before; n < 4 || n > 6 {
			t.Errorf("%d launches in 5 minutes", n)
		}
	})
}

func TestMassFailureWaitsForALinkedGroup(t *testing.T) {
	inWard(t, group("web", 3, 3, 9), func(w *ward) {
		db, app := describe(part{name: "db"}), template("app", 0.1)
		db.Templates[0].Template.Resources.CPU = 1000 // no node can run it
		app.Template.HealthCheck, app.Template.Links = &httpCheck, []fsm.Link{{Group: "db"}}
		w.must(w.t, db.Templates[0], db.Groups[0], app, group("web", 3, 3, 9))
		elapse(3 * time.Minute)

		w.first = nil
		for id, i := range w.State().InstancesOf("web") {
			if i.Serves() {
				w.first = append(w.first, id)
			}
		}
		w.fail(w.first...)
		elapse(5*time.Minute - time.Second)
		w.expect("while the linked group may be the cause", 3, 0)

		elapse(3 * time.Second)
		w.expect("after the pause", 3, 1)

		elapse(3 * time.Minute)
		w.expect("once a replacement has helped", 0, 3)
	})
}

func TestMassFailureDoesNotSlowAScaleOut(t *testing.T) {
	inWard(t, group("web", 8, 1, 20), func(w *ward) {
		w.fail(w.first...)
		elapse(time.Second)
		w.expect("before", 8, 2)

		w.must(w.t, fsm.SetDesired{Group: "web", To: 15})
		elapse(time.Second)
		w.expect("after", 8, 8)
	})
}

func TestScaleOutWhoseStartsFailInAMassFailureMakesOneTrialAMinute(t *testing.T) {
	inWard(t, group("web", 4, 1, 9), func(w *ward) {
		w.with(func() { w.agents.startsFail = true })
		w.fail(w.first...)
		w.must(w.t, fsm.SetDesired{Group: "web", To: 9})

		elapse(time.Second)
		w.expect("at first", 4, 5)

		launched := map[string]bool{}
		for range 20*60 - 10 {
			elapse(time.Second)
			for id := range w.State().InstancesOf("web") {
				launched[id] = true
			}
		}
		if later := len(launched) - 9; later != 19 {
			t.Errorf("%d more launches in 20 minutes, want 19", later)
		}

		w.with(func() {
			w.agents.startsFail = false
			clear(w.agents.sick)
		})
		elapse(time.Second)
		w.expect("as soon as the cause is gone", 4, 5)
	})
}

func TestAFaultyNodeDoesNotSlowAScaleOutInAMassFailure(t *testing.T) {
	inWard(t, group("web", 4, 1, 9), func(w *ward) {
		w.fail(w.first...)
		elapse(time.Second)
		for id, i := range w.State().InstancesOf("web") {
			if i.State == fsm.Starting {
				node, _ := w.State().Nodes.Get(i.Node)
				report := fsm.InstanceReport{ID: id, State: fsm.Failed, Reason: "the engine is down", NodeFault: true}
				w.must(w.t, fsm.ReportInstances{Node: i.Node, NodeIncarnation: node.Incarnation, Reports: []fsm.InstanceReport{report}})
			}
		}

		w.must(w.t, fsm.SetDesired{Group: "web", To: 7})
		elapse(3 * time.Second)
		w.expect("the scale-out and a replacement", 4, 4)
	})
}

func TestOneGoodStartEndsTheTrialsOfAMassFailure(t *testing.T) {
	inWard(t, group("web", 4, 1, 9), func(w *ward) {
		w.with(func() { w.agents.startsFail = true })
		w.fail(w.first...)
		w.must(w.t, fsm.SetDesired{Group: "web", To: 7})
		elapse(startUp + time.Second)

		w.with(func() { w.agents.startsFail = false })
		elapse(time.Minute - startUp)
		w.expect("while the trial launch starts", 4, 1)

		elapse(startUp + time.Second)
		w.expect("once it is healthy: the scale-out and a replacement", 4, 4)
	})
}

// TestMassFailureWithoutASurge: a group that allows none must still be repaired.
func TestMassFailureWithoutASurge(t *testing.T) {
	stopsFirst := group("web", 4, 4, 4)
	stopsFirst.Group.Update = fsm.Update{MaxSurge: new(0), MaxUnavailable: 1}

	inWard(t, stopsFirst, func(w *ward) {
		w.fail(w.first...)
		elapse(startUp + 5*time.Second)
		w.expect("while the first replacement bakes", 3, 1)

		elapse(3 * time.Minute)
		w.expect("in the end", 0, 4)
	})
}

func TestInstanceWithVolumesGetsTimeToRecover(t *testing.T) {
	for reason, patience := range map[string]time.Duration{fsm.HealthTimeout: 5 * time.Minute, fsm.HealthFlapping: 5 * time.Minute, "": 0} {
		w := newVolumeWorld(t)
		report := fsm.InstanceReport{ID: w.only().ID, State: fsm.Running, Health: fsm.Unhealthy, HealthReason: reason}
		w.must(t, fsm.ReportInstances{Node: w.home, NodeIncarnation: 1, Reports: []fsm.InstanceReport{report}})

		if patience > 0 {
			w.want("stops within the patience", w.plan(patience - time.Second).Groups[0].Drains, 0)
			w.explains("so it gets 5m0s more to recover")
		}
		w.want("stops after the patience", w.plan(patience).Groups[0].Drains, 1)
	}
}

func TestMassFailureDoesNotSlowAnotherVersion(t *testing.T) {
	inWard(t, group("web", 8, 1, 20), func(w *ward) {
		w.fail(w.first...)
		elapse(time.Second)
		w.expect("before", 8, 2)

		fixed := template("app", 0.2)
		fixed.Template.HealthCheck = &httpCheck
		w.must(w.t, fixed, group("web", 8, 1, 20))
		elapse(time.Second)

		started := 0
		for _, i := range w.State().InstancesOf("web") {
			if i.Version == 3 {
				started++
			}
		}
		if started != 2 {
			w.t.Errorf("%d instances of the new version have started, want the surge of 2", started)
		}
	})
}
