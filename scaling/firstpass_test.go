package scaling_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
)

const (
	neverPassed = "no new instance has passed its traffic check"
	// checkDeadline is longer than the watch of these tests.
	checkDeadline = 3 * time.Minute
)

var untilDeadline = quickWith(func(u *fsm.Update) { u.Deadline = fsm.Duration(checkDeadline) })

// withTrafficCheck gives the next versions a traffic check, which fails until a test reports otherwise.
func withTrafficCheck(w *world) {
	w.trafficCheck = &fsm.HealthCheck{Type: fsm.CheckHTTP, Path: "/ready"}
}

// failingItsCheck returns an idle group whose newest version has just succeeded, without passing its traffic check. It has
// one instance, because the rollout of a larger group would stall.
func failingItsCheck(t *testing.T, u fsm.Update, prepare ...func(*world)) *world {
	w := newWorld(t, 1, u, append([]func(*world){withService, judged}, prepare...)...)
	w.noTraffic = true

	withTrafficCheck(w)
	w.deploy(good)
	w.until(fsm.RolloutSucceeded)
	return w
}

func (w *world) reportTraffic(i *fsm.Instance, result fsm.CheckResult) {
	n, _ := w.State().Nodes.Get(i.Node)
	report := fsm.InstanceReport{ID: i.ID, State: fsm.Running, Traffic: result}
	w.must(w.t, fsm.ReportInstances{Node: i.Node, NodeIncarnation: n.Incarnation, Reports: []fsm.InstanceReport{report}})
}

func (w *world) newInstance() *fsm.Instance {
	for _, i := range w.in(fsm.Running) {
		if i.Version == w.group().Version {
			return i
		}
	}
	w.t.Fatal("no new instance runs")
	return nil
}

func (w *world) reportNotServing() {
	w.problems = []scaling.Problem{{Kind: scaling.ProblemNotServing, Message: "web does not serve", Since: w.now}}
}

// sinceRollout returns the seconds between the end of the watched rollout and the watch's last step.
func (w *world) sinceRollout() int {
	r, _ := w.State().Rollouts.Get(fsm.RolloutKey("web", 2))
	return int(r.Watch.Since.Sub(r.EndedAt).Seconds())
}

func TestAVersionThatNeverPassesItsTrafficCheckIsRolledBack(t *testing.T) {
	w := failingItsCheck(t, untilDeadline)
	w.untilWatch(fsm.WatchComparing, neverPassed)
	w.want("seconds until the control", w.sinceRollout(), 25)

	w.untilWatch(fsm.WatchRolledBack, neverPassed+" within 3m0s, while an instance of v2 serves")
	w.want("seconds until the rollback", w.sinceRollout(), 180)
	w.want("comparisons", w.watch().Comparisons, 1)

	w.until(fsm.RolloutSucceeded)
	w.serving(map[int]int{2: 1})
}

func TestWaitingRequestsStartTheControlAtOnce(t *testing.T) {
	w := failingItsCheck(t, untilDeadline)
	w.reportNotServing()
	w.untilWatch(fsm.WatchComparing, neverPassed)
	w.want("seconds until the control", w.sinceRollout(), 1)
}

func TestAShortWatchWaitsForTheTrafficCheck(t *testing.T) {
	u := untilDeadline
	u.Watch = new(fsm.Duration(time.Second))
	failingItsCheck(t, u).untilWatch(fsm.WatchRolledBack, neverPassed)
}

func TestASlowWarmUpPassesTheWatch(t *testing.T) {
	for name, rollsBack := range map[string]bool{"with a control": true, "without one": false} {
		t.Run(name, func(t *testing.T) {
			u := untilDeadline
			u.AutoRollback = &rollsBack
			w := failingItsCheck(t, u)
			w.reportNotServing() // it stays, as in a status that is a few seconds old
			w.run(checkDeadline - 10*time.Second)

			w.reportTraffic(w.newInstance(), fsm.CheckPassing)
			w.run(2 * time.Second)
			if watch := w.watch(); watch.State != fsm.WatchPassed || len(w.controls()) > 0 {
				t.Errorf("with %d controls, the watch is %+v", len(w.controls()), watch)
			}
		})
	}
}

func TestAStandbyPassesTheWatch(t *testing.T) {
	w := failingItsCheck(t, untilDeadline, withTrafficCheck)
	w.untilWatch(fsm.WatchPassed, "no sign of harm")
}

func TestAFailingTrafficCheckIsReportedWithoutProof(t *testing.T) {
	t.Run("the old version fails too", func(t *testing.T) {
		w := failingItsCheck(t, untilDeadline, withTrafficCheck)
		w.reportNotServing()
		w.untilWatch(fsm.WatchReported, "the instance of v2 fails its own too")
	})

	t.Run("an obstacle", func(t *testing.T) {
		u := untilDeadline
		u.AutoRollback = new(false)
		w := failingItsCheck(t, u)
		w.untilWatch(fsm.WatchReported, neverPassed+"; not rolled back: autoRollback is false")
		w.want("seconds until the report", w.sinceRollout(), 180)
	})

	t.Run("scaled to zero", func(t *testing.T) {
		w := failingItsCheck(t, untilDeadline)
		w.must(t, fsm.SetDesired{Group: "web", To: 0})
		w.untilWatch(fsm.WatchReported, "scaled to 0")
	})

	t.Run("it has passed once", func(t *testing.T) {
		w := failingItsCheck(t, untilDeadline)
		w.reportTraffic(w.newInstance(), fsm.CheckPassing)
		w.reportTraffic(w.newInstance(), fsm.CheckFailing)
		w.reportNotServing()
		w.untilWatch(fsm.WatchReported, "web does not serve")
	})
}

func TestAnOutagePostponesTheVerdictOnATrafficCheck(t *testing.T) {
	w := failingItsCheck(t, untilDeadline)
	w.run(time.Minute)

	w.unresponsive = []string{w.newInstance().Node}
	w.run(time.Minute)
	w.unresponsive = nil

	w.untilWatch(fsm.WatchRolledBack, neverPassed)
	w.want("seconds until the rollback", w.sinceRollout(), 120+135)
}

func TestTheLastInstanceThatServedIsRemembered(t *testing.T) {
	w := failingItsCheck(t, quickWith(func(u *fsm.Update) { u.Watch = new(fsm.Duration(0)) }))
	w.run(5 * time.Second)

	w.now = w.now.Add(48 * time.Hour)
	w.tick()
	w.want("ended instances", len(w.in(fsm.Stopped)), 1)

	for _, i := range w.in(fsm.Running) {
		w.reportTraffic(i, fsm.CheckPassing)
	}
	w.tick()
	w.want("ended instances", len(w.in(fsm.Stopped)), 0)
}

// Both versions need a database that Paceline does not know. It returns just after the deadline.
func TestAControlThatPassesJustBeforeTheNewVersionProvesNothing(t *testing.T) {
	for want, newPasses := range map[fsm.WatchState]bool{fsm.WatchPassed: true, fsm.WatchRolledBack: false} {
		t.Run(string(want), func(t *testing.T) {
			w := newWorld(t, 2, untilDeadline, withService, judged, withTrafficCheck)
			w.noTraffic = true
			w.reportTraffic(w.newInstance(), fsm.CheckPassing)
			w.deploy(good)
			w.until(fsm.RolloutSucceeded)
			w.run(checkDeadline + 5*time.Second)

			w.reportTraffic(w.controls()[0], fsm.CheckPassing)
			w.run(10 * time.Second)
			w.want("controls", len(w.controls()), 1)

			if newPasses {
				w.reportTraffic(w.newInstance(), fsm.CheckPassing)
			}
			w.untilWatch(want, "traffic check")
		})
	}
}

func TestAGroupThatWakesAfterAWhileMayWarmUp(t *testing.T) {
	w := failingItsCheck(t, untilDeadline)
	w.must(t, fsm.SetDesired{Group: "web", To: 0})
	w.run(checkDeadline - 2*time.Second)

	w.must(t, fsm.SetDesired{Group: "web", To: 1})
	w.run(15 * time.Second)
	w.want("controls", len(w.controls()), 1)

	w.reportTraffic(w.newInstance(), fsm.CheckPassing)
	w.untilWatch(fsm.WatchPassed, "needed time")
}

func TestATrafficCheckThatFailsInMaintenanceIsOnlyReported(t *testing.T) {
	for name, tt := range map[string]struct {
		begins      time.Duration
		comparisons int
	}{"from the start": {0, 0}, "during a comparison": {time.Minute, 1}} {
		t.Run(name, func(t *testing.T) {
			w := failingItsCheck(t, untilDeadline)
			w.run(tt.begins)
			w.must(t, fsm.StartMaintenance{Group: "web"})

			w.untilWatch(fsm.WatchReported, neverPassed+"; not rolled back: the group is in maintenance")
			w.want("seconds until the report", w.sinceRollout(), 180)
			w.want("comparisons", w.watch().Comparisons, tt.comparisons)
		})
	}
}
