package scaling_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// large is an instance that needs a node of threePlaces to itself.
var large = fsm.Resources{MemoryMiB: 2500}

// threePlaces returns three nodes, on which groups of large instances are created one after the other.
func threePlaces(t *testing.T, groups ...fsm.Group) *fullFleet {
	f := newFullFleet(t)
	for _, name := range []string{"n1", "n2", "n3"} {
		f.addNode(name, 8, 4096)
	}
	for _, g := range groups {
		f.create(g)
		f.settle()
	}

	t.Cleanup(func() {
		if t.Failed() || len(f.oracle.violations) > 0 {
			t.Errorf("violations: %q\n%s", f.oracle.violations, f.describe())
		}
	})
	return f
}

// create creates a group at its minimum, and then gives it its desired size.
func (f *fullFleet) create(g fsm.Group) {
	desired := g.Desired
	g.Desired, g.MaxSize = g.MinSize, 10
	f.deploy(g, large, 0)
	if desired > g.Desired {
		f.settle()
		f.must(f.t, fsm.SetDesired{Group: g.Name, To: desired})
	}
}

func (f *fullFleet) serving(group string) []*fsm.Instance {
	return instancesWhere(f.State(), func(i *fsm.Instance) bool { return i.Group == group && i.Serves() })
}

// expect settles the fleet, and checks how many instances of each group serve.
func (f *fullFleet) expect(want map[string]int) {
	f.t.Helper()
	f.settle()
	for group, n := range want {
		if got := len(f.serving(group)); got != n {
			f.t.Errorf("%d instances of %s serve, want %d", got, group, n)
		}
	}
}

func (f *fullFleet) expectRollout(group string, want fsm.RolloutState, outcome string) {
	f.t.Helper()
	r := f.State().LastRollout(group)
	if r.State != want || !strings.Contains(r.Outcome, outcome) {
		f.t.Errorf("the rollout is %s (%s), want %s (%s)", r.State, r.Outcome, want, outcome)
	}
}

func (f *fullFleet) expectDisplacements(want int) {
	f.t.Helper()
	if f.oracle.displacements != want {
		f.t.Errorf("%d instances were displaced, want %d", f.oracle.displacements, want)
	}
}

func TestCapacityStaysReservedThroughBackoff(t *testing.T) {
	f := threePlaces(t, fsm.Group{Name: "pay", MinSize: 1}, fsm.Group{Name: "batch", MinSize: 1, Desired: 7, Priority: 5})
	f.crashesUntil["pay v1"] = f.now.Add(20 * time.Second)
	f.report(f.serving("pay")[0], fsm.Failed, "")
	for range 10 {
		f.tick()
	}

	e, err := scaling.Explain(f.State(), "batch", f.now, scaling.Limits{}, nil)
	if err != nil || !strings.HasSuffix(e.UnplacedReason, "the free capacity is reserved for pay") {
		t.Errorf("batch is told %q, %v", e.UnplacedReason, err)
	}
	f.expect(map[string]int{"pay": 1, "batch": 2})
	f.expectDisplacements(0)
}

func TestCapacityGoesToMinimumsThenReplacementsThenGrowth(t *testing.T) {
	f := threePlaces(t, fsm.Group{Name: "replaces", MinSize: 2, Desired: 3, Priority: 1})
	lostNode := f.serving("replaces")[0].Node
	f.setNode(lostNode, false)
	f.create(fsm.Group{Name: "grows", Desired: 5, Priority: 9})
	f.create(fsm.Group{Name: "low", MinSize: 1})
	f.create(fsm.Group{Name: "more", MinSize: 1, Priority: 1})
	f.change("grows", func(g *fsm.Group) { g.Desired = 0 })
	f.expect(map[string]int{"replaces": 2})

	f.addNode("n4", 8, 4096)
	f.expect(map[string]int{"more": 1, "low": 0, "replaces": 2})

	f.change("grows", func(g *fsm.Group) { g.MinSize, g.Desired = 1, 5 })
	f.addNode("n5", 8, 4096)
	f.addNode("n6", 8, 4096)
	f.expect(map[string]int{"grows": 1, "low": 1, "replaces": 2})

	f.addNode("n7", 8, 4096) // hours after the loss
	f.expect(map[string]int{"grows": 1, "replaces": 3})
	f.setNode(lostNode, true)
	f.expect(map[string]int{"grows": 2})
}

func TestCapacityIsTakenFromALowerPriority(t *testing.T) {
	f := threePlaces(t, fsm.Group{Name: "batch", MinSize: 1, Desired: 7})
	f.create(fsm.Group{Name: "pay", MinSize: 1, Priority: 10})
	for range 600 {
		f.tick()
		if r := f.State().LastRollout("pay"); r.State != fsm.RolloutRunning {
			break
		}
	}
	f.expectRollout("pay", fsm.RolloutSucceeded, "") // never stalled

	f.change("pay", func(g *fsm.Group) { g.Desired = 3 })
	f.expect(map[string]int{"pay": 1, "batch": 2})
	f.change("pay", func(g *fsm.Group) { g.MinSize = 3 })
	f.expect(map[string]int{"pay": 2, "batch": 1})
	f.expectDisplacements(2)

	var activities []string
	for _, a := range f.State().Activities.All() {
		activities = append(activities, a.Group+" "+a.Type+": "+a.Cause)
	}
	e, err := scaling.Explain(f.State(), "batch", f.now, scaling.Limits{}, nil)
	must(t, err)
	why := fsm.Why{Group: "batch", Desired: 7}
	policy.ExplainActual(&why, e.Actual(), f.now)
	shown := strings.Join(slices.Concat(activities, why.Blocked, []string{e.Sentence}), "\n")
	for _, want := range []string{
		"batch displaced: displaced by group pay (priority 10), which is below its minimum of 3",
		"pay displacing: below its minimum; stops an instance of group batch on node n",
		"2 instances displaced to restore the minimum of pay", "1 of 7 running; 2 displaced by pay",
	} {
		if !strings.Contains(shown, want) {
			t.Errorf("%q is missing from:\n%s", want, shown)
		}
	}
}

func TestCapacityForEveryNode(t *testing.T) {
	f := threePlaces(t, fsm.Group{Name: "batch", MinSize: 1, Desired: 7})
	f.deploy(fsm.Group{Name: "logs", EveryNode: true, Priority: 10}, fsm.Resources{MemoryMiB: 2000}, 0)
	f.expect(map[string]int{"logs": 2, "batch": 1})

	f.change("batch", func(g *fsm.Group) { g.Priority = 20 })
	f.addNode("n4", 8, 4096)
	f.expect(map[string]int{"logs": 3, "batch": 1})

	f.must(t, fsm.RestartGroup{Group: "logs"})
	f.expect(map[string]int{"logs": 3, "batch": 1})
	f.expectDisplacements(2)
}

// An instance of an every-node group belongs to its node, so its loss gives no claim on another one.
func TestCapacityOfEqualsIsNotTakenForAnotherNode(t *testing.T) {
	f := threePlaces(t, fsm.Group{Name: "batch", Desired: 1})
	f.deploy(fsm.Group{Name: "logs", EveryNode: true}, fsm.Resources{MemoryMiB: 2000}, 0)
	f.expect(map[string]int{"logs": 2, "batch": 1})

	lostNode := f.serving("logs")[0].Node
	f.setNode(lostNode, false)
	f.expect(map[string]int{"logs": 1, "batch": 1})

	f.change("batch", func(g *fsm.Group) { g.Desired = 2 })
	f.setNode(lostNode, true)
	f.expect(map[string]int{"logs": 2, "batch": 1}) // its minimum goes before growth
	f.expectDisplacements(0)
}

func TestCapacityOfEqualsOnlyRestoresLosses(t *testing.T) {
	f := threePlaces(t, fsm.Group{Name: "batch", MinSize: 1}, fsm.Group{Name: "web", Desired: 2})
	f.change("batch", func(g *fsm.Group) { g.MinSize, g.Desired = 9, 9 })
	f.expect(map[string]int{"batch": 1, "web": 2})

	f.setNode(f.serving("batch")[0].Node, false)
	f.expect(map[string]int{"batch": 1, "web": 1})
	f.expectDisplacements(1)
}

func TestCapacityIsNotTakenInVain(t *testing.T) {
	pay := fsm.Group{Name: "pay", MinSize: 1, MaxSize: 5, Desired: 1, Priority: 10}
	t.Run("fits nowhere", func(t *testing.T) {
		f := threePlaces(t, fsm.Group{Name: "batch", Desired: 3})
		f.deploy(pay, fsm.Resources{MemoryMiB: 5000}, 0)
		f.expect(map[string]int{"batch": 3})
	})

	t.Run("protected", func(t *testing.T) {
		f := threePlaces(t, fsm.Group{Name: "batch", Desired: 3})
		for _, i := range f.serving("batch") {
			f.must(t, fsm.ProtectInstance{Instance: i.ID, Protect: true})
		}
		f.create(pay)
		f.expect(map[string]int{"batch": 3})
		f.expectRollout("pay", fsm.RolloutStalled, "of group batch is protected from displacement")
	})

	t.Run("crash loop", func(t *testing.T) {
		f := threePlaces(t, fsm.Group{Name: "batch", Desired: 3})
		f.crashesUntil["pay v1"] = f.now.Add(time.Hour)
		f.create(pay)
		for second := range 120 {
			if second == 30 {
				f.change("pay", func(g *fsm.Group) { g.MinSize, g.Desired = 3, 3 })
			}
			f.tick()
		}
		f.expectDisplacements(1)
	})
}

func TestCapacityOfARolloutCountsFromItsBase(t *testing.T) {
	f := threePlaces(t, fsm.Group{Name: "web", MinSize: 1, Desired: 10}, fsm.Group{Name: "batch", MinSize: 9})
	f.deploy(f.group("web"), large, 0)
	f.expect(map[string]int{"web": 3})
	f.expectRollout("web", fsm.RolloutStalled, "paceline group update web --max-unavailable 1")

	f.change("web", func(g *fsm.Group) { g.Update.MaxUnavailable = 1 })
	f.expect(map[string]int{"web": 3, "batch": 0})
	f.expectRollout("web", fsm.RolloutSucceeded, "only 3 of 10 desired instances fit")

	for _, c := range []fsm.Command{fsm.RollBackGroup{Group: "web"}, fsm.RestartGroup{Group: "web"}} {
		f.must(t, c)
		f.expect(map[string]int{"web": 3})
		f.expectRollout("web", fsm.RolloutSucceeded, "")
	}

	f.crashesUntil["web v3"] = f.now.Add(24 * time.Hour)
	f.deploy(f.group("web"), large, 0)
	f.expect(map[string]int{"web": 3})
	f.expectRollout("web", fsm.RolloutRolledBack, "launches failed")
}

func TestCapacityBudgetDoesNotRatchet(t *testing.T) {
	f := threePlaces(t, fsm.Group{Name: "web", Desired: 10})
	f.deploy(f.group("web"), large, 0)
	f.create(fsm.Group{Name: "pay", MinSize: 1, Priority: 10})
	f.settle()
	f.change("web", func(g *fsm.Group) { g.Update.MaxUnavailable = 1 })
	f.expect(map[string]int{"web": 2})
	f.expectRollout("web", fsm.RolloutStalled, "--max-unavailable 2")

	f.must(t, fsm.RestartGroup{Group: "web"}) // begins with what runs now
	f.expect(map[string]int{"web": 2})
	f.expectRollout("web", fsm.RolloutSucceeded, "")
}

func TestCapacityLostWithANodeLetsARolloutEnd(t *testing.T) {
	f := threePlaces(t, fsm.Group{Name: "web", MinSize: 3})
	f.deploy(f.group("web"), large, 0)
	f.setNode("n1", false)
	f.change("web", func(g *fsm.Group) { g.Update.MaxUnavailable = 1 })
	f.expect(map[string]int{"web": 2})
	f.expectRollout("web", fsm.RolloutStalled, "--max-unavailable 2")

	f.change("web", func(g *fsm.Group) { g.Update.MaxUnavailable = 2 })
	f.expect(map[string]int{"web": 2})
	f.expectRollout("web", fsm.RolloutSucceeded, "only 2 of 3 desired instances fit")
}

func TestCapacityLostToALargerVersionStallsARollout(t *testing.T) {
	f := newFullFleet(t)
	f.addNode("n1", 8, 6000)
	f.create(fsm.Group{Name: "web", MinSize: 2, Update: fsm.Update{MaxUnavailable: 2}})
	f.settle()

	f.deploy(f.group("web"), fsm.Resources{MemoryMiB: 5000}, 0)
	f.expect(map[string]int{"web": 1})
	f.expectRollout("web", fsm.RolloutStalled, "memory")
}

// The loss justifies only a displacement for the small old release. It frees enough for the new release, which then starts.
func TestStalledRolloutReplacesItsOnlyInstance(t *testing.T) {
	f := threePlaces(t, fsm.Group{Name: "batch", Desired: 3})
	f.addNode("small", 8, 2000)
	web := fsm.Group{Name: "web", MinSize: 1, Desired: 1, MaxSize: 1, Update: fsm.Update{MaxUnavailable: 1}}
	f.deploy(web, fsm.Resources{MemoryMiB: 2000}, 0)
	f.settle()
	f.deploy(f.group("web"), large, 0)
	f.settle()
	f.expectRollout("web", fsm.RolloutStalled, "")

	f.setNode("small", false)
	f.expect(map[string]int{"web": 1, "batch": 2})
	f.expectDisplacements(1)
}

func TestCapacityRules(t *testing.T) {
	fsmtest.CheckRules(t, []fsmtest.Rule{
		{Name: "displacement", File: "internal/claims/claims.go", With: "c.displace(vs)", Without: "_ = c"},
		{Name: "base size", File: "internal/rollout/fullfleet.go", With: "min(g.Rollout.BaseSize, g.Spec.Desired)", Without: "g.Spec.Desired"},
		{Name: "reservations", File: "internal/capacity/claim.go", With: "n.SetAside(need))", Without: "n.Copy().SetAside(Need{}))"},
		{Name: "victims keep their minimum", File: "internal/claims/victims.go", With: "s[u] > 0", Without: "s[u] > -9"},
		{Name: "stand-ins", File: "internal/claims/displace.go", With: "c.cancelsStandIn(q.node, list)", Without: "false"},
		{Name: "new for stand-in", File: "internal/claims/displace.go", With: "if n.FitsAfter(freed, need) {", Without: "if false {"},
		{Name: "no old claim near the end", File: "internal/claims/claimant.go", With: "!rollout.IsNearEnd(g)", Without: "true"},
		{Name: "swaps by size", File: "internal/rollout/swaps.go", With: "shortfallWithout(next) > 0", Without: "false"},
		{Name: "the replaced are no surplus", File: "internal/claims/victims.go", With: "Contains(replaced, i)", Without: "Contains(replaced, nil)"},
		{Name: "early stops come last", File: "internal/budget/budget.go", With: "mayBeReplaced && i.Serves()", Without: "mayBeReplaced && false"},
		{Name: "successors of successors", File: "internal/claims/losses.go", With: "len(further) > 0", Without: "false"},
	}, "^Test(FullFleets|RareFleets|StalledRolloutReplacesItsOnlyInstance)$")
}
