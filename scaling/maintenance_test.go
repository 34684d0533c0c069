package scaling_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/policy"
)

func deployedInMaintenance(t *testing.T) *world {
	w := newWorld(t, 1, quick, judged)
	w.noTraffic = true
	w.change(func(g *fsm.Group) { g.Service = &fsm.Service{} })
	w.must(t, fsm.StartMaintenance{Group: "web"})
	w.deploy(good)
	w.until(fsm.RolloutSucceeded)
	return w
}

func TestWatchSaysThatMaintenanceHidTheTraffic(t *testing.T) {
	deployedInMaintenance(t).untilWatch(fsm.WatchPassed, "the group is in maintenance")
}

func TestWatchBeginsAnewAfterMaintenance(t *testing.T) {
	w := deployedInMaintenance(t)
	w.run(time.Minute)
	w.must(t, fsm.EndMaintenance{Group: "web"})
	w.want("seconds of the watch", int(w.untilWatch(fsm.WatchPassed, "no sign of harm").Seconds()), 100)
}

func TestCanaryWaitsForTheEndOfMaintenance(t *testing.T) {
	w := onCanary(t, good, func(w *world) { w.noTraffic = true })
	w.must(t, fsm.StartMaintenance{Group: "web"})
	w.until(fsm.RolloutStalled)
	w.says("the group is in maintenance")
}

// The idle time of a maintenance must not count towards the scale-in window either.
func TestMaintenanceHoldsTheSize(t *testing.T) {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	c.Group("web", &fsm.Service{})
	c.Must(fsm.SetDesired{Group: "web", To: 5}, fsm.StartMaintenance{Group: "web"},
		fsm.PutPolicy{Policy: fsm.Policy{Group: "web", Name: "load", Type: fsm.PolicyTarget, Metric: "cpu", Target: 60}})

	g, _ := c.State().Groups.Get("web")
	b := c.State().BasisOf(g)
	seen := fsm.Observation{At: c.State().Time(), Interval: fsm.Duration(5 * time.Second), Serving: 5, Readings: []fsm.Reading{{Metric: "cpu", Value: 5, Total: 25}}}
	idleFor := func(d time.Duration) int {
		for range d / seen.Interval.Std() {
			seen.At = seen.At.Add(seen.Interval.Std())
			e := policy.Decide(&b, &seen)
			b.Advance(&e)
		}
		return b.Desired
	}

	during := idleFor(time.Hour)
	b.Suspensions = nil
	justAfter := idleFor(10 * time.Second)
	later := idleFor(time.Hour)
	if during != 5 || justAfter != 5 || later == 5 {
		t.Errorf("the size is %d during the maintenance, %d just after it, and %d an idle hour later", during, justAfter, later)
	}
}
