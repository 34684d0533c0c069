package scaling_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
)

// untilServing waits until a number of instances of a version serve.
func (w *world) untilServing(version, want int) {
	w.t.Helper()
	for k := 0; len(w.servingOf(version)) != want; k++ {
		w.tick()
		if k > 300 {
			w.t.Fatalf("%d instances of version %d do not serve: %+v", want, version, w.rollout())
		}
	}
}

func (w *world) servingOf(version int) (list []*fsm.Instance) {
	for _, i := range w.in(fsm.Running) {
		if i.Serves() && i.Version == version {
			list = append(list, i)
		}
	}
	return list
}

func TestHarmFailsAPlainDeploy(t *testing.T) {
	for rollsBack, state := range map[bool]fsm.RolloutState{true: fsm.RolloutRollingBack, false: fsm.RolloutFailed} {
		for _, behaviour := range []string{wrong, failsSome, slow} {
			w := newWorld(t, 3, fsm.Update{AutoRollback: &rollsBack}, judged)
			w.deploy(behaviour)
			w.until(state)
			w.says("worse than the old version")

			w.tick()
			w.serving(map[int]int{2: 3})
			w.want("fewest healthy", w.fewest, 3)
		}
	}
}

func TestHarmOfBothVersionsIsNoVerdict(t *testing.T) {
	w := newWorld(t, 3, fsm.Update{}, judged)
	w.proxies.outage = true
	w.deploy(good)
	w.until(fsm.RolloutSucceeded)
}

func TestHarmGoesBeforeSuccess(t *testing.T) {
	w := newWorld(t, 1, quick, judged)
	w.deploy(good)
	w.untilServing(2, 0)

	w.proxies.override = func(f *canary.Finding) { f.Harm, f.Reason = canary.HarmProven, "it fails" }
	w.tick()
	if r := w.rollout(); r.State != fsm.RolloutRollingBack {
		t.Errorf("the rollout is %+v", r)
	}
}

func TestHarmThatIsLikelyHoldsReplacementBriefly(t *testing.T) {
	w := newWorld(t, 2, fsm.Update{}, judged)
	w.proxies.override = func(f *canary.Finding) { f.Harm = canary.HarmLikely }
	w.deploy(good)
	w.run(30 * time.Second)

	w.serving(map[int]int{2: 2, 3: 1})
	w.want("further seconds", int(w.until(fsm.RolloutSucceeded).Seconds()), 36)
}

// A verdict comes when three of six instances are old, or only two.
func TestHarmfulInstancesStopAsFarAsTheOthersCanCarryTheLoad(t *testing.T) {
	for _, k := range []struct {
		behaviour    string
		old, fewest  int
		badAfterPass int
	}{
		{wrong, 3, 3, 0},
		{wrong, 2, 3, 4},
		{failsSome, 3, 6, 3},
	} {
		w := newWorld(t, 6, fsm.Update{}, judged)
		w.deploy(good)
		w.untilServing(2, k.old)
		w.behaves[3] = k.behaviour
		w.until(fsm.RolloutRollingBack)

		w.tick()
		w.want("bad instances after one pass", len(w.servingOf(3)), k.badAfterPass)
		w.until(fsm.RolloutRolledBack)
		w.want("fewest healthy", w.fewest, k.fewest)
	}
}

func TestHarmAfterAWatchDoesNotLeaveOneInstanceAlone(t *testing.T) {
	w := newWorld(t, 10, quick, judged)
	w.deploy(good)
	w.until(fsm.RolloutSucceeded)
	w.behaves[3] = wrong
	w.untilWatch(fsm.WatchRolledBack, "")

	w.until(fsm.RolloutSucceeded)
	w.want("fewest healthy", w.fewest, 5)
	w.serving(map[int]int{2: 10})
}

func TestHarmAfterTheLastCanaryStep(t *testing.T) {
	w := newWorld(t, 3, fsm.Update{Canary: []int{50}, CanaryTime: canarySteps.CanaryTime}, judged)
	w.deploy(good)
	w.untilServing(2, 1)
	w.want("steps passed", w.rollout().Passed, 1)

	w.behaves[3] = failsSome
	w.until(fsm.RolloutRolledBack)
	w.says("worse than the old version")
}

func TestHarmAfterABlueGreenSwitch(t *testing.T) {
	switched := func() *world {
		w := newWorld(t, 3, blueGreen, judged)
		w.deploy(good)
		w.reaches(fsm.AllTraffic, 3, 3, 0)
		return w
	}

	w := switched()
	launches := w.proposed("LaunchInstances")
	w.behaves[3] = wrong
	w.untilWatch(fsm.WatchComparing, "worse than before")
	w.want("instances that get traffic", len(w.pool(fsm.PoolCanary)), 4)
	for _, i := range w.State().MainInstances("web") {
		w.want("the version in DNS", i.Version, 3)
	}
	w.until(fsm.RolloutRollingBack)
	w.want("the share", w.split().Share, 0)
	w.until(fsm.RolloutRolledBack)
	w.want("launches", w.proposed("LaunchInstances"), launches)

	w = switched()
	w.proxies.outage = true
	w.untilWatch(fsm.WatchWatching, "v2 does badly too")
	w.want("instances that get traffic", len(w.pool(fsm.PoolCanary)), 3)
	w.until(fsm.RolloutSucceeded)
	w.proxies.outage = false
	w.behaves[3] = slow
	w.untilWatch(fsm.WatchRolledBack, "")

	w = switched()
	w.proxies.outage = true
	w.untilWatch(fsm.WatchComparing, "")
	w.deploy(good)
	w.serving(map[int]int{3: 3})
}

func TestNoComparisonAfterASwitchWithoutWatch(t *testing.T) {
	unwatched := blueGreen
	unwatched.Watch = new(fsm.Duration)
	w := newWorld(t, 3, unwatched, judged)
	w.deploy(good)
	w.reaches(fsm.AllTraffic, 3, 3, 0)

	w.behaves[3] = wrong
	w.until(fsm.RolloutSucceeded)
	w.want("steps of the watch", w.proposed("AdvanceWatch"), 0)
}

func TestMemoryKillsRollBack(t *testing.T) {
	for size, watch := range map[int]fsm.WatchState{1: fsm.WatchRolledBack, 3: fsm.WatchRolledBack, 7: ""} {
		w := newWorld(t, size, fsm.Update{}) // nobody measures its traffic
		w.deploy(leaks)
		for k := 0; w.group().Version == 3 && k < 200; k++ {
			w.tick()
		}

		outcome := w.rollout().Outcome + w.rollout().Reason
		if w.watch().State != watch || !strings.Contains(outcome, "2 instances ran out of memory") {
			t.Errorf("at size %d the rollout is %+v", size, w.rollout())
		}
	}
}

func TestMemoryKillsThatProveNothing(t *testing.T) {
	killAll := func(w *world) {
		for _, i := range w.in(fsm.Running) {
			w.kill(i)
		}
	}
	withMemory := func(w *world, limit int64) {
		c := template("app", 0.1)
		c.Template.Resources.MemoryMiB = limit
		w.must(t, c)
		w.change(func(g *fsm.Group) { g.Version = 0 })
		w.until(fsm.RolloutSucceeded)
	}
	for name, cause := range map[string]func(*world){
		"one kill": func(w *world) { w.kill(w.in(fsm.Running)[0]) },
		"crashes": func(w *world) {
			for _, i := range w.in(fsm.Running) {
				w.crash(i, false)
			}
		},
		"on one node": func(w *world) {
			for _, i := range w.in(fsm.Running) {
				if i.Node == "n1" {
					w.kill(i)
				}
			}
		},
		"the old version had them": func(w *world) {
			w.kill(w.in(fsm.Running)[0])
			w.run(5 * time.Second)
			w.deploy(good)
			w.until(fsm.RolloutSucceeded)
			w.tick()
			w.want("ended rows, with the old kill", len(w.in(fsm.Stopped, fsm.Failed)), 11)
			killAll(w)
		},
		"only the limit rose": func(w *world) {
			withMemory(w, 64)
			withMemory(w, 128)
			killAll(w)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 12, quickWith(func(u *fsm.Update) { u.MaxSurge = new(6) }))
			w.deploy(good)
			w.until(fsm.RolloutSucceeded)

			cause(w)
			w.run(10 * time.Second)
			if got := w.watch(); got.State != fsm.WatchWatching || got.Comparisons != 0 {
				t.Errorf("the watch is %+v", got)
			}
		})
	}
}

func TestMemoryKillsDoNotRollBackToWhatCannotStart(t *testing.T) {
	w := watched(t, quick)
	w.behaves[3] = neverHealthy
	w.behaves[4] = leaks
	w.untilWatch(fsm.WatchReported, "ran out of memory, which those of v3 did not; not rolled back: an instance of v3 failed to start")
}
