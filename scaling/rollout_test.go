package scaling_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// In these tests the first version of the group is 2, and the first one deployed is 3.

func TestRolloutKeepsItsBounds(t *testing.T) {
	for _, k := range []struct {
		size                  int
		update                fsm.Update
		fewest, most, batches int
	}{
		{0, fsm.Update{}, 0, 1, 1},
		{1, fsm.Update{}, 1, 2, 1},
		{6, fsm.Update{}, 6, 7, 6},
		{50, fsm.Update{}, 50, 62, 5},
		{6, fsm.Update{MaxSurge: new(0), MaxUnavailable: 2}, 4, 6, 3},
		{6, fsm.Update{MaxSurge: new(2), MaxUnavailable: 1}, 5, 8, 2},
	} {
		for _, behaviour := range []string{good, exits, neverHealthy, diesLate, fallsIll} {
			t.Run(fmt.Sprintf("%d to %d, %s", k.fewest, k.most, behaviour), func(t *testing.T) {
				w := newWorld(t, k.size, k.update)
				version := 2
				if w.deploy(behaviour); behaviour == good {
					version = 3
					perBatch := 12 * time.Second
					if k.update.Surge(k.size) == 0 {
						perBatch += time.Second // the old instances terminate first
					}
					if took, least := w.until(fsm.RolloutSucceeded), time.Duration(k.batches)*perBatch; took < least || took > least+2*time.Second {
						t.Errorf("it took %s of the cluster's time; starting and baking take %s", took, least)
					}
				} else {
					w.until(fsm.RolloutRolledBack)
					w.says("launches failed")
				}
				w.run(4 * time.Second)
				w.serving(map[int]int{version: k.size})
				w.want("the group's version", w.group().Version, version)
				w.want("fewest healthy", w.fewest, k.fewest)
				w.want("most active", w.most, k.most)
			})
		}
	}
}

// A user stops an old or a new instance, at any second of the first batch. The instance stays draining,
// and each tick checks that no plan relies on it.
func TestRolloutDoesNotRelyOnStoppedInstance(t *testing.T) {
	for name, version := range map[string]int{"old": 2, "new": 3} {
		for after := 3 * time.Second; after <= 14*time.Second; after += time.Second {
			t.Run(fmt.Sprint(name, " after ", after), func(t *testing.T) {
				w := newWorld(t, 3, fsm.Update{})
				w.deploy(good)
				w.run(after)

				running := w.in(fsm.Running)
				stopped := running[slices.IndexFunc(running, func(i *fsm.Instance) bool { return i.Version == version })]
				w.hanging = stopped.Node
				w.must(t, fsm.StopInstances{Instances: []string{stopped.ID}})
				w.run(15 * time.Second)

				w.hanging = ""
				w.until(fsm.RolloutSucceeded)
				w.serving(map[int]int{3: 3})
			})
		}
	}
}

func TestGoodVersionBesideBrokenNode(t *testing.T) {
	for name, breakNode := range map[string]func(*world){
		"full disk": func(w *world) { w.fullDisk = "n1" }, "crashes": func(w *world) { w.crashing = "n1" },
	} {
		for _, size := range []int{1, 6, 40} {
			t.Run(fmt.Sprint(name, size), func(t *testing.T) {
				w := newWorld(t, size, fsm.Update{}, func(w *world) { w.setNode("n1", false) })
				w.setNode("n1", true)
				breakNode(w)
				w.deploy(good)
				w.run(25 * time.Second)
				if failed := len(w.in(fsm.Failed)); failed == 0 || failed > max(2, size/10) {
					t.Errorf("%d launches went to the broken node", failed)
				}
				w.until(fsm.RolloutSucceeded)
				w.want("fewest healthy", w.fewest, size)
			})
		}
	}
}

func TestVersionIsNotJudgedByOneNodeOfTwo(t *testing.T) {
	w := newWorld(t, 3, fsm.Update{MaxSurge: new(3)}, func(w *world) { w.setNode("n1", false); w.setNode("n2", false) })
	w.crashing = "n3"
	w.deploy(good)
	w.tick()
	w.setNode("n1", true)
	w.until(fsm.RolloutSucceeded)
}

func TestRolloutOnOneNode(t *testing.T) {
	w := newWorld(t, 2, fsm.Update{}, func(w *world) { w.setNode("n1", false); w.setNode("n2", false) })
	w.deploy(exits)
	w.until(fsm.RolloutRolledBack)
	w.says("3 of 3 launches failed: exit status 3")
	w.fullDisk = "n3"
	w.deploy(good)
	w.until(fsm.RolloutStalled)
	w.says("no node can start it: no space left")
	w.fullDisk = ""
	w.until(fsm.RolloutSucceeded)
}

func TestNothingIsJudgedWhileOldInstancesAreIll(t *testing.T) {
	w := newWorld(t, 4, fsm.Update{MaxSurge: new(4), Deadline: fsm.Duration(time.Minute)})
	w.dbDown = true
	w.deploy(good)
	w.until(fsm.RolloutStalled)
	w.says("old instances are failing too")
	w.run(time.Minute)
	w.dbDown = false
	w.until(fsm.RolloutSucceeded)
}

func TestGoodVersionReplacesOneThatIsIll(t *testing.T) {
	for _, behaviour := range []string{exits, fallsIll} {
		w := newWorld(t, 4, fsm.Update{})
		w.behaves[2] = behaviour
		w.run(20 * time.Second)
		w.deploy(good)
		w.until(fsm.RolloutSucceeded)
	}
}

func TestRolloutWithFixedPort(t *testing.T) {
	w := newWorld(t, 3, fsm.Update{}, func(w *world) { w.port = 8080 })
	w.deploy(good)
	w.want("seconds until it says so", int(w.until(fsm.RolloutStalled).Seconds()), 1)
	w.says("no node has port 8080 free; to stop an old instance first: paceline group update web --max-unavailable 1")
	w.change(func(g *fsm.Group) { g.Update.MaxUnavailable = 1 })
	for range 60 {
		if w.tick(); w.rollout().State == fsm.RolloutStalled {
			t.Fatalf("it stalls again: %s", w.rollout().Outcome)
		}
	}
	w.serving(map[int]int{3: 3})
	w.deploy(exits) // only one node has room to try it
	w.until(fsm.RolloutRolledBack)
	w.run(5 * time.Second)
	w.serving(map[int]int{3: 3})
	w.want("fewest healthy", w.fewest, 2)
}

func TestRolloutWaitsForAPoolUntilItsDeadline(t *testing.T) {
	w := newWorld(t, 3, fsm.Update{Deadline: fsm.Duration(time.Minute)}, func(w *world) { w.port = 8080 })
	w.hasPool = true
	w.deploy(good)
	w.want("seconds until it stalls", int(w.until(fsm.RolloutStalled).Seconds()), 70)
	w.says("no node has port 8080 free")
}

// Three instances fit, one on each node. A rollout that an early release has begun has no base size.
func TestRolloutOfAGroupThatDoesNotFit(t *testing.T) {
	const advice = "shrink the group from 8 to what fits: paceline group update web --min 3 --max 3"
	w := newWorld(t, 3, fsm.Update{}, func(w *world) {
		w.cluster = newClusterAt(fsm.LevelCanaries)
		w.Clock = func() time.Time { return w.now }
		w.fleet(t)
		w.port = 8080
	})
	w.change(func(g *fsm.Group) { g.MinSize, g.MaxSize, g.Desired = 8, 8, 8 })
	w.deploy(good)
	w.must(t, fsm.RaiseLevel{To: fsm.NewestLevel})
	w.until(fsm.RolloutStalled)
	w.says(advice + " --max-unavailable 1")

	e, err := scaling.Explain(w.State(), "web", w.now, scaling.Limits{}, nil)
	must(t, err)
	why := fsm.Why{Group: "web", Desired: 8}
	policy.ExplainActual(&why, e.Actual(), w.now)
	blocked := strings.Join(why.Blocked, "\n")
	if !strings.HasPrefix(blocked, "5 instances cannot be placed") || !strings.Contains(blocked, "rollout is stalled") {
		t.Errorf("the group is blocked by:\n%s", blocked)
	}

	w.change(func(g *fsm.Group) { g.Update.MaxUnavailable = 1 }) // not enough by itself
	w.run(time.Minute)
	w.serving(map[int]int{2: 3})
	w.says(advice)

	w.change(func(g *fsm.Group) { g.MinSize, g.MaxSize, g.Desired = 3, 3, 3 })
	w.until(fsm.RolloutSucceeded)
	w.serving(map[int]int{3: 3})
}

func TestPausedRolloutScalesWithTheOldVersion(t *testing.T) {
	w := newWorld(t, 4, fsm.Update{})
	w.deploy(good)
	w.tick()
	w.must(t, fsm.PauseRollout{Group: "web"})
	w.change(func(g *fsm.Group) { g.MaxSize, g.Desired = 8, 8 })
	w.run(time.Minute)
	w.serving(map[int]int{2: 7, 3: 1})
	w.must(t, fsm.SetDesired{Group: "web", To: 2})
	w.tick()
	w.serving(map[int]int{2: 1, 3: 1})
	w.must(t, fsm.ResumeRollout{Group: "web"})
	w.until(fsm.RolloutSucceeded)
}

func TestFailedRolloutWaitsWithoutAutoRollback(t *testing.T) {
	w := newWorld(t, 4, fsm.Update{AutoRollback: new(false), MaxUnavailable: 1})
	w.deploy(exits)
	w.until(fsm.RolloutFailed)
	w.run(5 * time.Second)
	launches := w.proposed("LaunchInstances")
	w.run(time.Minute)
	w.want("launches", w.proposed("LaunchInstances"), launches)
	w.serving(map[int]int{2: 4})
	w.behaves[3] = good
	w.must(t, fsm.ResumeRollout{Group: "web"})
	w.until(fsm.RolloutSucceeded)
}

func TestScaleInEndsNoPause(t *testing.T) {
	w := newWorld(t, 4, fsm.Update{})
	w.deploy(good)
	w.tick()
	w.must(t, fsm.PauseRollout{Group: "web"})
	w.dip()
	w.serving(map[int]int{2: 3, 3: 1})
}

func TestScaleInTakesTheFailedVersion(t *testing.T) {
	w := newWorld(t, 4, fsm.Update{AutoRollback: new(false)})
	w.deploy(good)
	w.run(15 * time.Second)
	w.must(t, fsm.AdvanceRollout{Group: "web", Term: fsmtest.Term, Revision: fsm.AnyRevision, State: fsm.RolloutFailed})
	w.dip()
	w.serving(map[int]int{2: 4})
}

// dip shrinks the group to one instance for a while.
func (w *world) dip() {
	for _, size := range []int{1, w.group().Desired} {
		w.must(w.t, fsm.SetDesired{Group: "web", To: size})
		w.run(30 * time.Second)
	}
}

func TestNothingStopsForVersionThatFitsNowhere(t *testing.T) {
	w := newWorld(t, 1, fsm.Update{MaxUnavailable: 1})
	w.must(t, template("app", 100))
	w.change(func(g *fsm.Group) { g.Version = 0 })
	w.until(fsm.RolloutStalled)
	w.says("no node has 100 cores free")
	w.serving(map[int]int{2: 1})
}

func TestClosedGroupTriesVersionWhenItOpens(t *testing.T) {
	w := newWorld(t, 1, fsm.Update{})
	w.change(func(g *fsm.Group) { g.MaxSize, g.Desired = 0, 0 })
	w.deploy(exits)
	w.until(fsm.RolloutStalled)
	w.says("to test it: paceline group update web --max 1")
	w.change(func(g *fsm.Group) { g.MaxSize, g.Desired = 2, 2 })
	w.until(fsm.RolloutRolledBack)
	w.serving(map[int]int{2: 2})
}

func TestRollingBackSaysWhenItIsStuck(t *testing.T) {
	w := newWorld(t, 1, fsm.Update{MaxUnavailable: 1})
	w.deploy(good)
	w.until(fsm.RolloutSucceeded)
	w.deploy(exits)
	w.behaves[3] = exits
	if w.run(time.Minute); w.rollout().State != fsm.RolloutRollingBack || !w.rollout().NeedsPerson() {
		t.Fatalf("nothing serves, and the rollout is %+v", w.rollout())
	}
	w.behaves[3] = good
	w.until(fsm.RolloutRolledBack)
	if _, err := w.Propose(t.Context(), fsm.RollBackGroup{Group: "web"}); fsm.KindOf(err) != fsm.Conflict {
		t.Errorf("a rollback that comes too late gives %v", err)
	}
}

func TestInstanceThatDoesNotEnd(t *testing.T) {
	w := newWorld(t, 3, fsm.Update{})
	w.hanging = "n1"
	w.deploy(good)
	w.until(fsm.RolloutStalled)
	w.says("is not stopping; check the log of node n1")
	ill := w.in(fsm.Running)[0]
	w.report("", fsm.Unhealthy, "", ill)
	w.want("launches of both sides beside it", w.plan(0).Groups[0].Launches, 2)
	w.hanging = ""
	w.until(fsm.RolloutSucceeded)
}

// An old instance may wait for its requests for as long as its template says.
func TestALongDrainDoesNotStallARollout(t *testing.T) {
	w := newWorld(t, 1, fsm.Update{})
	patient := w.version(good)
	patient.Template.Stop = &fsm.Stop{Drain: fsm.Duration(10 * time.Minute)}
	w.must(t, patient)
	w.change(func(g *fsm.Group) { g.Version = 0 })
	w.until(fsm.RolloutSucceeded)

	w.hanging = w.in(fsm.Running)[0].Node
	w.deploy(good)
	took := w.until(fsm.RolloutStalled)

	w.says("is not stopping")
	if took < 10*time.Minute {
		t.Errorf("the rollout stalled after %s, within the drain", took)
	}
}

func TestBackMeansTheLastGoodVersion(t *testing.T) {
	w := newWorld(t, 6, fsm.Update{})
	w.deploy(good)
	w.run(30 * time.Second) // half-way
	w.deploy(exits)
	w.until(fsm.RolloutRolledBack)
	w.serving(map[int]int{2: 6})
	w.want("fewest healthy", w.fewest, 6)
	w.want("most active", w.most, 7)
}

func TestRollbackSkipsBakeAndIsNeverGivenUp(t *testing.T) {
	w := newWorld(t, 2, fsm.Update{})
	for range 2 {
		w.deploy(good)
		w.until(fsm.RolloutSucceeded)
	}
	w.must(t, fsm.RollBackGroup{Group: "web"})
	if took := w.until(fsm.RolloutSucceeded); took >= 10*time.Second {
		t.Errorf("it took %s of the cluster's time", took)
	}
	w.behaves[2] = exits
	w.must(t, fsm.RollBackGroup{Group: "web"})
	w.until(fsm.RolloutStalled)
	w.serving(map[int]int{3: 2})
	if g := w.group(); w.State().LastGood(&g).Version != 3 {
		t.Error("the way back is a version that no longer starts")
	}
	w.behaves[2] = good
	w.until(fsm.RolloutSucceeded)
	w.serving(map[int]int{2: 2})
}

func TestTenGoodVersionsAreKept(t *testing.T) {
	w := newWorld(t, 1, fsm.Update{Bake: new(fsm.Duration(0))})
	for range 20 {
		w.deploy(good)
		w.until(fsm.RolloutSucceeded)
	}
	for range 15 {
		w.deploy(exits)
		w.until(fsm.RolloutRolledBack)
		w.must(t, fsm.RestartGroup{Group: "web"})
		w.until(fsm.RolloutSucceeded)
	}
	if _, err := w.Propose(t.Context(), fsm.RollBackGroup{Group: "web", Version: 5}); fsm.KindOf(err) != fsm.NotFound || w.State().Rollouts.Len() > 20 {
		t.Errorf("%d rollouts are kept, and going far back gives: %v", w.State().Rollouts.Len(), err)
	}
	for version := 21; version > 12; version-- {
		w.must(t, fsm.RollBackGroup{Group: "web"})
		w.until(fsm.RolloutSucceeded)
		w.serving(map[int]int{version: 1})
	}
}

func TestNewSecretIsTakenBack(t *testing.T) {
	w := newWorld(t, 2, fsm.Update{})
	set := func(value string) { w.must(t, fsm.PutSecret{Secret: "db", Key: "k", Sealed: []byte(value)}) }
	gets := func(want string) {
		t.Helper()
		for _, i := range w.in(fsm.Running) {
			if s, err := w.State().SecretFor(i, "db"); err != nil || string(s.Sealed) != want {
				t.Errorf("an instance of rollout %d gets %+v, want %q: %v", i.Rollout, s, want, err)
			}
		}
	}
	w.must(t, fsm.CloseCluster{Key: make([]byte, 32), DataKey: "k"})
	set("first")
	for range 2 {
		next := w.version(good)
		next.Template.Secrets = map[string]fsm.SecretUse{"DB": {Secret: "db"}}
		w.must(t, next, group("web", 2, 0, 2))
		w.until(fsm.RolloutSucceeded)
	}
	set("wrong")
	set("wrong again")
	w.run(15 * time.Second)
	w.must(t, fsm.RollBackGroup{Group: "web"})
	w.until(fsm.RolloutRolledBack)
	gets("first")
	set("second")
	w.until(fsm.RolloutSucceeded)
	gets("second")
	w.must(t, fsm.RollBackGroup{Group: "web"})
	w.until(fsm.RolloutSucceeded)
	w.serving(map[int]int{3: 2})
	gets("second")
}

func TestInstancesSpreadAgain(t *testing.T) {
	w := newWorld(t, 6, fsm.Update{})
	onReturned := func() (n int) {
		for _, i := range w.in(fsm.Running) {
			if i.Node == "n1" {
				n++
			}
		}
		return n
	}
	w.setNode("n1", false)
	w.run(time.Minute)
	w.setNode("n1", true)
	w.fewest = 6
	w.run(10*time.Minute - time.Second)
	w.want("instances on the node before its time", onReturned(), 0)
	launches := w.proposed("LaunchInstances")
	w.run(5 * time.Minute)
	w.want("instances on the node", onReturned(), 2)
	w.want("moves", w.proposed("LaunchInstances")-launches, 2)
	w.want("fewest healthy", w.fewest, 6)
	w.want("most active", w.most, 7)
}

// An update that began before there were rollouts has no row.
func TestUpdateWithoutARolloutFinishes(t *testing.T) {
	for name, isHalfway := range map[string]bool{"nothing is launched yet": false, "one new instance runs": true} {
		t.Run(name, func(t *testing.T) {
			w := &world{scene: &scene{cluster: newClusterAt(fsm.LevelAudit), t: t, id: newIDs()}, behaves: map[int]string{}}
			w.now, w.Clock = w.State().Time(), func() time.Time { return w.now }
			launchOn := func(node string) {
				w.must(t, fsm.LaunchInstances{Group: "web", Term: fsmtest.Term, Launches: []fsm.Launch{{ID: w.id(), Node: node}}})
				w.scene.settle()
			}
			w.fleet(t)
			w.must(t, group("web", 2, 0, 3))
			launchOn("n1")
			launchOn("n2")
			w.deploy(good)
			if isHalfway {
				launchOn("n3")
			}
			w.want("rollouts", w.State().Rollouts.Len(), 0)

			w.must(t, fsm.RaiseLevel{To: fsm.NewestLevel})
			w.run(time.Minute)
			w.serving(map[int]int{2: 2})

			w.deploy(exits)
			w.until(fsm.RolloutRolledBack)
			w.serving(map[int]int{2: 2})
		})
	}
}

func TestRolloutRules(t *testing.T) {
	fsmtest.CheckRules(t, []fsmtest.Rule{
		{Name: "bake", File: "internal/group/group.go", With: " && !g.Now.Before(ServingSince(i).Add(g.BakeTime()))", Without: ""},
		{Name: "old ones wait", File: "internal/rollout/shares.go", With: "desired-min(step, baked+unavailable)", Without: "desired-step"},
		{Name: "the node's fault", File: "internal/rollout/conclude.go", With: " && !i.NodeFault", Without: ""},
		{Name: "old ones are well", File: "internal/rollout/conclude.go", With: " || !oldIsWell(g) {", Without: " {"},
		{Name: "an outage is excused", File: "internal/rollout/advance.go", With: "c.Excuse = OldIsIll(g)", Without: "c.Excuse = false"},
		{Name: "two nodes", File: "internal/rollout/conclude.go", With: "if isOneNode &&", Without: "if false && isOneNode &&"},
		{Name: "the next launch goes elsewhere", File: "internal/capacity/ledger.go", With: "strikes[n.Name] >= enough", Without: "false"},
	}, "^TestRollout|Version|Judged")
}

func TestGroupThatWasStoppedLongAgoStillTriesItsVersion(t *testing.T) {
	for _, hasService := range []bool{false, true} {
		w := newWorld(t, 0, fsm.Update{}, func(w *world) { w.hasService = hasService })
		w.change(func(g *fsm.Group) { g.Desired = 1 })
		w.run(time.Minute)
		w.serving(map[int]int{2: 1})

		w.change(func(g *fsm.Group) { g.MaxSize, g.Desired = 0, 0 })
		w.run(time.Minute)
		w.now = w.now.Add(2 * time.Hour)
		w.tick()
		if stopped := w.in(fsm.Stopped); len(stopped) > 0 {
			t.Fatalf("%d stopped instances are still on record", len(stopped))
		}

		w.deploy(exits)
		w.until(fsm.RolloutStalled)
	}
}
