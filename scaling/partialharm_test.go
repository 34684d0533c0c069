package scaling_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/canary"
)

// suspect makes the new version's errors concentrate on a node, without a verdict.
func (w *world) suspect(node string) {
	w.proxies.override = func(f *canary.Finding) { f.Harm, f.Suspicion, f.Node = canary.HarmUnknown, "it fails", node }
}

func (w *world) reportProblem(since time.Time, isErrors bool) {
	w.problems = []scaling.Problem{{Message: "web is in trouble", Since: since, IsErrors: isErrors}}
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

func TestWatchAndTheProblemsOfItsGroup(t *testing.T) {
	onlyReports := quickWith(func(u *fsm.Update) { u.AutoRollback = new(false) })
	briefly := onlyReports
	briefly.Watch = new(fsm.Duration(10 * time.Second))

	for name, c := range map[string]struct {
		update fsm.Update
		// begins is counted from the start of the rollout, and lasts from its end.
		begins, lasts          time.Duration
		isErrors, failedBefore bool

		state       fsm.WatchState
		outcome     string
		hasCompared bool
	}{
		"it has ended":        {quick, 0, 5 * time.Second, true, false, fsm.WatchPassed, "no harm was proven; the last comparison", true},
		"it goes on":          {quick, 0, time.Hour, false, false, fsm.WatchPassed, "no harm was proven, but web is in trouble", true},
		"it is older":         {quick, -time.Minute, time.Hour, true, false, fsm.WatchPassed, "no sign of harm", false},
		"the usual errors":    {quick, 0, time.Hour, true, true, fsm.WatchPassed, "no sign of harm", false},
		"not the usual":       {quick, 0, time.Hour, false, true, fsm.WatchPassed, "web is in trouble", true},
		"no comparison":       {onlyReports, 0, time.Hour, true, false, fsm.WatchReported, "web is in trouble; not rolled back", false},
		"the rollout's own":   {onlyReports, 0, 35 * time.Second, true, false, fsm.WatchPassed, "no sign of harm", false},
		"too early to report": {briefly, 0, time.Hour, true, false, fsm.WatchPassed, "but web is in trouble", false},
	} {
		t.Run(name, func(t *testing.T) {
			w := watched(t, c.update)
			w.proxies.override = func(f *canary.Finding) { f.FailedBefore = c.failedBefore }
			w.reportProblem(w.rollout().StartedAt.Add(c.begins), c.isErrors)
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
