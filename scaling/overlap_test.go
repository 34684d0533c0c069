package scaling_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/canary"
)

// served gives a world a service, without which no bakes overlap.
func served(w *world) { w.hasService = true }

// In a world, an instance takes 2 s to start, and 1.5 s are two ticks.
func TestOverlapShortensDefaultRollouts(t *testing.T) {
	for _, c := range []struct {
		size, unavailable, seconds, most int
	}{
		{size: 1, seconds: 14, most: 2},
		{size: 2, seconds: 26, most: 3},
		{size: 3, seconds: 25, most: 4},
		{size: 6, seconds: 34, most: 7},
		{size: 50, seconds: 30, most: 62},
		{size: 6, unavailable: 1, seconds: 25, most: 7},
	} {
		t.Run(fmt.Sprint(c.size, c.unavailable), func(t *testing.T) {
			w := newWorld(t, c.size, fsm.Update{MaxUnavailable: c.unavailable}, served, judged)
			w.deploy(good)
			w.run(12 * time.Second)
			w.want("old instances until the first has baked", len(w.servingOf(2)), c.size-c.unavailable)

			w.want("seconds", 12+int(w.until(fsm.RolloutSucceeded).Seconds()), c.seconds)
			w.serving(map[int]int{3: c.size})
			w.want("fewest healthy", w.fewest, c.size-c.unavailable)
			w.want("most active", w.most, c.most)
		})
	}
}

func TestOverlapIsNotForEveryGroup(t *testing.T) {
	for name, c := range map[string]struct {
		before func(*world)
		change func(*fsm.Group)
		after  func(*world)
	}{
		"a surge": {change: func(g *fsm.Group) { g.Update.MaxSurge = new(1) }},
		"a bake":  {change: func(g *fsm.Group) { g.Update.Bake = new(fsm.Duration(10 * time.Second)) }},
		"slow start": {change: func(g *fsm.Group) {
			g.Service = &fsm.Service{Balancer: fsm.Balancer{SlowStart: fsm.Duration(time.Minute)}}
		}},
		"no check":    {before: func(w *world) { w.check = &fsm.HealthCheck{Type: fsm.CheckNone} }},
		"no service":  {before: func(w *world) { w.hasService, w.check = false, &fsm.HealthCheck{Type: fsm.CheckTCP} }},
		"no watch":    {change: func(g *fsm.Group) { g.Update.Watch = new(fsm.Duration) }},
		"no rollback": {change: func(g *fsm.Group) { g.Update.AutoRollback = new(false) }},
		"no finding":  {before: func(w *world) { w.proxies = nil }},
		"doubt":       {before: func(w *world) { w.proxies.override = func(f *canary.Finding) { f.Doubtful = true } }},
		"shards": {after: func(w *world) {
			w.must(w.t, fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "rooms", Owners: "web", Shards: 4}})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			prepare := []func(*world){served, judged}
			if c.before != nil {
				prepare = append(prepare, c.before)
			}
			w := newWorld(t, 6, fsm.Update{}, prepare...)
			if c.change != nil {
				w.change(c.change)
			}
			if c.after != nil {
				c.after(w)
			}

			w.deploy(good)
			w.want("seconds", int(w.until(fsm.RolloutSucceeded).Seconds()), 74)
		})
	}
}

// The watch of a restart only reports.
func TestOverlapIsNotForRestarts(t *testing.T) {
	w := newWorld(t, 6, fsm.Update{}, served, judged)
	w.must(t, fsm.RestartGroup{Group: "web"})
	w.want("seconds", int(w.until(fsm.RolloutSucceeded).Seconds()), 74)
}

// halfWay returns a rollout of six in which two instances have replaced old ones early.
func halfWay(t *testing.T) *world {
	w := newWorld(t, 6, fsm.Update{}, served, judged)
	w.deploy(good)
	w.untilServing(2, 3)
	return w
}

func TestOverlapWaitsWithoutGoingBack(t *testing.T) {
	for name, hold := range map[string]func(*world){
		"doubt":      func(w *world) { w.proxies.override = func(f *canary.Finding) { f.Doubtful = true } },
		"new leader": func(w *world) { w.proxies = nil },
		"pause":      func(w *world) { w.must(w.t, fsm.PauseRollout{Group: "web"}) },
		"slow drain": func(w *world) { w.hanging = w.in(fsm.Draining)[0].Node },
	} {
		t.Run(name, func(t *testing.T) {
			w := halfWay(t)
			launches := w.proposed("LaunchInstances")
			hold(w)

			w.run(11 * time.Second)
			w.serving(map[int]int{2: 3, 3: 4})
			w.want("launches", w.proposed("LaunchInstances"), launches)
			w.tick()
			w.serving(map[int]int{2: 2, 3: 4})
		})
	}
}

func TestOverlapSucceedsInDoubtOnlyAfterEveryBake(t *testing.T) {
	w := halfWay(t)
	w.untilServing(2, 0)
	launches := w.proposed("LaunchInstances")
	w.proxies.override = func(f *canary.Finding) { f.Doubtful = true }

	w.want("seconds", int(w.until(fsm.RolloutSucceeded).Seconds()), 8)
	w.want("launches", w.proposed("LaunchInstances"), launches)
}

func TestOverlapRestartsNoOldInstance(t *testing.T) {
	for name, disturb := range map[string]func(*world){
		"scale-in":           func(w *world) { w.must(w.t, fsm.SetDesired{Group: "web", To: 2}) },
		"the first one goes": func(w *world) { w.setNode(w.servingOf(3)[0].Node, false) },
	} {
		w := newWorld(t, 3, fsm.Update{}, served, judged)
		w.deploy(good)
		w.untilServing(2, 0)
		disturb(w)

		w.run(3 * time.Second)
		if old, lost := len(w.servingOf(2)), len(w.in(fsm.Lost)); old > lost {
			t.Errorf("%s: %d old instances serve again, for %d that were lost", name, old, lost)
		}
		w.until(fsm.RolloutSucceeded)
	}
}

func TestOverlapEndsWithAFailedLaunch(t *testing.T) {
	w := halfWay(t)
	w.run(2 * time.Second)
	w.report(fsm.Failed, "", "exit status 3", w.servingOf(3)[3])

	w.run(3 * time.Second)
	w.serving(map[int]int{2: 4, 3: 3})
	if took := w.until(fsm.RolloutSucceeded); took < 3*12*time.Second {
		t.Errorf("the last three instances took %s", took)
	}
}

func TestOverlapLeavesBadVersionsAtTheFirstInstance(t *testing.T) {
	for _, behaviour := range []string{exits, neverHealthy, diesLate, fallsIll, wrong, failsSome} {
		w := newWorld(t, 6, fsm.Update{}, served, judged)
		w.deploy(behaviour)
		for range 120 {
			w.tick()
			w.want("old instances beside a version that "+behaviour, len(w.servingOf(2)), 6)
		}
		w.until(fsm.RolloutRolledBack)
	}
}

func TestOverlapRules(t *testing.T) {
	fsmtest.CheckRules(t, []fsmtest.Rule{
		{Name: "the first bakes alone", File: "internal/rollout/overlap.go", With: "advances := baked > 0 && ", Without: "advances := "},
		{Name: "a second bake", File: "internal/rollout/overlap.go", With: " || baked <= stepSize(g)", Without: ""},
		{Name: "failed launches", File: "internal/rollout/overlap.go", With: " || len(badLaunches(g)) > 0", Without: ""},
		{Name: "drains", File: "internal/rollout/overlap.go", With: "-len(g.Ending))", Without: ")"},
	}, "^TestOverlap[^R]")
}
