package scaling_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

func (w *world) numWithTraffic() (n int) {
	for _, i := range w.in(fsm.Running) {
		if i.GetsTraffic() {
			n++
		}
	}
	return n
}

// warmUp lets each instance pass its traffic check after a minute, until the newest rollout has succeeded. It returns the
// smallest number of instances that got traffic.
func (w *world) warmUp() (fewest int) {
	fewest = w.numWithTraffic()
	for range 900 {
		for _, i := range w.in(fsm.Running) {
			if i.Traffic == fsm.CheckFailing && w.now.Sub(i.Since) >= time.Minute {
				w.reportTraffic(i, fsm.CheckPassing)
			}
		}
		w.tick()

		fewest = min(fewest, w.numWithTraffic())
		if w.rollout().State == fsm.RolloutSucceeded {
			return fewest
		}
	}
	w.t.Fatalf("the rollout does not end: %+v", w.rollout())
	return 0
}

func TestARolloutWaitsForTheTrafficCheck(t *testing.T) {
	for name, c := range map[string]struct {
		size   int
		update fsm.Update
		fewest int
	}{
		"one instance":      {1, fsm.Update{}, 1},
		"overlapping bakes": {6, fsm.Update{}, 6},
		"stops first":       {3, fsm.Update{MaxSurge: new(0), MaxUnavailable: 1}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, c.size, c.update, served, judged)
			withTrafficCheck(w)
			w.deploy(good)
			w.want("fewest instances with traffic", w.warmUp(), c.fewest)
		})
	}
}

func TestARollbackWaitsForTheTrafficCheck(t *testing.T) {
	w := newWorld(t, 2, fsm.Update{}, withTrafficCheck)
	w.trafficCheck = nil
	w.deploy(good)
	w.until(fsm.RolloutSucceeded)

	w.must(t, fsm.RollBackGroup{Group: "web"})
	w.want("fewest instances with traffic", w.warmUp(), 2)
}

func TestATrafficCheckThatNeverPassesStallsTheRollout(t *testing.T) {
	w := newWorld(t, 2, untilDeadline)
	withTrafficCheck(w)
	w.deploy(good)
	w.until(fsm.RolloutStalled)
	w.run(2 * checkDeadline)

	w.says("has to pass its traffic check")
	w.want("instances with traffic", w.numWithTraffic(), 2)
	w.want("fewest instances with traffic", w.warmUp(), 2)
}

func TestAStalledRolloutKeepsItsLastOldInstance(t *testing.T) {
	stopsFirst := untilDeadline
	stopsFirst.MaxSurge, stopsFirst.MaxUnavailable = new(0), 1

	blip := func(n int) func(*world) {
		return func(w *world) {
			old := slices.DeleteFunc(w.in(fsm.Running), func(i *fsm.Instance) bool { return !i.GetsTraffic() })[:n]
			for _, result := range []fsm.CheckResult{fsm.CheckFailing, fsm.CheckPassing} {
				for _, i := range old {
					w.reportTraffic(i, result)
				}
				w.run(time.Minute)
			}
		}
	}

	for name, c := range map[string]struct {
		update  fsm.Update
		disturb func(*world)
		serving int
	}{
		"one fails for a while":  {untilDeadline, blip(1), 2},
		"both fail for a while":  {untilDeadline, blip(2), 2},
		"stops first":            {stopsFirst, func(*world) {}, 1},
		"stops first, and again": {stopsFirst, func(w *world) { w.deploy(good) }, 1},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 2, c.update, withTrafficCheck)
			for _, i := range w.in(fsm.Running) {
				w.reportTraffic(i, fsm.CheckPassing)
			}
			w.deploy(good)
			w.until(fsm.RolloutStalled)

			c.disturb(w)
			w.run(2 * checkDeadline)
			if r := w.rollout(); r.State != fsm.RolloutStalled {
				t.Errorf("the rollout is %s", r.State)
			}
			w.want("instances with traffic", w.numWithTraffic(), c.serving)
		})
	}
}

func TestTheAdviceOfAStalledRolloutEndsIt(t *testing.T) {
	w := newWorld(t, 2, untilDeadline)
	withTrafficCheck(w)
	w.deploy(good)
	w.until(fsm.RolloutStalled)
	w.says("set --max-unavailable to the group's size")

	w.change(func(g *fsm.Group) { g.Update.MaxUnavailable = 2 })
	w.until(fsm.RolloutSucceeded)
}

// The new instances cannot pass while the old primary holds its lock.
func TestAPrimaryIsReplacedAfterOneDeadline(t *testing.T) {
	for _, standbys := range []int{0, 2} {
		w := newWorld(t, 1+standbys, untilDeadline, withTrafficCheck)
		w.reportTraffic(w.newInstance(), fsm.CheckPassing)
		w.deploy(good)

		w.run(checkDeadline - time.Second)
		w.want("primaries", w.numWithTraffic(), 1)
		if r := w.rollout(); r.State != fsm.RolloutRunning || !strings.Contains(r.Waiting, "traffic check, until") {
			t.Errorf("with %d standbys, the rollout is %s, and waits for %q", standbys, r.State, r.Waiting)
		}

		if took := w.until(fsm.RolloutSucceeded); took > time.Minute {
			t.Errorf("with %d standbys, the rollout took another %s", standbys, took)
		}
	}
}

func TestABlueGreenSwitchWaitsForTheTrafficCheck(t *testing.T) {
	w := newWorld(t, 2, blueGreen)
	withTrafficCheck(w)
	w.deploy(good)

	w.run(30 * time.Second)
	w.want("the new version's share", w.rollout().Share, 0)
	w.warmUp()
}
