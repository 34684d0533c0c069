package scaling_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// layouts returns the sizes of groups, with their numbers of shards.
func layouts() [][2]int {
	all := [][2]int{{2, 16}, {3, 1}, {1, 16}, {6, 48}, {1, 1}}
	return tier.Pick(all[:2], all, all)
}

func inEachLayout(t *testing.T, name string, test func(t *testing.T, size, shards int)) {
	for _, l := range layouts() {
		t.Run(fmt.Sprintf("%s,size=%d,shards=%d", name, l[0], l[1]), func(t *testing.T) { test(t, l[0], l[1]) })
	}
}

func withShardWait(d time.Duration) func(*fsm.Group) {
	return func(g *fsm.Group) { g.Service.RouteByShard.Wait = fsm.Duration(d) }
}

func (w *routedWorld) withTrafficCheck() {
	w.trafficCheck = &fsm.HealthCheck{Type: fsm.CheckHTTP, Path: "/ready"}
}

func (w *routedWorld) wantFewHandovers() {
	w.t.Helper()
	if w.handovers != len(w.owners) || w.failures > 0 {
		w.t.Errorf("%d handovers of %d shards, and %d failed requests", w.handovers, len(w.owners), w.failures)
	}
}

func TestAVersionThatFailsItsKeysIsRolledBack(t *testing.T) {
	limits := map[string]time.Duration{returns500: 15 * time.Second, hangs: 45 * time.Second, refuses: 55 * time.Second, breaksLater: 20 * time.Second}
	for behaviour, limit := range limits {
		inEachLayout(t, behaviour, func(t *testing.T, size, shards int) {
			for seed := range tier.Seeds(1, 1, 30) {
				w := newRoutedWorld(t, size, shards, uint64(seed))
				w.deploy(behaviour)
				took := w.badOwnedUntil()
				w.finish(fsm.RolloutRolledBack)
				if t.Log(took, w.rollout().Outcome); took > limit {
					t.Errorf("seed %d: its keys were served again after %s, want %s at most", seed, took, limit)
				}
			}
		})
	}
}

func TestTheVerdictGivesALowerBoundOfTheFailures(t *testing.T) {
	w := newRoutedWorld(t, 1, 16, 1)
	w.deploy(returns500)
	w.finish(fsm.RolloutRolledBack)

	var counted int
	outcome := w.rollout().Outcome
	_, err := fmt.Sscanf(outcome, "the new version failed or refused at least %d requests", &counted)
	if err != nil || counted == 0 || counted > w.failures {
		t.Errorf("%d requests have failed, but the outcome is %q: %v", w.failures, outcome, err)
	}
}

func TestAVersionIsRolledBackAlthoughItsClientsGiveUpEarly(t *testing.T) {
	for _, behaviour := range []string{hangs, refuses} {
		w := newRoutedWorld(t, 1, 16, 1)
		w.clientTimeout = 3 * time.Second
		w.deploy(behaviour)
		took := w.badOwnedUntil()
		w.finish(fsm.RolloutRolledBack)
		if took > 55*time.Second {
			t.Errorf("a version that %s had its keys for %s", behaviour, took)
		}
	}
}

func TestABlueGreenVersionThatFailsItsKeysIsRolledBack(t *testing.T) {
	for _, behaviour := range []string{returns500, refuses} {
		w := newRoutedWorld(t, 3, 12, 1, func(g *fsm.Group) { g.Update.BlueGreen = true })
		w.deploy(behaviour)
		took := w.badOwnedUntil()
		w.finish(fsm.RolloutRolledBack)
		if took > 55*time.Second {
			t.Errorf("a version that %s had its keys for %s", behaviour, took)
		}
	}
}

func TestAGoodVersionGetsEachShardOnce(t *testing.T) {
	for _, l := range append([][2]int{{3, 10}, {4, 2}, {9, 100}}, layouts()...) {
		t.Run(fmt.Sprint(l), func(t *testing.T) {
			w := newRoutedWorld(t, l[0], l[1], 1)
			for range tier.Seeds(2, 2, 20) {
				w.deploy(good)
				w.finish(fsm.RolloutSucceeded)
				w.wantFewHandovers()
			}
		})
	}
}

func TestAnOldOwnerStaysThroughTheBakeOfItsShards(t *testing.T) {
	inEachLayout(t, "idle", func(t *testing.T, size, shards int) {
		w := newRoutedWorld(t, size, shards, 1)
		w.perStep = 0
		first := w.owners[0]
		w.deploy(good)
		for range 600 {
			if w.play(time.Second); w.instance(first).State != fsm.Running {
				break
			}
		}

		stayed := w.now.Sub(time.UnixMilli(int64(w.State().ShardsOf("rooms")[0].Epoch)))
		if w.owners[0] == first || stayed < 10*time.Second || stayed > 12*time.Second {
			t.Errorf("the old owner stopped %s after the handover to %s", stayed, w.owners[0])
		}
		w.finish(fsm.RolloutSucceeded)
	})
}

func TestAVersionMayLoadForAsLongAsRequestsWait(t *testing.T) {
	tier.Require(t, tier.CI)
	for _, behaviour := range []string{loads, loadsUnfit} {
		inEachLayout(t, behaviour, func(t *testing.T, size, shards int) {
			w := newRoutedWorld(t, size, shards, 1, withShardWait(90*time.Second))
			w.perStep = min(size, 2)
			if behaviour == loadsUnfit {
				w.withTrafficCheck()
			}
			w.deploy(behaviour)
			w.finish(fsm.RolloutSucceeded)
			w.wantFewHandovers()
		})
	}
}

func TestARoughStartIsNoFailure(t *testing.T) {
	w := newRoutedWorld(t, 1, 16, 1)
	w.deploy(roughStart)
	w.finish(fsm.RolloutSucceeded)
	if w.handovers != 16 {
		t.Errorf("%d handovers", w.handovers)
	}
}

func TestAnOutageOfBothVersionsRollsNothingBack(t *testing.T) {
	tier.Require(t, tier.CI)
	for _, outage := range []string{returns500, hangs, refuses} {
		inEachLayout(t, outage, func(t *testing.T, size, shards int) {
			lengths := []int{3, 6, 7, 8, 10, 25, 33, 60, 100, 200}
			for seed := range tier.Seeds(1, 1, 12) {
				for _, seconds := range lengths[(size+seed)%2*5:][:5] {
					w := newRoutedWorld(t, size, shards, uint64(seed))
					w.perStep = min(size, 2)
					w.deploy(good)
					for w.firstHandover.IsZero() {
						w.play(time.Second)
					}

					w.outage, w.outageFrom = outage, w.now.Add(time.Duration(w.rng.IntN(4))*time.Second)
					w.outageUntil = w.outageFrom.Add(time.Duration(seconds)*time.Second + time.Duration(w.rng.IntN(10))*trialStep)
					t.Logf("seed %d: an outage of %d s", seed, seconds)
					w.finish(fsm.RolloutSucceeded)
				}
			}
		})
	}
}

// The new owner cannot save during the outage, so the old one gets the shards just when that ends, and serves them.
func TestAnOutageThatEndsWithTheHandBackGetsASecondTry(t *testing.T) {
	w := newRoutedWorld(t, 1, 16, 1)
	w.deploy(good)
	for w.firstHandover.IsZero() {
		w.play(time.Second)
	}
	w.play(time.Second)
	w.outage, w.outageFrom, w.outageUntil = returns500, w.now, w.now.Add(10*time.Second)

	w.finish(fsm.RolloutSucceeded)
	w.want("handovers", w.handovers, 3*16)
}

func TestAnOutagePassesNoBadVersion(t *testing.T) {
	inEachLayout(t, returns500, func(t *testing.T, size, shards int) {
		w := newRoutedWorld(t, size, shards, 1)
		w.deploy(returns500)
		for w.firstHandover.IsZero() {
			w.play(time.Second)
		}
		w.outage, w.outageFrom, w.outageUntil = returns500, w.now, w.now.Add(3*time.Minute)
		w.finish(fsm.RolloutRolledBack)
	})
}

func TestAUserMayResumeARolloutInWhichBothVersionsFail(t *testing.T) {
	tier.Require(t, tier.CI)
	for size := 1; size <= 2; size++ {
		w := newRoutedWorld(t, size, 16, 1, func(g *fsm.Group) { g.Update.Deadline = fsm.Duration(2 * time.Minute) })
		w.deploy(good)
		for w.firstHandover.IsZero() {
			w.play(time.Second)
		}
		w.outage, w.outageFrom, w.outageUntil = returns500, w.now, w.now.Add(time.Hour)
		w.play(5 * time.Minute)
		w.says("to go on anyway: paceline group resume web")

		w.must(t, fsm.ResumeRollout{Group: "web"})
		w.finish(fsm.RolloutSucceeded)
	}
}

func TestOneBadKeyRollsNothingBack(t *testing.T) {
	for _, keys := range []int{1, 2, 200} { // with one, the bad key has all requests
		inEachLayout(t, fmt.Sprint(keys, " keys"), func(t *testing.T, size, shards int) {
			w := newRoutedWorld(t, size, shards, 1)
			w.keys = keys
			w.deploy(good)
			for w.firstHandover.IsZero() {
				w.play(time.Second)
			}
			w.badKey = "0"
			w.finish(fsm.RolloutSucceeded)
		})
	}
}

func TestOneBadKeyExcusesNoBadVersion(t *testing.T) {
	inEachLayout(t, returns500, func(t *testing.T, size, shards int) {
		w := newRoutedWorld(t, size, shards, 1)
		w.badKey = "0"
		w.deploy(returns500)
		w.finish(fsm.RolloutRolledBack)
	})
}

func TestAMistypedTrafficCheckLeavesTheShardsWithTheOldVersion(t *testing.T) {
	tier.Require(t, tier.CI)
	inEachLayout(t, neverPasses, func(t *testing.T, size, shards int) {
		w := newRoutedWorld(t, size, shards, 1)
		w.perStep = 1
		w.withTrafficCheck()
		w.deploy(neverPasses)
		w.finish(fsm.RolloutRolledBack)
		w.says("the new version has failed its traffic check for 10m0s")
		w.want("failed requests", w.failures, 0)
	})
}

func TestAVersionThatFailsItsTrafficCheckAsAnOwnerIsRolledBack(t *testing.T) {
	inEachLayout(t, neverLoads, func(t *testing.T, size, shards int) {
		w := newRoutedWorld(t, size, shards, 1)
		w.withTrafficCheck()
		w.deploy(neverLoads)
		took := w.badOwnedUntil()
		w.finish(fsm.RolloutRolledBack)
		if took > 55*time.Second {
			t.Errorf("it had its keys for %s", took)
		}
	})
}

func TestAVersionThatPassesOnlyWithShardsRollsOut(t *testing.T) {
	inEachLayout(t, needsShards, func(t *testing.T, size, shards int) {
		w := newRoutedWorld(t, size, shards, 1)
		w.perStep = 1
		w.withTrafficCheck()
		for range 2 {
			w.deploy(needsShards)
			w.finish(fsm.RolloutSucceeded)
			w.want("failed requests", w.failures, 0)
		}
	})
}

func TestShardsAreRevokedOnlyFromAVersionThatHasServedNothing(t *testing.T) {
	w := newRoutedWorld(t, 1, 16, 1)
	w.deploy(good)
	for w.firstHandover.IsZero() {
		w.play(time.Second)
	}
	w.play(2 * time.Second)
	w.behaves[w.group().Version] = returns500 // and it never releases
	for !w.rollout().IsHandedBack() {
		w.play(time.Second)
	}

	w.play(28 * time.Second)
	w.want("handovers within the release timeout", w.handovers, 16)
	w.finish(fsm.RolloutRolledBack)
}

// The group is below its desired size, and each instance needs a node of its own. So the rollout swaps them one by one.
func TestAFullFleetSwapsNoInstanceForAnUnprovenOne(t *testing.T) {
	for behaviour, want := range map[string]fsm.RolloutState{good: fsm.RolloutSucceeded, refuses: fsm.RolloutRollingBack, hangs: fsm.RolloutRollingBack} {
		t.Run(behaviour, func(t *testing.T) {
			w := newRoutedWorld(t, 3, 16, 1)
			w.port = 8080
			w.deploy(good)
			w.finish(fsm.RolloutSucceeded)
			w.change(func(g *fsm.Group) { g.MaxSize = 6 })
			w.must(t, fsm.SetDesired{Group: "web", To: 6})
			w.play(5 * time.Second)

			before := w.in(fsm.Running)
			w.deploy(behaviour)
			w.isFull = true
			w.must(t, node("n4", "a", 8))
			for began := w.now; w.rollout().State == fsm.RolloutRunning && w.now.Sub(began) < 10*time.Minute; {
				w.play(time.Second)
			}

			if r := w.rollout(); r.State != want {
				t.Fatalf("the rollout is not %s: %+v", want, r.RolloutProgress)
			}
			for _, i := range before {
				if behaviour != good && !w.instance(i.ID).Serves() {
					t.Errorf("the old instance %s was stopped", i.ID)
				}
			}
		})
	}
}

func TestAGroupThatStopsFirstHasNoTrial(t *testing.T) {
	w := newRoutedWorld(t, 2, 16, 1, func(g *fsm.Group) { g.Update.MaxSurge, g.Update.MaxUnavailable = new(0), 1 })
	w.deploy(good)
	w.finish(fsm.RolloutSucceeded)
	w.want("instances at once", w.most, 2)
}

func TestADeployDuringATrialKeepsTheVersionThatWorks(t *testing.T) {
	w := newRoutedWorld(t, 1, 16, 1)
	first := w.owners[0]
	w.deploy(refuses)
	w.play(10 * time.Second)
	w.deploy(neverHealthy)
	w.finish(fsm.RolloutRolledBack)
	if w.owners[0] != first {
		t.Errorf("the old instance %s has not got its shards back", first)
	}
}

func TestWithoutARollbackTheOldVersionKeepsTheShards(t *testing.T) {
	w := newRoutedWorld(t, 2, 16, 1, func(g *fsm.Group) { g.Update.AutoRollback = new(false) })
	w.deploy(refuses)
	w.play(time.Minute)
	w.failures = 0
	w.play(2 * time.Minute)
	if r := w.rollout(); r.State != fsm.RolloutFailed || w.failures > 0 {
		t.Errorf("%d requests failed in a rollout that is %s", w.failures, r.State)
	}
}

// TestRandomRolloutsOnShards mixes bad versions with all that users and faults can do. No wait for a shard may last for ever.
func TestRandomRolloutsOnShards(t *testing.T) {
	tier.Require(t, tier.CI)
	for seed := range tier.Seeds(8, 8, 300) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newRoutedWorld(t, 12, []int{1, 5, 48}[seed%3], uint64(seed), func(g *fsm.Group) { g.Update.BlueGreen = seed%4 == 3 })
			w.perStep = 1
			for range 15 {
				if w.disturb(w.rng); w.rng.IntN(4) == 0 {
					w.deploy([]string{returns500, hangs, refuses}[w.rng.IntN(3)])
				}
				w.play(time.Duration(w.rng.IntN(20)) * time.Second)
			}

			w.dbDown, w.fullDisk = false, ""
			w.setNode("n1", true)
			w.setNode("n2", true)
			w.must(t, fsm.SetDesired{Group: "web", To: 3})
			w.deploy(good)
			w.finish(fsm.RolloutSucceeded)
			for n, id := range w.owners {
				if !w.instance(id).Serves() {
					t.Errorf("shard %d is with %+v", n, w.instance(id))
				}
			}
		})
	}
}
