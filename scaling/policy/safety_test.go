package policy_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// kind is a type of policy, as far as the safety rules tell types apart.
type kind struct {
	name string
	// make returns a policy with a name, on the metric of that name.
	make func(name string) *fsm.Policy
	// canGrow is set if a metric can make it grow the group, and shrinks if a metric of 0 makes it propose size 0.
	canGrow, shrinks bool
}

func kinds() []kind {
	stepOn := func(p *fsm.Policy) func(string) *fsm.Policy {
		return func(name string) *fsm.Policy { return edited(p, func(p *fsm.Policy) { p.Name, p.Metric = name, name }) }
	}
	return []kind{
		{"target", func(name string) *fsm.Policy { return target(name, name) }, true, true},
		{"predictive", func(name string) *fsm.Policy {
			return edited(target(name, name), func(p *fsm.Policy) { p.Type = fsm.PolicyPredictive })
		}, true, true},
		{"step up", stepOn(up(1, 1)), true, false},
		{"step down", stepOn(down(1, 1)), false, true},
		{"schedule", func(name string) *fsm.Policy { return period(name, "0 12 * * *", "", 0, new(8)) }, false, false},
	}
}

func TestSafetyRulesHoldForEveryPairOfTypes(t *testing.T) {
	for _, a := range kinds() {
		for _, b := range kinds() {
			t.Run(a.name+" and "+b.name, func(t *testing.T) { checkPair(t, a, b) })
		}
	}
}

func checkPair(t *testing.T, a, b kind) {
	begin := func(more ...*fsm.Policy) *story {
		s := newStory(t, append([]*fsm.Policy{a.make("a"), b.make("b")}, more...)...)
		s.MinSize = 0
		return s
	}
	sizeIf := func(shrinks bool, size int) int {
		if shrinks {
			return size
		}
		return 5
	}
	lowA, lowB := reading("a", 0), reading("b", 0)
	zero := period("night", "0 12 * * *", "", 0, new(0))

	begin().run(60, lowA, lowB).want(sizeIf(a.shrinks || b.shrinks, 0), "")

	// The data of a is overdue.
	for _, missing := range []fsm.Reading{{Metric: "other"}, {Metric: "a", Problem: "timed out"}, reading("a", -1)} {
		begin().run(60, missing, lowB).want(sizeIf(b.shrinks && !a.canGrow, 0), "")
	}
	begin(zero).run(60, lowB).want(0, "")

	s := begin()
	s.MaxSize = 3
	s.run(5, reading("b", 350)).want(3, "")

	if a.canGrow {
		s = begin()
		s.Policies[0].Fallback = &fsm.Fallback{Size: 2, After: *minutes(1)}
		s.run(55, lowB).want(5, "")
		s.run(60, lowB).want(2, "")

		s = begin()
		s.Policies[0].Mode = fsm.ModeShadow
		s.run(60, lowB).want(sizeIf(b.shrinks, 0), "")
	}

	// Connections are open.
	s = begin()
	s.seen.Connected = true
	s.run(60, lowA, lowB).want(sizeIf(a.shrinks || b.shrinks, 1), "")
	s.Desired = 0
	s.run(60, lowA, lowB).want(0, "")

	s = begin(zero)
	s.seen.Connected, s.WokenAt = true, noon
	s.run(5, lowA, lowB).want(0, "")
}

func TestAnIdleGroupNeedsNoResponseTime(t *testing.T) {
	slow := edited(up(1, 1), func(p *fsm.Policy) { p.Metric = "responseTime" })
	newStory(t, target("load", "requests"), slow).run(60, reading("requests", 0)).want(1, "")
	newStory(t, target("load", "requests"), slow).run(60, reading("requests", 3)).want(5, "missing or incomplete")
}

func TestATrialIsNotUndoneWithoutData(t *testing.T) {
	for rules, want := range map[int]int{1: 1, 2: 2} {
		b := newWeak(t)
		b.MaxRules, b.Policies = rules, append(b.Policies, target("other", "jobs"))
		b.play(moment{1, 2, 0, 20}, moment{1, 2, 0, 40})
		for range 2 * time.Minute / interval {
			b.play(moment{b.Desired, 2, 4, 40})
		}
		if b.Desired != want || b.last.Evaluation.Overload.Failures != 1 {
			t.Errorf("rules %d: size %d, want %d: %s", rules, b.Desired, want, policy.Reason(&b.last))
		}
	}
}

func TestWhySaysThatNoWorkerCanPushAtSizeZero(t *testing.T) {
	s := newStory(t, target("load", "jobs"))
	s.MinSize, s.Desired = 0, 0
	s.run(5).want(0, "only a push from outside the group can start one")
}

func TestReasonTellsTheReadingFromItsAverage(t *testing.T) {
	s := newStory(t, edited(target("load", "queue"), func(p *fsm.Policy) { p.Target = 20 }))
	s.run(120, reading("queue", 0)).run(5, reading("queue", 140))
	s.want(3, "queue is 140, but the recent average plus headroom is 52: needs 3 instances at 20 each")
}
