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
	"github.com/pacelinehq/paceline/scaling/canary"
)

var (
	canarySteps = fsm.Update{Canary: []int{5, 25, 100}, CanaryTime: fsm.Duration(30 * time.Second), Deadline: fsm.Duration(time.Minute)}
	blueGreen   = fsm.Update{BlueGreen: true, Keep: new(fsm.Duration(time.Minute))}
	bothStages  = fsm.Update{Canary: []int{50}, CanaryTime: canarySteps.CanaryTime, BlueGreen: true, Keep: blueGreen.Keep}
)

// measure plays the proxies for a second.
func (w *world) measure() map[string]*scaling.Evidence {
	split := w.split()
	if w.evidence.Split != split {
		w.evidence.Tally = canary.Tally{Split: split}
	}
	w.evidence.Nodes = slices.DeleteFunc([]string{"n1", "n2", "n3"}, func(n string) bool { return n == w.silent })
	for pool, side := range map[fsm.Pool]*canary.Side{fsm.PoolCanary: &w.evidence.Canary, fsm.PoolBaseline: &w.evidence.Baseline} {
		list := w.pool(pool)
		for k := 0; k < canary.Cohorts && len(list) > 0 && !w.noTraffic; k++ {
			c, i, took := &side.Cohorts[k], list[k%len(list)], 20*time.Millisecond
			if w.behaves[i.Version] == slow || w.coldStarts && w.now.Sub(i.HealthyAt) < 20*time.Second {
				took *= 10
			}
			if w.behaves[i.Version] == wrong || i.Node == w.silent {
				c.Errors++
			}
			c.Attempts += 5
			c.Latency[canary.LatencyBucket(took)] += 5
		}
	}
	return map[string]*scaling.Evidence{"web": &w.evidence}
}

func (w *world) split() fsm.TrafficSplit { return w.State().TrafficSplit("web") }

// pool returns the instances that serve in a pool.
func (w *world) pool(p fsm.Pool) []*fsm.Instance {
	return slices.DeleteFunc(w.in(fsm.Running), func(i *fsm.Instance) bool { return !i.Serves() || w.split().PoolOf(i) != p })
}

// reaches waits for a share, and checks the pools at the moment when it is set.
func (w *world) reaches(share, stable, canaries, baseline int) {
	w.t.Helper()
	for k := 0; w.split().Share != share; k++ {
		if w.tick(); k > 300 {
			w.t.Fatalf("the share is not %d: %+v", share, w.rollout())
		}
	}
	w.want("stable instances", len(w.pool(fsm.PoolStable)), stable)
	w.want("canaries", len(w.pool(fsm.PoolCanary)), canaries)
	w.want("baseline instances", len(w.pool(fsm.PoolBaseline)), baseline)
}

// onCanary returns a group of six whose new version has just got 5 %.
func onCanary(t *testing.T, behaviour string, prepare ...func(*world)) *world {
	w := newWorld(t, 6, canarySteps, prepare...)
	w.deploy(behaviour)
	w.reaches(5, 6, 1, 1)
	return w
}

func (w *world) crash(i *fsm.Instance, nodeFault bool) {
	n, _ := w.State().Nodes.Get(i.Node)
	w.must(w.t, fsm.ReportInstances{Node: i.Node, NodeIncarnation: n.Incarnation,
		Reports: []fsm.InstanceReport{{ID: i.ID, State: fsm.Failed, Reason: "signal: killed", NodeFault: nodeFault}}})
}

func TestCanarySteps(t *testing.T) {
	for size, canaries := range map[int][2]int{1: {1, 1}, 3: {1, 1}, 21: {2, 6}} {
		w := newWorld(t, size, canarySteps)
		w.coldStarts = true
		w.deploy(good)
		w.reaches(5, size, canaries[0], canaries[0])
		w.run(29 * time.Second)
		w.want("stages passed before their time", w.rollout().Passed, 0)
		w.reaches(25, size, canaries[1], canaries[1])
		w.until(fsm.RolloutSucceeded)
		w.serving(map[int]int{3: size})
		w.want("fewest healthy", w.fewest, size)
	}
}

func TestShareWaitsForReplacementOfStoppedCanary(t *testing.T) {
	w := newWorld(t, 6, canarySteps)
	w.deploy(good)
	w.run(2 * time.Second)

	starting := w.in(fsm.Starting)
	stopped := starting[slices.IndexFunc(starting, func(i *fsm.Instance) bool { return i.Version == 3 })]
	w.hanging = stopped.Node
	w.must(t, fsm.StopInstances{Instances: []string{stopped.ID}})
	w.reaches(5, 6, 1, 1)
}

func TestBadCanaryIsTakenBack(t *testing.T) {
	for behaviour, why := range map[string]string{wrong: "worse than v2", slow: "worse than v2", diesLate: "a canary crashed: exit status 3", fallsIll: "launches failed"} {
		t.Run(behaviour, func(t *testing.T) {
			w := onCanary(t, behaviour)
			stable := fmt.Sprint(w.pool(fsm.PoolStable))
			w.until(fsm.RolloutRollingBack)
			w.says(why)
			if split := w.split(); split.IsZero() || split.Share != 0 || w.rollout().Passed != 0 {
				t.Errorf("with the verdict the split is %+v", split)
			}
			if w.until(fsm.RolloutRolledBack); !w.split().IsZero() || fmt.Sprint(w.pool(fsm.PoolStable)) != stable {
				t.Errorf("the old instances were touched, or a split is left: %+v", w.split())
			}
		})
	}
}

func TestFaultsOfOthersDoNotCondemnACanary(t *testing.T) {
	for name, fault := range map[string]func(*world, *fsm.Instance){
		"its node is lost":         func(w *world, i *fsm.Instance) { w.setNode(i.Node, false) },
		"its node freezes":         func(w *world, i *fsm.Instance) { w.silent = i.Node; w.run(20 * time.Second); w.silent = "" },
		"its successor is cold":    func(w *world, i *fsm.Instance) { w.crash(i, true) },
		"an old one crashes, too":  func(w *world, i *fsm.Instance) { w.crash(i, false); w.crash(w.pool(fsm.PoolStable)[0], false) },
		"the group grows fourfold": func(w *world, _ *fsm.Instance) { w.change(func(g *fsm.Group) { g.MaxSize, g.Desired = 24, 24 }) },
	} {
		t.Run(name, func(t *testing.T) {
			w := onCanary(t, good, func(w *world) { w.coldStarts = true })
			w.run(25 * time.Second)
			fault(w, w.pool(fsm.PoolCanary)[0])
			w.until(fsm.RolloutSucceeded)
		})
	}
}

func TestCanaryWithoutTrafficWaits(t *testing.T) {
	w := onCanary(t, good, func(w *world) { w.noTraffic = true })
	w.until(fsm.RolloutStalled)
	w.says("too few requests")
	w.must(t, fsm.PromoteRollout{Group: "web"})
	w.reaches(25, 6, 2, 2)
	w.until(fsm.RolloutStalled)
	w.noTraffic = false
	w.until(fsm.RolloutSucceeded)
}

func TestPausedCanaryIsStillJudged(t *testing.T) {
	w := onCanary(t, good)
	w.must(t, fsm.PauseRollout{Group: "web"})
	w.run(time.Minute)
	w.want("stages passed", w.rollout().Passed, 0)
	w.behaves[3] = wrong
	w.until(fsm.RolloutRolledBack)
}

func TestBadCanaryWithoutAutoRollbackGetsNoTraffic(t *testing.T) {
	w := onCanary(t, wrong)
	w.change(func(g *fsm.Group) { g.Update.AutoRollback = new(false) })
	w.until(fsm.RolloutFailed)
	w.want("share", w.split().Share, 0)
	w.run(3 * time.Second)
	w.serving(map[int]int{2: 6})
	w.behaves[3] = good
	w.must(t, fsm.ResumeRollout{Group: "web"})
	w.reaches(5, 6, 1, 1)
}

func TestSupersededCanaryLeavesAtOnce(t *testing.T) {
	w := onCanary(t, wrong)
	w.deploy(good)
	w.serving(map[int]int{2: 7})
	w.reaches(5, 6, 1, 1)
}

func TestCanaryWithoutRoom(t *testing.T) {
	w := newWorld(t, 3, canarySteps, func(w *world) { w.port = 8080 })
	w.deploy(good)
	w.want("seconds until it says so", int(w.until(fsm.RolloutStalled).Seconds()), 1)
	w.says("need spare capacity alongside the old instances")
}

func TestBlueGreen(t *testing.T) {
	switched := func() *world {
		w := newWorld(t, 4, blueGreen)
		w.deploy(good)
		w.reaches(100, 4, 4, 0)
		return w
	}
	w := switched()
	for _, size := range []int{6, 2} {
		w.change(func(g *fsm.Group) { g.MaxSize, g.Desired = 6, size })
		w.run(20 * time.Second)
		w.serving(map[int]int{2: size, 3: size})
	}
	w.want("seconds that were left of keep, and the drain", int(w.until(fsm.RolloutSucceeded).Seconds()), 22)

	w = switched()
	w.must(t, fsm.RollBackGroup{Group: "web"})
	w.want("share in the same entry", w.split().Share, 0)
	w.until(fsm.RolloutRolledBack)
	w.want("most active", w.most, 8)

	w = switched() // the next deploy must not send traffic back to the version before
	w.deploy(exits)
	w.serving(map[int]int{3: 4})
	w.until(fsm.RolloutRolledBack)
	w.serving(map[int]int{3: 4})
}

func TestRolloutWaitsForProtection(t *testing.T) {
	w := newWorld(t, 3, fsm.Update{Deadline: fsm.Duration(30 * time.Second)})
	id := w.in(fsm.Running)[0].ID
	w.must(t, fsm.ProtectInstance{Instance: id, Protect: true})
	w.deploy(good)
	w.until(fsm.RolloutStalled)
	w.says("paceline instance unprotect " + id)
	w.must(t, fsm.ProtectInstance{Instance: id, Protect: true, For: fsm.Duration(2 * time.Minute)})
	w.run(119 * time.Second)
	w.serving(map[int]int{2: 1, 3: 3})
	if r := w.rollout(); r.State != fsm.RolloutRunning || !strings.Contains(r.Waiting, id+" is protected until") {
		t.Errorf("while it waits: %+v", r)
	}
	w.until(fsm.RolloutSucceeded)
}

func TestShortStallIsNoVerdict(t *testing.T) {
	w := onCanary(t, slow)
	if w.run(9 * time.Second); w.rollout().State != fsm.RolloutRunning {
		t.Errorf("after nine slow seconds: %+v", w.rollout())
	}
}

// atHalf returns a group of twelve whose new version has just got 50 %, with a switch to follow.
func atHalf(t *testing.T) *world {
	w := newWorld(t, 12, bothStages)
	w.deploy(good)
	w.reaches(50, 12, 6, 6)
	return w
}

// holds lets time pass, and checks that pools never have fewer instances than a number.
func (w *world) holds(d time.Duration, least int, pools ...fsm.Pool) {
	w.t.Helper()
	for range d / time.Second {
		w.tick()
		for _, p := range pools {
			if n := len(w.pool(p)); n < least {
				w.t.Fatalf("pool %d has %d instances, want at least %d", p, n, least)
			}
		}
	}
}

func TestDrainLeavesEachShareItsInstances(t *testing.T) {
	w := atHalf(t)
	w.must(t, fsm.DrainNode{Node: "n1", Drain: true})
	w.holds(25*time.Second, 6, fsm.PoolCanary, fsm.PoolBaseline)
	if slices.ContainsFunc(w.in(fsm.Running), func(i *fsm.Instance) bool { return i.Node == "n1" }) {
		t.Error("the node is not empty")
	}
}

func TestDrainTakesTheIdleSideFirst(t *testing.T) {
	w := newWorld(t, 12, blueGreen)
	w.deploy(good)
	w.run(6 * time.Second)
	w.must(t, fsm.DrainNode{Node: "n1", Drain: true})
	w.reaches(100, 12, 12, 0)
}

func TestSeveralColdCanariesAreNoVerdict(t *testing.T) {
	for behaviour, end := range map[string]fsm.RolloutState{good: fsm.RolloutSucceeded, slow: fsm.RolloutRolledBack} {
		w := atHalf(t)
		w.run(25 * time.Second)
		w.coldStarts, w.behaves[3] = true, behaviour
		for _, i := range w.pool(fsm.PoolCanary)[:4] {
			w.crash(i, true)
		}
		w.until(end)
	}
}

func TestClosedGroupKeepsNoBaseline(t *testing.T) {
	w := onCanary(t, good)
	w.change(func(g *fsm.Group) { g.MaxSize, g.Desired = 0, 0 })
	w.run(3 * time.Second)
	w.serving(map[int]int{})
}

func TestShareBetweenStagesFollowsTheSize(t *testing.T) {
	w := atHalf(t)
	w.must(t, fsm.PromoteRollout{Group: "web"}, fsm.PauseRollout{Group: "web"})
	w.change(func(g *fsm.Group) { g.MaxSize, g.Desired = 20, 20 })
	w.run(15 * time.Second)
	w.reaches(50, 20, 10, 10)
}

func TestDrainWithoutSurgeMovesTheCanary(t *testing.T) {
	w := newWorld(t, 1, fsm.Update{Canary: []int{5}, CanaryTime: canarySteps.CanaryTime, MaxSurge: new(0), MaxUnavailable: 1})
	w.deploy(good)
	w.reaches(5, 1, 1, 1)
	w.must(t, fsm.DrainNode{Node: w.pool(fsm.PoolCanary)[0].Node, Drain: true})
	w.until(fsm.RolloutSucceeded)
}

func TestScaleInKeepsTheCanaries(t *testing.T) {
	w := atHalf(t)
	w.must(t, fsm.SetDesired{Group: "web", To: 4})
	w.holds(5*time.Second, 6, fsm.PoolCanary, fsm.PoolBaseline)
}

func TestShareWaitsForBakeAndBaseline(t *testing.T) {
	for _, k := range []struct {
		update    fsm.Update
		behaviour string
	}{{blueGreen, diesLate}, {canarySteps, good}} {
		w := newWorld(t, 3, k.update)
		w.behaves[2] = neverHealthy
		w.deploy(k.behaviour)
		w.run(7 * time.Second)
		w.want("share", w.split().Share, 0)
	}
}

func TestEvidenceOfAnEarlierMeasurementIsIgnored(t *testing.T) {
	w := onCanary(t, wrong)
	for range 10 {
		w.measure()
	}
	stale := w.measure()
	w.now = w.now.Add(time.Second)
	w.crash(w.pool(fsm.PoolCanary)[0], true)
	for range 2 { // the first pass begins a new measurement
		w.must(t, scaling.Planner{Term: fsmtest.Term, NewID: w.id, Evidence: stale}.Plan(w.State(), w.now).Commands()...)
	}
	w.want("share", w.split().Share, 5)
}

func TestOnlyCrashesUnderTrafficCondemn(t *testing.T) {
	w := onCanary(t, good)
	w.change(func(g *fsm.Group) { g.Update.AutoRollback = new(false) })
	w.crash(w.pool(fsm.PoolCanary)[0], false)
	w.until(fsm.RolloutFailed)
	w.must(t, fsm.ResumeRollout{Group: "web"})
	w.reaches(5, 6, 1, 1)
	w.must(t, fsm.PromoteRollout{Group: "web"})
	w.tick()
	for _, i := range w.in(fsm.Planned) {
		if i.Version == 3 {
			w.crash(i, false)
		}
	}
	w.until(fsm.RolloutSucceeded)
}

func TestOldSideGrowsEvenlyBesideACanary(t *testing.T) {
	w := onCanary(t, good, func(w *world) { w.noTraffic = true })
	for size := 7; size <= 12; size++ {
		w.change(func(g *fsm.Group) { g.MaxSize, g.Desired = size, size })
		w.run(3 * time.Second)
	}
	zones := map[string]int{}
	for _, i := range w.pool(fsm.PoolStable) {
		zones[i.Zone]++
	}
	for zone, n := range zones {
		w.want("old instances in zone "+zone, n, 12/len(zones))
	}
}

func TestNewerRolloutSparesProtectedInstancesAboveMaxSize(t *testing.T) {
	w := onCanary(t, good)
	for _, i := range w.in(fsm.Running) {
		w.must(t, fsm.ProtectInstance{Instance: i.ID, Protect: true, For: fsm.Duration(5 * time.Minute)})
	}
	w.deploy(good)
	w.run(2 * time.Minute)
	w.want("stopped instances", len(w.in(fsm.Stopped)), 0)
	if r := w.rollout(); !strings.Contains(r.Waiting, "is protected until") {
		t.Errorf("it does not say what takes its room: %+v", r)
	}
	w.until(fsm.RolloutSucceeded)
}

func TestSwitchedRolloutSaysThatItsBaselineIsProtected(t *testing.T) {
	w := atHalf(t)
	id := w.pool(fsm.PoolBaseline)[0].ID
	w.must(t, fsm.ProtectInstance{Instance: id, Protect: true})
	w.until(fsm.RolloutStalled)
	w.says("paceline instance unprotect " + id)
	w.must(t, fsm.ProtectInstance{Instance: id})
	w.until(fsm.RolloutSucceeded)
}
