package scaling_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/canary"
)

// suspect makes the new version's errors concentrate on a node, without a verdict.
func (w *world) suspect(node string) {
	w.proxies.override = func(f *canary.Finding) { f.Harm, f.Suspicion, f.Node = canary.HarmUnknown, "it fails", node }
}

func TestWatchComparesOnTheSuspectNode(t *testing.T) {
	for _, node := range []string{"n1", "n2", "n3"} {
		w := watched(t, quick)
		w.suspect(node)
		w.untilWatch(fsm.WatchComparing, "it fails")
		w.run(4 * time.Second)
		if got := w.controls()[0].Node; got != node {
			t.Errorf("the errors are on %s, and the control on %s", node, got)
		}
	}
}

func TestWatchMovesItsControlToTheSuspectNode(t *testing.T) {
	w := watched(t, quick)
	other := "n1"
	if w.untilControlServes().Node == other {
		other = "n2"
	}

	w.suspect(other)
	w.untilWatch(fsm.WatchWatching, "the errors are on node "+other)
	w.untilWatch(fsm.WatchComparing, "")
	w.run(4 * time.Second)
	if got := w.controls()[0].Node; got != other {
		t.Errorf("the errors are on %s, and the second control on %s", other, got)
	}
}

func TestWatchReportsIfTheSuspectNodeCannotRunAControl(t *testing.T) {
	w := watched(t, quick)
	w.fullDisk = "n2"
	w.suspect("n2")
	w.untilWatch(fsm.WatchReported, "inconclusive")
}

func TestHarmOnOneNodeAfterABlueGreenSwitch(t *testing.T) {
	for _, node := range []string{"n1", "n2", "n3"} {
		w := newWorld(t, 3, blueGreen, judged)
		w.deploy(good)
		w.reaches(fsm.AllTraffic, 3, 3, 0)
		w.suspect(node)
		w.untilWatch(fsm.WatchComparing, "it fails")
		if i, _ := w.State().Instances.Get(w.watch().Instance); i.Node != node {
			t.Errorf("the errors are on %s, and the old instance on %s", node, i.Node)
		}
	}
}

func withService(w *world) { w.hasService = true }

func TestWatchAndTheProblemsOfItsGroup(t *testing.T) {
	const failing, queue, loop = scaling.ProblemErrors, scaling.ProblemQueue, scaling.ProblemLoop
	const passed, reported, named = fsm.WatchPassed, fsm.WatchReported, "no harm was proven, but web is in trouble"
	onlyReports := quickWith(func(u *fsm.Update) { u.AutoRollback = new(false) })
	briefly := onlyReports
	briefly.Watch = new(fsm.Duration(10 * time.Second))

	for name, c := range map[string]struct {
		update fsm.Update
		kind   scaling.ProblemKind
		// begins is counted from the start of the rollout, and lasts from its end.
		begins, lasts time.Duration
		failedBefore  bool

		state       fsm.WatchState
		outcome     string
		hasCompared bool
	}{
		"it has ended":        {quick, failing, 0, 5 * time.Second, false, passed, "no harm was proven; the last comparison", true},
		"a stray error first": {quick, failing, -20 * time.Second, time.Hour, false, passed, named, true},
		"a queue goes on":     {quick, queue, 0, time.Hour, true, passed, named, true},
		"a loop goes on":      {quick, loop, 0, time.Hour, false, reported, "web is in trouble; not rolled back", true},
		"it is older":         {quick, failing, -time.Minute, time.Hour, false, passed, named, false},
		"the usual errors":    {quick, failing, 0, time.Hour, true, passed, named, false},
		"at one instance":     {quick, scaling.ProblemInstance, 0, time.Hour, true, passed, named, false},
		"no comparison":       {onlyReports, failing, 0, time.Hour, false, reported, "web is in trouble; not rolled back", false},
		"the rollout's own":   {onlyReports, failing, 0, 35 * time.Second, false, passed, "no sign of harm", false},
		"too early to report": {briefly, failing, 0, time.Hour, false, passed, named, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := watched(t, c.update, withService)
			w.proxies.override = func(f *canary.Finding) { f.FailedBefore = c.failedBefore }
			w.problems = []scaling.Problem{{Kind: c.kind, Message: "web is in trouble", Since: w.rollout().StartedAt.Add(c.begins)}}
			if c.lasts < time.Hour {
				w.run(c.lasts)
				w.problems = nil
			}

			w.untilWatch(c.state, c.outcome)
			if got := w.watch().Comparisons; (got > 0) != c.hasCompared {
				t.Errorf("it has made %d comparisons", got)
			}
		})
	}
}

func TestWatchReportsALoopWithoutTraffic(t *testing.T) {
	w := watched(t, quick)
	w.problems = []scaling.Problem{{Kind: scaling.ProblemLoop, Message: "web is in a loop", Since: w.now}}
	w.untilWatch(fsm.WatchReported, "no traffic to compare")
	w.want("comparisons", w.watch().Comparisons, 0)
}

func TestALoopOnOneNodeLeavesTimeForAVerdictOnMemory(t *testing.T) {
	w := watched(t, quick)
	w.kill(w.in(fsm.Running)[0])
	w.problems = []scaling.Problem{{Kind: scaling.ProblemLoop, Message: "web is in a loop", Since: w.now}}

	w.run(time.Minute)
	if watch := w.watch(); watch.State != fsm.WatchWatching {
		t.Fatalf("the watch has not waited: %+v", watch)
	}
	w.untilWatch(fsm.WatchReported, "no traffic to compare")
}

func TestComparisonWaitsForANewLeadersProblems(t *testing.T) {
	w := watched(t, quick)
	w.untilControlServes()
	w.awaitsProblems = true
	w.proxies.override = func(f *canary.Finding) { f.Harm = canary.HarmNone }

	w.run(12 * time.Second)
	if watch := w.watch(); watch.State != fsm.WatchComparing {
		t.Fatalf("the watch has not waited: %+v", watch)
	}
	w.awaitsProblems = false
	w.untilWatch(fsm.WatchWatching, "")
}

func TestWatchWaitsForANewLeadersProblems(t *testing.T) {
	w := watched(t, quick)
	w.awaitsProblems = true
	w.want("seconds of the watch", int(w.untilWatch(fsm.WatchPassed, "").Seconds()), 160)
}

func TestProblemsAreGatheredOnlyWhileVersionsAreCompared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := fsmtest.New()
		c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
		c.Group("web", &fsm.Service{})
		diagnose := func(context.Context) (map[string][]scaling.Problem, map[string][]string) {
			return map[string][]scaling.Problem{"web": {{}}}, nil
		}
		r := scaling.NewReconciler(scaling.ReconcilerConfig{Problems: diagnose}, c, nil)

		expect := func(groups int, wantAwaited bool) {
			t.Helper()
			if problems, areAwaited := r.CurrentProblems(); len(problems) != groups || areAwaited != wantAwaited {
				t.Errorf("the problems are %v; awaited: %t", problems, areAwaited)
			}
		}
		expect(0, true)

		stop := loops(t, r.GatherProblems)
		defer stop()
		elapse(time.Second)
		expect(0, false)

		c.BeginRollout("web")
		elapse(5 * time.Second)
		expect(1, false)
	})
}
