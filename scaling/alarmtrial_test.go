package scaling_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

const alarmPeriod = 5 * time.Second

func withShortWatch(g *fsm.Group) { g.Update.Watch = new(fsm.Duration(45 * time.Second)) }

func TestAVersionThatFailsOnlyAlarmsOrOnlyClientsIsRolledBack(t *testing.T) {
	for _, behaviour := range []string{failsAlarms, failsMostAlarms, hangsOnAlarms, returns500, hangs, refuses} {
		for _, size := range tier.Pick([]int{1}, []int{1, 3}, []int{1, 3}) {
			t.Run(fmt.Sprint(behaviour, ",size=", size), func(t *testing.T) {
				for seed := range tier.Seeds(1, 3, 30) {
					w := newAlarmWorld(t, size, 1000, alarmPeriod, uint64(seed))
					w.deploy(behaviour)
					w.finish(fsm.RolloutRolledBack)
				}
			})
		}
	}
}

func TestGoodVersionsRollOutAlthoughSomeAlarmsAlwaysFail(t *testing.T) {
	for name, c := range map[string]struct{ keys, failing int }{
		"one of many": {1000, 1}, "a tenth": {1000, 100}, "the only one": {1, 1}, "all": {30, 30},
	} {
		t.Run(name, func(t *testing.T) {
			w := newAlarmWorld(t, 2, c.keys, alarmPeriod, 1, withShortWatch)
			w.alwaysFails = func(key int) bool { return key < c.failing }
			w.play(10 * time.Second)

			for range tier.Seeds(1, 5, 20) {
				w.deploy(good)
				w.finish(fsm.RolloutSucceeded)
				if r := w.rollout(); !r.JudgedFrom.Equal(r.StartedAt) {
					t.Error("the version has had to hand its shards back")
				}
			}
			w.watchEnd(fsm.WatchPassed)
		})
	}
}

// Their retries soon outnumber all other deliveries.
func TestAlarmsThatBeginToFailUnderBothVersionsHoldNoRollout(t *testing.T) {
	for name, c := range map[string]struct{ keys, failing int }{"a tenth": {1000, 100}, "the only one": {1, 1}} {
		t.Run(name, func(t *testing.T) {
			for seed := range tier.Seeds(1, 3, 30) {
				w := newAlarmWorld(t, 1, c.keys, 0, uint64(seed), withShortWatch)
				w.alwaysFails = func(key int) bool { return key < c.failing }
				w.deploy(good)
				w.awaitHandover()
				w.ringAll()
				w.finish(fsm.RolloutSucceeded)
				w.watchEnd(fsm.WatchPassed)
			}
		})
	}
}

// The old version handles them all, so the second try has none.
func TestAVersionThatFailsAlarmsWhichRingOnceIsRolledBack(t *testing.T) {
	tier.Require(t, tier.CI)
	for _, keys := range []int{5, 30} {
		w := newAlarmWorld(t, 1, keys, 0, 1)
		w.deploy(failsAlarms)
		w.awaitHandover()
		w.ringAll()
		w.finish(fsm.RolloutRolledBack)
		w.says("the new version failed the alarms of most keys")
	}
}

func TestAnAlarmOfTheSecondTryCountsAfterItsProxyHasRestarted(t *testing.T) {
	w := newAlarmWorld(t, 1, 30, 0, 1, func(g *fsm.Group) { g.Update.Bake = new(fsm.Duration(2 * time.Minute)) })
	w.alwaysFails = func(int) bool { return !w.rollout().IsHandedBack() && w.rollout().HandBack.Count == 0 }
	w.deploy(good)
	w.awaitHandover()
	w.ringAll()
	w.play(40 * time.Second)
	if r := w.rollout(); r.IsHandedBack() || r.HandBack.Count != 1 {
		t.Fatalf("the version is not in its second try: %+v", r.RolloutProgress)
	}

	w.ringAll()
	w.play(5 * time.Second)
	clear(w.alarmMeters[:])
	w.finish(fsm.RolloutSucceeded)
}

func TestAVersionThatFailsTheOnlyKeysAlarmIsRolledBack(t *testing.T) {
	w := newAlarmWorld(t, 1, 1, alarmPeriod, 1)
	w.deploy(failsAlarms)
	w.finish(fsm.RolloutRolledBack)
	w.says("the new version failed the alarms of one key")
}

func TestFailedWorkIsCalledByItsKind(t *testing.T) {
	tier.Require(t, tier.CI)
	for kind, name := range map[string]string{"message": "messages", "task": "tasks", "result": "tasks", "close": "closing turns"} {
		w := newAlarmWorld(t, 1, 1, alarmPeriod, 1)
		w.kind = kind
		w.deploy(failsAlarms)
		w.finish(fsm.RolloutRolledBack)
		w.says("the new version failed the " + name + " of one key")
	}
}

func TestAnOutageOfAlarmsRollsNothingBack(t *testing.T) {
	tier.Require(t, tier.CI)
	for _, seconds := range []int{3, 6, 8, 10, 25, 60, 200} {
		for seed := range tier.Seeds(1, 3, 20) {
			t.Run(fmt.Sprint(seconds, "s,", seed), func(t *testing.T) {
				w := newAlarmWorld(t, 1+seed%3, 1000, alarmPeriod, uint64(seed))
				w.perStep = seed % 2
				w.deploy(good)
				w.awaitHandover()
				w.outage, w.outageFrom = returns500, w.now
				w.outageUntil = w.now.Add(time.Duration(seconds)*time.Second + time.Duration(w.rng.IntN(10))*trialStep)
				w.finish(fsm.RolloutSucceeded)
			})
		}
	}
}

func TestAlarmsThatAreNotDueDelayNoRollout(t *testing.T) {
	took := func(keys int) time.Duration {
		w := newAlarmWorld(t, 2, keys, 24*time.Hour, 1)
		began := w.now
		w.deploy(good)
		w.finish(fsm.RolloutSucceeded)
		return w.now.Sub(began)
	}
	if with, without := took(10), took(0); with != without || with > time.Minute {
		t.Errorf("the rollout takes %s with alarms, and %s without", with, without)
	}
}

func TestTheWatchReportsAlarmsThatNoOldVersionCanTry(t *testing.T) {
	t.Run("the group stops first", func(t *testing.T) {
		w := newAlarmWorld(t, 1, 30, alarmPeriod, 1, withShortWatch, func(g *fsm.Group) { g.Update.MaxSurge, g.Update.MaxUnavailable = new(0), 1 })
		w.deploy(failsAlarms)
		w.finish(fsm.RolloutSucceeded)
		w.watchEnd(fsm.WatchReported)
	})

	for _, keys := range []int{1, 30} {
		t.Run(fmt.Sprint(keys, " alarms are due after the rollout"), func(t *testing.T) {
			w := newAlarmWorld(t, 1, keys, 0, 1)
			w.deploy(failsAlarms)
			w.finish(fsm.RolloutSucceeded)
			w.ringAll()
			w.watchEnd(fsm.WatchReported)
		})
	}
}
