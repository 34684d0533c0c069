package scaling_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/canary"
)

func atNewestLevel(w *world) {
	w.must(w.t, fsm.RaiseLevel{To: fsm.NewestLevel})
	w.hasService = true
}

// reportOnly is a watch that cannot compare, as after a changed secret.
var reportOnly = quickWith(func(u *fsm.Update) { u.AutoRollback = new(false) })

// failUnderANode makes the node of an instance silent, and lets requests fail.
func (w *world) failUnderANode() {
	w.unresponsive = []string{w.in(fsm.Running)[0].Node}
	w.proxies.outage = true
}

func TestWatchDoesNotBlameAVersionForItsNode(t *testing.T) {
	w := watched(t, reportOnly, atNewestLevel)
	w.failUnderANode()
	w.run(20 * time.Second)
	w.unresponsive = nil
	w.run(90 * time.Second) // the proxies remember the errors
	w.untilWatch(fsm.WatchWatching, "no verdict yet, because node n")

	w.proxies.outage = false
	w.want("seconds until it passes", int(w.untilWatch(fsm.WatchPassed, "").Seconds()), 45)
}

func TestErrorsThatOutlastAnOutageAreReported(t *testing.T) {
	w := watched(t, reportOnly, atNewestLevel)
	w.failUnderANode()
	w.run(20 * time.Second)
	w.unresponsive = nil
	w.want("seconds until the report", int(w.untilWatch(fsm.WatchReported, "worse than before").Seconds()), 135)
}

func TestAnEndlessOutageNeverPassesAVersion(t *testing.T) {
	for name, u := range map[string]fsm.Update{"with comparisons": quick, "without": reportOnly} {
		t.Run(name, func(t *testing.T) {
			u.Deadline = fsm.Duration(time.Minute)
			w := watched(t, u, atNewestLevel)
			w.failUnderANode()
			w.untilWatch(fsm.WatchReported, "the group failed while node n")
		})
	}
}

func TestAnOutageDoesNotExcuseAVersionThatDoesWorse(t *testing.T) {
	w := watched(t, quick, atNewestLevel)
	w.unresponsive = []string{w.in(fsm.Running)[0].Node}
	w.behaves[4] = failsSome
	w.untilWatch(fsm.WatchRolledBack, "worse than the old version")
}

func TestAHarmlessOutagePostponesNothing(t *testing.T) {
	w := watched(t, quick, atNewestLevel)
	w.unresponsive = []string{w.in(fsm.Running)[0].Node}
	w.want("seconds of the watch", int(w.untilWatch(fsm.WatchPassed, "no sign of harm").Seconds()), 100)
}

func TestRolloutWaitsWhileBothVersionsFailInAnOutage(t *testing.T) {
	w := newWorld(t, 3, fsm.Update{Bake: new(fsm.Duration(10 * time.Second))}, judged, atNewestLevel)
	w.failUnderANode()
	w.deploy(good)
	w.run(2 * time.Minute)
	w.want("old instances", len(w.servingOf(w.rollout().From.Version)), 3)

	w.unresponsive, w.proxies.outage = nil, false
	w.until(fsm.RolloutSucceeded)
}

func TestFailedLaunchesAreExcusedOnlyIfTheOldVersionFailsToo(t *testing.T) {
	w := newWorld(t, 3, quick, judged, atNewestLevel)
	w.failUnderANode()
	w.problems = []scaling.Problem{{Kind: scaling.ProblemErrors, Message: "requests are failing", Since: w.now}}
	w.deploy(exits)
	w.run(time.Minute)
	if state := w.rollout().State; state != fsm.RolloutRunning {
		t.Fatalf("the rollout is %s", state)
	}

	w.problems = nil
	w.proxies.override = func(f *canary.Finding) { f.Suspicion = "" }
	w.until(fsm.RolloutRolledBack)
}

// accuse makes the status name an instance that fails its requests.
func (w *world) accuse(i *fsm.Instance) {
	w.problems = []scaling.Problem{{Kind: scaling.ProblemInstance, Instance: i.ID, Since: w.now}}
}

// untilRepaired returns an instance's successor once the instance has stopped serving, and how long that took.
func (w *world) untilRepaired(failing *fsm.Instance) (successor *fsm.Instance, took time.Duration) {
	w.t.Helper()
	w.accuse(failing)
	for ; took < 10*time.Minute; took += time.Second {
		w.tick()
		if row, _ := w.State().Instances.Get(failing.ID); row.Serves() {
			continue
		}
		for _, i := range w.in(fsm.Running) {
			if i.Moves == failing.ID {
				return i, took
			}
		}
	}
	w.t.Fatalf("instance %s is not replaced: %s", failing.ID, w.explain(0))
	return nil, 0
}

// Each tick checks that no plan leaves fewer healthy instances than the size.
func TestFailingInstanceIsReplacedWithGrowingPauses(t *testing.T) {
	w := newWorld(t, 3, quick, atNewestLevel)
	failing := w.in(fsm.Running)[0]

	for _, minutes := range []int{0, 2, 4} {
		successor, took := w.untilRepaired(failing)
		w.want("minutes until the repair", int(took.Round(time.Minute).Minutes()), minutes)
		if successor.Node == failing.Node {
			t.Errorf("the successor is on %s again", failing.Node)
		}
		w.hasActivity("replaces instance " + failing.ID + ", which fails its requests; enough other instances are healthy")
		failing = successor
	}
	w.want("most active", w.most, 4)
}

func TestTheHungInstanceOfAGroupOfOneIsReplaced(t *testing.T) {
	w := newWorld(t, 1, quick, atNewestLevel)
	hung := w.in(fsm.Running)[0]
	w.problems = []scaling.Problem{{Kind: scaling.ProblemInstance, Instance: hung.ID, IsHung: true, Since: w.now}}
	w.run(time.Minute)

	if running := w.in(fsm.Running); len(running) != 1 || running[0].ID == hung.ID {
		t.Errorf("the group has %v", running)
	}
	w.hasActivity("replaces instance " + hung.ID + ", which hangs: its requests for several keys have timed out, and it has responded to none")
}

// The watch ignores such problems if requests have also failed before the rollout.
func TestOnlyAHungInstanceIsReplacedDuringTheWatch(t *testing.T) {
	for _, isHung := range []bool{true, false} {
		w := watched(t, quick, atNewestLevel)
		w.proxies.override = func(f *canary.Finding) { f.FailedBefore = true }
		suspect := w.in(fsm.Running)[0]
		w.problems = []scaling.Problem{{Kind: scaling.ProblemInstance, Instance: suspect.ID, IsHung: isHung, Since: w.now}}
		w.run(time.Minute)

		row, _ := w.State().Instances.Get(suspect.ID)
		if row.Serves() == isHung || w.watch().State != fsm.WatchWatching {
			t.Errorf("hung: %t; the instance is %s, and the watch %s", isHung, row.State, w.watch().State)
		}
	}
}

func TestFailingInstanceThatCannotStartFirstStays(t *testing.T) {
	w := newWorld(t, 3, fsm.Update{MaxSurge: new(0), MaxUnavailable: 1}, atNewestLevel)
	w.accuse(w.in(fsm.Running)[0])
	w.run(time.Minute)
	w.want("instances", w.State().Instances.Len(), 3)
}

// linkedWorld has three instances of web, which link the healthy group db.
func linkedWorld(t *testing.T) *world {
	u := fsm.Update{Bake: new(fsm.Duration(10 * time.Second))}
	return newWorld(t, 3, u, judged, atNewestLevel, func(w *world) {
		db := describe(part{name: "db"})
		db.Groups[0].Group.MinSize, db.Groups[0].Group.Desired = 0, 0
		w.must(t, db.Templates[0], db.Groups[0])
		w.links = []fsm.Link{{Group: "db"}}
	})
}

// loseDatabase leaves db without a healthy instance: it should have one, which no node can run.
func (w *world) loseDatabase() {
	db := describe(part{name: "db"})
	db.Templates[0].Template.Resources.CPU = 1000
	w.must(w.t, db.Templates[0], db.Groups[0], fsm.SetDesired{Group: "db", To: 1})
}

func (w *world) runningOf(version int) int {
	return len(slices.DeleteFunc(w.in(fsm.Running), func(i *fsm.Instance) bool { return i.Group != "web" || i.Version != version }))
}

func TestADatabasesDeathInADeployStopsNoOldInstance(t *testing.T) {
	tier.Require(t, tier.CI)
	w := linkedWorld(t)
	old := w.group().Version
	w.deploy(good)
	w.run(5 * time.Second)

	w.loseDatabase()
	w.run(20 * time.Second) // the new instance has baked before any check fails
	w.want("old instances before the checks fail", w.runningOf(old), 3)

	w.dbDown = true
	w.run(4 * time.Minute)
	w.want("old instances", w.runningOf(old), 3)
	w.want("new instances", w.runningOf(old+1), 1)

	w.run(20 * time.Minute)
	w.want("old instances after a long outage", w.runningOf(old), 3)
}

func TestALinkThatNobodyNeedsDelaysADeployOnlyBriefly(t *testing.T) {
	w := linkedWorld(t)
	w.loseDatabase()
	w.deploy(good)
	w.want("minutes of the rollout", int(w.until(fsm.RolloutSucceeded).Minutes()), 1)
}

func TestAScaleInKeepsASurgeWhileALinkedGroupIsDown(t *testing.T) {
	w := linkedWorld(t)
	version := w.group().Version
	w.loseDatabase()
	w.dbDown = true
	w.run(10 * time.Second)

	for _, step := range []struct{ size, running int }{{2, 3}, {1, 2}, {0, 0}} {
		w.must(t, fsm.SetDesired{Group: "web", To: step.size})
		w.run(10 * time.Second)
		w.want(fmt.Sprint("instances at size ", step.size), w.runningOf(version), step.running)
	}
	w.hasActivity("scale-in: desired is 1")
}

func (w *world) hasActivity(cause string) {
	w.t.Helper()
	var causes []string
	for _, a := range w.State().Activities.Backward("web/") {
		causes = append(causes, a.Cause)
	}
	if !slices.Contains(causes, cause) {
		w.t.Errorf("want %q among the activities %q", cause, causes)
	}
}
