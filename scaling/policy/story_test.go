package policy_test

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// story is a group that is evaluated again and again. Its instances serve at once.
type story struct {
	fsm.Basis
	t    rapid.TB
	seen fsm.Observation
	last fsm.Record
}

func target(name, metric string) *fsm.Policy {
	return &fsm.Policy{Name: name, Type: fsm.PolicyTarget, Metric: metric, Target: 100}
}

func period(name, cron, zone string, floor int, ceiling *int) *fsm.Policy {
	return &fsm.Policy{Name: name, Type: fsm.PolicySchedule, Schedule: &fsm.Schedule{Cron: cron, TimeZone: zone, Duration: *minutes(10), Floor: floor, Ceiling: ceiling}}
}

func minutes(n int) *fsm.Duration { return new(fsm.Duration(time.Duration(n) * time.Minute)) }

// newStory begins at noon with a size of 5 in [1, 10], and no restraints.
func newStory(t rapid.TB, policies ...*fsm.Policy) *story {
	none := fsm.Restraint{Window: minutes(0), Cooldown: minutes(0), Tolerance: new(0.0)}
	return &story{
		t: t, seen: fsm.Observation{At: noon, Interval: fsm.Duration(interval)},
		MinSize: 1, MaxSize: 10, Desired: 5, Policies: policies, Scaling: fsm.Scaling{Grow: none, Shrink: none},
	}
}

func reading(metric string, v float64) fsm.Reading {
	return fsm.Reading{Metric: metric, Value: v, Total: v}
}

// run evaluates for so many seconds.
func (s *story) run(seconds int, readings ...fsm.Reading) *story {
	for range seconds / 5 {
		s.seen.At, s.seen.Readings, s.seen.Serving = s.seen.At.Add(interval), readings, s.Desired
		s.last = fsm.Record{Basis: s.Basis, Evaluation: policy.Decide(&s.Basis, &s.seen)}
		s.Advance(&s.last.Evaluation)
	}
	return s
}

func (s *story) want(size int, words string) {
	s.t.Helper()
	if reason := policy.Reason(&s.last); s.Desired != size || !strings.Contains(reason, words) {
		s.t.Fatalf("at %s the size is %d: %s\nwant %d and %q", s.seen.At.Format(time.TimeOnly), s.Desired, reason, size, words)
	}
}

var idle, flood = reading("jobs", 0), reading("jobs", 5000)

func TestWindows(t *testing.T) {
	s := newStory(t, target("load", "jobs"))
	s.Scaling.Shrink.Window, s.Scaling.Grow.Window = minutes(5), minutes(1)
	s.run(100, idle).run(5).run(195, idle).want(5, "scale-in delayed for 5s: the group started at or was set to 5 within the last 5m")
	s.run(5, idle).want(1, "scale in") // the missing sample did not begin it anew
	s.Desired = 4
	s.run(300, idle).want(4, "was set to 4")
	s.run(600).run(5, idle).want(4, "(window)") // nobody knows what was needed meanwhile
	s.run(55, flood).want(4, "scale-out delayed for 5s")
	s.run(5, flood).want(10, "maxSize allows 10")
}

func TestRatesAndCooldowns(t *testing.T) {
	s := newStory(t, target("load", "jobs"))
	s.Scaling.Shrink.Rate, s.Scaling.Grow.RatePercent = 1, 50
	s.run(60, idle).want(4, "rate allows 4")
	s.run(5, idle).want(3, "rate allows 3")
	s.Scaling.Shrink.Cooldown, s.Scaling.Grow.Cooldown = minutes(10), minutes(2)
	s.run(60, idle).want(3, "scale-in delayed for 9m")
	s.run(5, flood).want(5, "rate allows 5") // growing does not wait for a shrink
	s.run(115, flood).want(5, "scale-out delayed for 5s")
	s.run(5, flood).want(8, "rate allows 8")
}

func TestTolerance(t *testing.T) {
	s := newStory(t, target("load", "jobs"))
	s.Scaling.Grow.Tolerance = new(100.0)
	s.run(5, reading("jobs", 520)).want(5, "(tolerance)")
}

func TestMissingIsNeverZero(t *testing.T) {
	for words, r := range map[string]fsm.Reading{
		"no jobs sample": {Metric: "other"}, "it is NaN": reading("jobs", math.NaN()), "it is -1": reading("jobs", -1),
		"timed out": {Metric: "jobs", Problem: "timed out"},
	} {
		s := newStory(t, target("load", "jobs"))
		s.Policies[0].Fallback = &fsm.Fallback{Size: 8, After: *minutes(1)}
		s.run(60, r).want(5, words)
		s.run(5, r).want(8, "its fallback size of 8")
		newStory(t, target("a", "cpu"), target("b", "jobs")).run(60, reading("cpu", 0), r).want(5, "no scale-in while a metric")
	}
}

func TestWhatOnlyHoldsShrinking(t *testing.T) {
	part := func(r fsm.Reading) fsm.Reading { r.Partial = true; return r }
	s := newStory(t, target("load", "jobs"))
	s.run(60, part(idle)).want(5, "missing or incomplete")
	s.seen.CatchingUp = true
	s.run(60, idle).want(5, "is fetching history")
	s.run(5, part(flood)).want(10, "scale out")
	newStory(t, down(1, 1)).run(5, part(reading("cpu", 1))).want(5, "missing or incomplete")
	s = newStory(t, target("load", "jobs"), up(60, 1))
	s.Scaling.Shrink.Window = minutes(1)
	s.run(120, idle, reading("cpu", 99)).want(5, "up is breaching its threshold")
	s.run(5, idle, reading("cpu", 50)).want(5, "(window)")
}

func TestSteps(t *testing.T) {
	s := newStory(t, up(3, 1))
	s.Policies[0].Steps = []fsm.Step{{Threshold: 80, Adjustment: 2}, {Threshold: 90, Adjustment: 4}}
	busy := reading("cpu", 85)
	s.run(10, busy).run(5).run(10, busy).want(5, "2 of 3")
	s.seen.At = s.seen.At.Add(interval) // nobody has evaluated
	s.run(10, busy).want(5, "2 of 3")
	s.run(5, busy).want(7, "proposes 7")
}

func TestCostSuspensionAndShadow(t *testing.T) {
	s := newStory(t, edited(target("load", "jobs"), func(p *fsm.Policy) { p.Mode = fsm.ModeShadow }))
	s.run(5, flood).want(5, "no enabled policy")
	if st := policy.Explain("web", s.Basis, nil, s.seen.At).Policies[0]; len(s.last.Evaluation.Findings) > 0 || st.Size == nil || *st.Size < 50 {
		t.Errorf("a policy in shadow is recorded as %v and tells %+v", s.last.Evaluation.Findings, st)
	}
	s.Policies[0].Mode, s.Price, s.Scaling.MaxHourlyCost = fsm.ModeOn, 0.1, 0.7
	s.Suspensions = []*fsm.Suspension{
		{Group: "web", Policy: "load", Reason: "wrong", Until: noon.Add(time.Minute)}, {Reason: "upgrade", Until: noon.Add(2 * time.Minute)},
	}
	s.run(50, flood).want(5, "suspended for another 5s: wrong")
	s.run(60, flood).want(5, "all groups are suspended for another 5s: upgrade")
	s.run(5, flood).want(7, "maxHourlyCost allows 7")
}

func TestSchedules(t *testing.T) {
	s := newStory(t, period("cap", "10 12 * * *", "", 0, new(3)), period("sale", "5 13 * * *", "Europe/Berlin", 8, nil))
	s.seen.Startup = *minutes(1)
	s.run(235).want(5, "next period starts")
	s.run(5).want(8, "at least 8 until Mon 2 Nov 13:15 CET")
	s.seen.Startup = 0
	s.run(5).want(8, "at least 8")
	s.run(650).want(8, "no change") // the floor beats the ceiling
	s.run(5).want(3, "at most 3")
	s.run(300).want(5, "proposes 5, the size before the period")
}

func TestScheduleTakesBackOnlyItsOwn(t *testing.T) {
	const soon = "1 12 * * *"
	newStory(t, period("low", soon, "", 2, nil)).run(900).want(5, "")
	newStory(t, period("high", soon, "", 9, nil), up(1, 1)).run(900, reading("cpu", 50)).want(5, "")
	s := newStory(t, period("high", soon, "", 8, nil)).run(300)
	s.Desired = 9
	s.run(600).want(9, "")
	s = newStory(t, target("load", "cpu"), period("night", soon, "", 0, new(0)))
	s.MinSize = 0
	s.run(300).want(0, "")
	s.run(600).want(5, "")
}

func TestRareSamplesStillShrink(t *testing.T) {
	s := newStory(t, target("load", "jobs"))
	s.Scaling.Shrink.Window = minutes(5)
	for range 7 {
		s.run(65).run(5, idle)
	}
	s.want(1, "")
}

func TestDaylightSaving(t *testing.T) {
	for _, c := range []struct{ zone, from, want string }{
		{"Europe/Berlin", "2027-03-27T23:00:00Z", "01:00"}, // 02:30 is skipped
		{"Europe/Berlin", "2027-10-30T23:00:00Z", "00:30"}, // it comes twice
		{"America/New_York", "2027-03-14T05:00:00Z", "07:00"},
		{"Australia/Sydney", "2027-04-03T14:00:00Z", "15:30"},
	} {
		s := newStory(t, period("night", "30 2 * * *", c.zone, 8, nil))
		s.seen.At, _ = time.Parse(time.RFC3339, c.from)
		var active []string
		for range 4 * 60 {
			if s.run(60).Desired == 8 {
				active = append(active, s.seen.At.Format("15:04"))
			}
		}
		if len(active) != 10 || active[0] != c.want {
			t.Errorf("%s from %s: active at %v, want 10 minutes from %s", c.zone, c.from, active, c.want)
		}
	}
}

func TestBadSchedules(t *testing.T) {
	for _, s := range []fsm.Schedule{
		{Cron: "daily"}, {Cron: "61 * * * *"}, {Cron: "0 0 30 2 *"}, {Cron: "*/0 * * * *"}, {Cron: "TZ=UTC * * * *"}, {Cron: ", , , , ,"},
		{Cron: "* * * * *", TimeZone: "Mars/Olympus"}, {Cron: "* * * * *", TimeZone: "Local"},
	} {
		if problems := policy.CheckSchedule(&s, noon); len(problems) != 1 {
			t.Errorf("%+v: %v", s, problems)
		}
	}
}

func TestClockThatJumpedBack(t *testing.T) {
	s := newStory(t, target("load", "jobs"))
	s.Scaling.Shrink.Window = minutes(1)
	s.run(30, idle)
	s.seen.At = s.seen.At.Add(-24 * time.Hour)
	s.run(60, idle).want(5, "(window)")
	s.run(5, idle).want(1, "scale in")
}

// TestWindowHoldsEveryNeed compares the bounded memory with the list of all needs, and replays the last record.
func TestWindowHoldsEveryNeed(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := newStory(t, target("load", "jobs"))
		s.MaxSize, s.Scaling.Shrink.Window = 1e6, minutes(3)
		var needs []int
		load := 50_000.0
		for _, factor := range rapid.SliceOfN(rapid.Float64Range(0.9, 1.02), 40, 100).Draw(t, "factors") {
			load *= factor
			needs = append(needs, s.run(5, reading("jobs", load)).last.Evaluation.Need)
			if most := slices.Max(needs[max(0, len(needs)-36):]); s.Desired < most {
				t.Fatalf("the size is %d, and %d were needed within the window", s.Desired, most)
			}
			if most := slices.Max(needs[max(0, len(needs)-40):]); s.Desired > most {
				t.Fatalf("the size is %d, and only %d were needed within 1.1 windows", s.Desired, most)
			}
		}
		var read fsm.Record
		raw, _ := json.Marshal(s.last)
		if err := json.Unmarshal(raw, &read); err != nil {
			t.Fatal(err)
		}
		if _, same := policy.Replay(&read); !same {
			t.Fatalf("the replay differs")
		}
		read.Basis.Policies[0].Target /= 10
		if _, same := policy.Replay(&read); same {
			t.Fatalf("the replay does not notice another target")
		}
	})
}

// TestNextComesTrue: the load that is named right after a drop is the one at which the group grows.
func TestNextComesTrue(t *testing.T) {
	s := newStory(t, target("load", "jobs"))
	s.Scaling.Shrink.Window = minutes(60)
	s.run(3000, reading("jobs", 400)).run(5, reading("jobs", 1))
	var limit float64
	if _, err := fmt.Sscanf(policy.Explain("web", s.Basis, nil, s.seen.At).Next[0], "scales out above about %g", &limit); err != nil {
		t.Fatal(err)
	}
	s.run(120, reading("jobs", 400)).run(120, reading("jobs", 0.95*limit)).want(5, "")
	s.run(120, reading("jobs", 1.05*limit)).want(6, "")
}
