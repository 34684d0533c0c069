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

// quick shortens rollouts and watches, so that a test has fewer seconds to play.
var quick = fsm.Update{Bake: new(fsm.Duration(time.Second)), Watch: new(fsm.Duration(100 * time.Second))}

func quickWith(change func(*fsm.Update)) fsm.Update {
	u := quick
	change(&u)
	return u
}

func (w *world) refuses(c fsm.Command, text string) {
	w.t.Helper()
	if _, err := w.Propose(w.t.Context(), c); err == nil || !strings.Contains(err.Error(), text) {
		w.t.Errorf("%s gives %v, want %q", c.Name(), err, text)
	}
}

// planWith returns the plan for a finding about the present comparison.
func (w *world) planWith(f canary.Finding) scaling.Plan {
	f.Comparison = w.State().Comparison("web")
	return scaling.Planner{Term: fsmtest.Term, NewID: w.id, Findings: map[string]canary.Finding{"web": f}}.Plan(w.State(), w.now)
}

func TestWatchPassesAfterFiveMinutes(t *testing.T) {
	w := newWorld(t, 1, fsm.Update{}, judged)
	if w.watch().State != "" {
		t.Errorf("the first version is watched: %+v", w.watch())
	}

	w.noTraffic = true
	w.deploy(good)
	w.want("seconds until success without traffic", int(w.until(fsm.RolloutSucceeded).Seconds()), 14)
	w.want("seconds of the watch", int(w.untilWatch(fsm.WatchPassed, "no sign of harm within 5m0s").Seconds()), 300)
	w.want("writes of the watch", w.proposed("AdvanceWatch"), 1)
}

func TestWatchCanBeTurnedOff(t *testing.T) {
	w := watched(t, quick)
	w.untilControlServes()
	w.change(func(g *fsm.Group) { g.Update.Watch = new(fsm.Duration(0)) })
	w.untilWatch(fsm.WatchEnded, "set to 0")

	w.deploy(good)
	w.until(fsm.RolloutSucceeded)
	if got := w.rollout().Watch; got.State != "" {
		t.Errorf("the watch is %+v", got)
	}
}

func TestWatchRollsBackOnce(t *testing.T) {
	w := watched(t, quick)
	id := w.rollout().ID
	w.behaves[4] = failsSome
	w.untilWatch(fsm.WatchRolledBack, "worse than the old version")
	w.must(t, fsm.RollBackGroup{Group: "web"}) // it is under way, so nothing changes

	w.until(fsm.RolloutSucceeded)
	w.serving(map[int]int{3: 3})
	w.want("fewest healthy", w.fewest, 3)
	w.want("most active", w.most, 4)
	w.want("the reverted rollout", w.rollout().Reverts, id)
	if r, _ := w.State().Rollouts.Get(fsm.RolloutKey("web", id)); r.State != fsm.RolloutSucceeded || w.rollout().Watch.State != "" {
		t.Errorf("the rollout is %s, and the rollback's watch %+v", r.State, w.rollout().Watch)
	}
	w.refuses(fsm.RollBackGroup{Group: "web"}, "is back on app v3 already")

	w.must(t, fsm.RestartGroup{Group: "web"})
	w.until(fsm.RolloutSucceeded)
	w.refuses(fsm.RollBackGroup{Group: "web"}, "is back on app v3 already")

	w.deploy(good)
	w.until(fsm.RolloutSucceeded)
	w.must(t, fsm.RollBackGroup{Group: "web"})
	w.want("the version after a later rollback", w.group().Version, 3)
	w.until(fsm.RolloutSucceeded)
	w.must(t, fsm.RollBackGroup{Group: "web", Version: 2})
}

func TestWatchJudgesARejectedVersionThatIsDeployedAgain(t *testing.T) {
	w := watched(t, quickWith(func(u *fsm.Update) { u.Bake = nil }))
	w.behaves[4] = slow
	w.untilWatch(fsm.WatchRolledBack, "")

	w.change(func(g *fsm.Group) { g.Version = 4 })
	if r := w.rollout(); r.Rollback || r.State != fsm.RolloutRunning || r.From.Version != 3 {
		t.Fatalf("the rollout is %+v", r)
	}
	w.until(fsm.RolloutRolledBack)
	w.serving(map[int]int{3: 3})
}

func TestWatchRollbackThatStallsStaysTheWayBack(t *testing.T) {
	w := watched(t, quickWith(func(u *fsm.Update) { u.Deadline = fsm.Duration(20 * time.Second) }))
	w.behaves[4] = failsSome
	w.untilWatch(fsm.WatchRolledBack, "")
	w.behaves[3] = exits
	w.until(fsm.RolloutStalled)

	w.deploy(good)
	w.want("the way back", w.rollout().From.Version, 3)
}

func TestWatchEndsWithANewerRollout(t *testing.T) {
	w := watched(t, quick)
	control := w.untilControlServes()
	stale := w.planWith(canary.Finding{Harm: canary.HarmProven, Reason: "it fails"})
	proof := canary.Finding{Comparison: w.State().Comparison("web"), Harm: canary.HarmProven, Reason: "it fails"}

	w.deploy(good)
	w.untilWatch(fsm.WatchEnded, "rollout 4 to app v5 has begun")
	w.want("the way back", w.rollout().From.Version, 4)
	if i, _ := w.State().Instances.Get(control.ID); i.State != fsm.Draining {
		t.Errorf("the control is %s", i.State)
	}
	w.refuses(stale.Commands()[0], "rollout")

	w.proxies.override = func(f *canary.Finding) { *f = proof } // about the version before
	w.until(fsm.RolloutSucceeded)
	w.must(t, fsm.RollBackGroup{Group: "web"})
	w.want("the version after a rollback", w.group().Version, 4)
}

func TestWatchEndsWithItsGroup(t *testing.T) {
	w := watched(t, quick)
	w.untilControlServes()
	w.must(t, fsm.DeleteGroup{Group: "web"})
	w.untilWatch(fsm.WatchEnded, "deleted")

	w.step(0)
	w.settle()
	w.step(0)
	w.want("groups", w.State().Groups.Len(), 0)
}

func TestWatchGivesNoVerdictInAnOutage(t *testing.T) {
	w := watched(t, quick)
	w.proxies.outage = true
	w.untilWatch(fsm.WatchPassed, "v3 does badly too")
	w.run(2 * time.Second)

	w.serving(map[int]int{4: 3})
	w.want("most active", w.most, 4)
	if n := w.watch().Comparisons; n < 3 || n > 5 {
		t.Errorf("there were %d comparisons", n)
	}
}

func TestWatchFindsHarmAfterALongOutage(t *testing.T) {
	w := watched(t, quick)
	w.proxies.outage = true
	w.run(95 * time.Second)
	w.proxies.outage = false
	w.behaves[4] = slow
	w.untilWatch(fsm.WatchRolledBack, "")
}

func TestWatchKeepsAVersionUnlessTheOldOneDoesBetter(t *testing.T) {
	suspect := func(harm canary.Harm) func(*world) {
		return func(w *world) { w.proxies.override = func(f *canary.Finding) { f.Harm, f.Suspicion = harm, "worse" } }
	}
	for outcome, k := range map[string]struct {
		cause   func(*world)
		seconds int
	}{
		"v3 does worse":     {suspect(canary.HarmOld), 9},
		"v3 does no better": {suspect(canary.HarmNone), 9},
		"became unhealthy":  {func(w *world) { w.behaves[3] = fallsIll }, 5},
		"has ended":         {func(w *world) { w.behaves[3] = diesLate }, 5},
		"scaled to 0":       {func(w *world) { w.must(t, fsm.SetDesired{Group: "web", To: 0}) }, 1},
		"had to leave node": {func(w *world) { w.must(t, fsm.DrainNode{Node: w.controls()[0].Node, Drain: true}) }, 1},
	} {
		w := watched(t, quick)
		w.untilControlServes()
		k.cause(w)
		w.want("seconds until "+outcome, int(w.untilWatch(fsm.WatchWatching, outcome).Seconds()), k.seconds)
	}
}

func TestWatchOnlyReports(t *testing.T) {
	update := func(change func(*fsm.Update)) func(*world) {
		return func(w *world) { w.change(func(g *fsm.Group) { change(&g.Update) }) }
	}
	override := func(change func(*canary.Finding)) func(*world) {
		return func(w *world) { w.proxies.override = change }
	}
	for outcome, k := range map[string]struct {
		cause    func(*world)
		launches int
	}{
		"autoRollback is false": {update(func(u *fsm.Update) { u.AutoRollback = new(false) }), 0},
		"maxSurge 0":            {update(func(u *fsm.Update) { u.MaxSurge, u.MaxUnavailable = new(0), 1 }), 0},
		"failed to start":       {func(w *world) { w.behaves[3] = exits }, 1},
		"was inconclusive":      {override(func(f *canary.Finding) { f.Harm = canary.HarmLikely }), 1},
		"was a restart": {func(w *world) {
			w.must(t, fsm.RestartGroup{Group: "web"})
			w.until(fsm.RolloutSucceeded)
		}, 0},
		"no instance of v3 can start: no node has": {func(w *world) {
			for _, name := range []string{"n1", "n2", "n3"} {
				w.must(t, node(name, map[string]string{"n1": "a", "n2": "b", "n3": "c"}[name], 0.1))
			}
		}, 0},
	} {
		t.Run(outcome, func(t *testing.T) {
			w := watched(t, quick)
			k.cause(w)
			launches := w.proposed("LaunchInstances")
			w.behaves[4] = failsSome
			w.untilWatch(fsm.WatchReported, outcome)
			w.run(3 * time.Second)

			w.serving(map[int]int{4: 3})
			w.want("launches", w.proposed("LaunchInstances")-launches, k.launches)
		})
	}
}

func TestWatchRestoresNoSecret(t *testing.T) {
	set := func(w *world, name, value string) {
		w.must(t, fsm.PutSecret{Secret: name, Key: "k", Sealed: []byte(value)})
	}
	deploy := func(w *world, secret string) {
		next := w.version(good)
		next.Template.Secrets = map[string]fsm.SecretUse{"DB": {Secret: secret}}
		w.must(t, next)
		w.change(func(g *fsm.Group) { g.Version = 0 })
	}
	for name, k := range map[string]struct {
		change  func(*world)
		outcome string
	}{
		"a new value":          {func(w *world) { set(w, "a", "new") }, "an earlier value is never restored"},
		"a value in a rollout": {func(w *world) { deploy(w, "a"); set(w, "a", "new") }, "an earlier value is never restored"},
		"another secret":       {func(w *world) { deploy(w, "b") }, "needs secret a, which may have been revoked"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1, quick, judged)
			w.must(t, fsm.CloseCluster{Key: make([]byte, 32), DataKey: "k"})
			set(w, "a", "old")
			set(w, "b", "old")
			deploy(w, "a")
			w.until(fsm.RolloutSucceeded)

			k.change(w)
			w.until(fsm.RolloutSucceeded)
			w.behaves[w.group().Version] = wrong
			w.untilWatch(fsm.WatchReported, k.outcome)
			w.want("comparisons", w.watch().Comparisons, 0)
		})
	}
}

func TestWatchReportsIfTheOldVersionIsOutOfReach(t *testing.T) {
	other := func(port int) fsm.PutTemplate {
		c := template("other", 0.1)
		c.Template.Networking = &fsm.Networking{Port: port}
		return c
	}
	for outcome, commands := range map[string][]fsm.Command{
		"app v2 has been deleted":           {fsm.DeleteTemplate{Template: "app"}, template("app", 1), template("app", 2)},
		"port 8080 of app v2 is now in use": {other(8080), fsm.PutGroup{Group: fsm.Group{Name: "thief", Template: "other"}}},
	} {
		w := newWorld(t, 1, quick, judged, func(w *world) { w.port = 8080 })
		w.must(t, other(0))
		w.change(func(g *fsm.Group) { g.Template, g.Version = "other", 0 })
		w.until(fsm.RolloutSucceeded)

		w.must(t, commands...)
		w.behaves[1] = wrong
		w.untilWatch(fsm.WatchReported, outcome)
	}
}

func TestWatchChecksItsPlanAgain(t *testing.T) {
	w := watched(t, quick)
	w.proxies.outage = true
	w.untilWatch(fsm.WatchComparing, "")
	launch := w.planWith(canary.Finding{}).Commands()[0].(fsm.LaunchInstances)
	launch.Launches[0].ID = "second"
	w.run(4 * time.Second)
	w.refuses(launch, "needs no instance")

	rollBack := w.planWith(canary.Finding{Harm: canary.HarmProven}).Commands()[0].(fsm.AdvanceWatch)
	earlier := rollBack
	earlier.Term++
	w.refuses(earlier, "term")

	w.change(func(g *fsm.Group) { g.Update.AutoRollback = new(false) })
	w.refuses(rollBack, "autoRollback is false")
	w.untilWatch(fsm.WatchReported, "autoRollback is false")
	w.refuses(launch, "needs no instance")
}

func TestWatchControlIsNoPartOfItsGroup(t *testing.T) {
	w := watched(t, quick)
	control := w.untilControlServes()
	for _, i := range w.State().MainInstances("web") {
		if i.ID == control.ID {
			t.Error("DNS and shards see the control")
		}
	}
	if got := w.explain(0); got != "3 of 3 running; 1 more instance of the old version runs for a comparison" {
		t.Errorf("the group is explained as %q", got)
	}

	w.crash(w.in(fsm.Running)[0], false) // the group is at its maximum
	w.run(5 * time.Second)
	w.serving(map[int]int{3: 1, 4: 3})

	w.must(t, fsm.RollBackGroup{Group: "web"})
	if i, _ := w.State().Instances.Get(control.ID); i.IsControl() || !i.Serves() {
		t.Errorf("a rollback to its version leaves the control as %+v", i)
	}
}

// The control takes a quarter of the load for a moment. That must not look like a reason to shrink.
func TestWatchControlDoesNotLowerTheLoad(t *testing.T) {
	w := watched(t, quick)
	w.untilControlServes()

	var samples string
	for _, i := range w.in(fsm.Running) {
		samples += fmt.Sprintf(" %s/%s/cpu=60", i.Node, i.ID)
	}
	last := fsm.Observation{Readings: []fsm.Reading{{Metric: "cpu", Total: 240}}}
	o := w.observe(t, nil, last, samples)

	if cpu, _ := o.Reading("cpu"); o.Serving != 3 || cpu.Value != 80 {
		t.Errorf("%d instances are said to serve, at %v %%", o.Serving, cpu.Value)
	}
}

func TestWatchControlYieldsItsPlace(t *testing.T) {
	w := watched(t, quick)
	control := w.untilControlServes()
	other := slices.DeleteFunc([]string{"n1", "n2"}, func(name string) bool { return name == control.Node })[0]

	w.must(t, fsm.DrainNode{Node: other, Drain: true})
	w.untilWatch(fsm.WatchWatching, "the group needs the capacity")
	w.want("most active", w.most, 4)
}

func TestWatchControlSurvivesItsNode(t *testing.T) {
	w := watched(t, quick)
	w.setNode(w.untilControlServes().Node, false)
	w.proxies.override = nil
	w.behaves[4] = wrong
	w.untilWatch(fsm.WatchRolledBack, "")
	w.want("comparisons", w.watch().Comparisons, 1)
}

func TestWatchSparesAProtectedControl(t *testing.T) {
	w := watched(t, quick)
	w.must(t, fsm.ProtectInstance{Instance: w.untilControlServes().ID, Protect: true, For: fsm.Duration(20 * time.Second)})
	w.proxies.override = nil
	w.untilWatch(fsm.WatchWatching, "")
	w.serving(map[int]int{3: 1, 4: 3})

	w.run(15 * time.Second)
	w.serving(map[int]int{4: 3})
}

func TestWatchWaitsForANewLeadersFindings(t *testing.T) {
	for finds, want := range map[bool]fsm.WatchState{true: fsm.WatchRolledBack, false: fsm.WatchPassed} {
		w := watched(t, quick)
		w.change(func(g *fsm.Group) { g.Service = &fsm.Service{} })
		w.behaves[4] = wrong
		w.proxies = nil
		w.now = w.watch().Until
		w.run(5 * time.Second)

		if finds {
			judged(w)
		}
		w.untilWatch(want, "")
	}
}

func TestWatchNotifies(t *testing.T) {
	for rollsBack, want := range map[bool]string{true: "rollout_failed", false: "rollout_suspect"} {
		w := watched(t, quickWith(func(u *fsm.Update) { u.AutoRollback = &rollsBack }))
		w.must(t, fsm.CloseCluster{Key: make([]byte, 32), DataKey: "k"}, fsm.PutSecret{Secret: "hook", Key: "k", Sealed: []byte{1}})
		w.must(t, fsm.PutNotifier{Notifier: fsm.Notifier{Name: "ops", URLSecret: "hook"}})
		w.behaves[4] = wrong
		w.run(30 * time.Second)

		var codes []string
		for _, n := range w.State().Outbox.All() {
			codes = append(codes, n.Alert.Code)
		}
		if fmt.Sprint(codes) != "["+want+"]" {
			t.Errorf("the notifier gets %v, want %s", codes, want)
		}
	}
}

func TestWatchRules(t *testing.T) {
	fsmtest.CheckRules(t, []fsmtest.Rule{
		{Name: "findings of another rollout", File: "internal/classify/facts.go", With: " || reported != f.State.Comparison(f.Spec.Name)", Without: ""},
		{Name: "proof before success", File: "internal/rollout/conclude.go", With: ` && harm.reason == ""`, Without: ""},
		{Name: "the old version's kills", File: "internal/rollout/harm.go", With: " || lastOldKill(g, r) != nil", Without: ""},
		{Name: "kills on one node", File: "internal/rollout/harm.go", With: "if servesElsewhere &&", Without: "if false && servesElsewhere &&"},
		{Name: "kills are remembered", File: "internal/prune/prune.go", With: "!rollout.IsHarmEvidence(g, i)", Without: "(true || rollout.IsHarmEvidence(g, i))"},
		{Name: "half can carry the load", File: "internal/rollout/harm.go", With: " && 2*good >= g.Spec.Desired", Without: ""},
		{Name: "the hold ends", File: "internal/rollout/harm.go", With: "g.BakeTime() + maxHold", Without: "time.Hour"},
		{Name: "pauses", File: "internal/watch/watch.go", With: "w.after(w.pauseEnd(), alarm)", Without: "alarm"},
		{Name: "a healthy control first", File: "internal/watch/control.go", With: "w.Control == nil || w.Control.HealthyAt.IsZero()", Without: "w.Control == nil"},
		{Name: "the control joins the errors", File: "internal/watch/control.go", With: "shun = func(n *capacity.Node) bool { return n != suspect }", Without: ""},
		{Name: "older problems", File: "internal/watch/watch.go", With: "!p.Since.Before(begun) &&", Without: "!begun.IsZero() &&"},
		{Name: "a rollout's own disruption", File: "internal/watch/watch.go", With: "w.watched.EndedAt.Add(problemsLinger)", Without: "w.watched.EndedAt"},
		{Name: "the control yields", File: "internal/watch/control.go", With: "g.Control != nil && (isFull ||", Without: "g.Control != nil && (false ||"},
	}, "^TestWatch|^TestHarm|^TestMemoryKills")
}
