package scaling_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling"
)

func TestPlanBacksOff(t *testing.T) {
	s := newScene(t, group("web", 2, 1, 8))
	s.step(0)
	for n, want := range []time.Duration{1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300, 300} {
		want *= time.Second
		// Both crash side by side: that is one failure more, not two.
		failed := s.State().Time().Add(time.Second)
		for _, i := range s.in(fsm.Planned) {
			s.at(failed, fsm.ReportInstances{Node: i.Node, NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: i.ID, State: fsm.Failed}}})
		}
		p := s.plan(want - time.Millisecond)
		if p.Groups[0].Launches > 0 && !p.Groups[0].Trial {
			t.Fatalf("failure %d: launched before %s were over", n+1, want)
		}
		if wake := p.Wake.Sub(s.State().Time()); wake != want {
			t.Fatalf("failure %d: wakes after %s, want %s", n+1, wake, want)
		}
		// Plan later than that, as of a log time that has moved on.
		st := s.State()
		at := st.Time().Add(want)
		later := scaling.Planner{Term: 1, NewID: s.id}.Plan(st, at)
		if later.Groups[0].Launches != 2 {
			t.Fatalf("failure %d: %d launches after %s, want 2", n+1, later.Groups[0].Launches, want)
		}
		s.at(at, later.Commands()...)
	}
	// The newest 10 rows are of 5 generations; one row each of 5 older ones
	// stays, so that the count is not forgotten with them.
	s.want("rows", len(s.in(fsm.Failed)), 15)
}

// at applies commands at a log time.
func (s *scene) at(now time.Time, list ...fsm.Command) {
	s.t.Helper()
	s.Clock = func() time.Time { return now }
	s.must(s.t, list...)
	s.Clock = nil
}

// wait lets log time pass.
func (s *scene) wait(d time.Duration) {
	s.t.Helper()
	s.at(s.State().Time().Add(d), fsm.ForgetInstances{})
}

// play makes a pass every second for some time. What it launches fails at
// once, or runs and is healthy. It returns when instances were launched, except
// to rebalance, and when the group first had all that it wants.
func (s *scene) play(d time.Duration, works bool) (launched []time.Duration, full time.Duration) {
	s.t.Helper()
	end := fsm.InstanceReport{State: fsm.Failed}
	if works {
		end = fsm.InstanceReport{State: fsm.Running, Health: fsm.Healthy}
	}
	begin := s.State().Time()
	for after := time.Second; after <= d; after += time.Second {
		now := begin.Add(after)
		p := scaling.Planner{Term: 1, NewID: s.id}.Plan(s.State(), now)
		for _, command := range p.Commands() {
			if c, is := command.(fsm.LaunchInstances); is && c.Moves == "" {
				for range c.Launches {
					launched = append(launched, after)
				}
			}
		}
		s.at(now, p.Commands()...)
		for _, i := range s.in(fsm.Planned) {
			end.ID = i.ID
			s.at(now.Add(time.Second/2), fsm.ReportInstances{
				Node: i.Node, NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: i.ID, State: fsm.Starting}, end},
			})
		}
		if g, _ := s.State().Groups.Get("web"); full == 0 && len(s.in(fsm.Running)) == g.Desired {
			full = after
		}
	}
	return launched, full
}

// TestTrials: a group that is held back tries one launch again and again, and
// is complete soon after the cause is gone.
func TestTrials(t *testing.T) {
	tier.Require(t, tier.CI)
	tier.SkipWithRaceDetector(t)
	for _, k := range []struct {
		name   string
		broken time.Duration
		// The longest time without a launch while nothing works, and until the
		// first and the last instance run when it works again.
		gap, first, all time.Duration
	}{
		{"killed a few times", 40 * time.Second, 10 * time.Second, 10 * time.Second, 41 * time.Second},
		{"broken for an hour", time.Hour, time.Minute, time.Minute, 91 * time.Second},
	} {
		t.Run(k.name, func(t *testing.T) {
			s := &scene{cluster: newCluster(), t: t, id: newIDs()}
			s.fleet(t)
			s.must(t, group("web", 5, 1, 8))
			launched, _ := s.play(k.broken, false)
			longest := k.broken - launched[len(launched)-1]
			for n, at := range launched[1:] {
				longest = max(longest, at-launched[n])
			}
			// A pass is made every second.
			if longest > k.gap+time.Second {
				t.Errorf("%s without a launch, want %s", longest, k.gap)
			}
			launched, full := s.play(6*time.Minute, true)
			if len(launched) != 5 || launched[0] > k.first || full > k.all {
				t.Errorf("launched after %v, want the first within %s and all within %s", launched, k.first, k.all)
			}
		})
	}
}

// TestTrialsDoNotLengthenTheBackoff, or the others would wait on after the
// cause is gone.
func TestTrialsDoNotLengthenTheBackoff(t *testing.T) {
	s := newScene(t, group("web", 3, 1, 8))
	s.play(40*time.Second, false)
	before := s.plan(0).Groups[0].Backoff
	s.want("held", before.Held, 3)
	launched, _ := s.play(20*time.Second, false)
	after := s.plan(0).Groups[0].Backoff
	if len(launched) == 0 || after.Held != 3 || !after.Until.Equal(before.Until) || after.Failures <= before.Failures {
		t.Errorf("after %d trials %d launches wait until %s, %d failures; before it was %s and %d",
			len(launched), after.Held, after.Until, after.Failures, before.Until, before.Failures)
	}
}

// TestAStableInstanceIsReplacedAtOnce, whoever killed it and how often.
func TestAStableInstanceIsReplacedAtOnce(t *testing.T) {
	s := newScene(t, group("web", 3, 1, 8))
	for range 5 {
		s.step(0)
		s.settle()
		s.wait(30 * time.Second)
		s.report(fsm.Failed, "", "signal: killed", s.in(fsm.Running)...)
		s.want("launches", s.plan(0).Groups[0].Launches, 3)
	}
}

func TestBackoffBeginsAgain(t *testing.T) {
	crash := func(s *scene, live time.Duration) {
		i := s.in(fsm.Planned, fsm.Running)[0]
		s.at(s.State().Time().Add(live), fsm.ReportInstances{Node: i.Node, NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: i.ID, State: fsm.Failed, Reason: "exit status 1"}}})
	}
	relaunch := func(s *scene) {
		st := s.State()
		at := st.Time().Add(6 * time.Minute)
		s.at(at, scaling.Planner{Term: 1, NewID: s.id}.Plan(st, at).Commands()...)
	}
	loop := func(s *scene, times int) {
		s.step(0)
		for range times {
			crash(s, 0)
			relaunch(s)
		}
	}
	for _, k := range []struct {
		name string
		then func(s *scene)
		want int
	}{
		{"it goes on for a crash at start", func(s *scene) { crash(s, time.Second) }, 5},
		{"it goes on for one that was healthy for a moment", func(s *scene) { s.settle(); crash(s, 29*time.Second) }, 5},
		{"it ends with one that was healthy for 30 s", func(s *scene) { s.settle(); crash(s, 30*time.Second) }, 0},
		{"it ends when one is healthy for 30 s", func(s *scene) { s.settle(); s.wait(30 * time.Second) }, 0},
		{"that does not change when it gets unhealthy later", func(s *scene) {
			s.settle()
			s.wait(30 * time.Second)
			s.report("", fsm.Unhealthy, "", s.in(fsm.Running)...)
			s.report(fsm.Failed, "", "killed", s.in(fsm.Running)...)
		}, 0},
		{"it goes on for one that gets unhealthy before", func(s *scene) {
			s.settle()
			s.report("", fsm.Unhealthy, "", s.in(fsm.Running)...)
			crash(s, time.Minute)
		}, 5},
		{"it ends when a user says so", func(s *scene) { crash(s, time.Second); s.must(t, fsm.RetryGroup{Group: "web"}) }, 0},
		{"it begins again with another version", func(s *scene) {
			tmpl := template("app", 0.2)
			s.must(t, tmpl, group("web", 1, 1, 8))
		}, 0},
	} {
		t.Run(k.name, func(t *testing.T) {
			s := newScene(t, group("web", 1, 1, 8))
			loop(s, 4)
			k.then(s)
			s.want("failures", s.plan(0).Groups[0].Backoff.Failures, k.want)
		})
	}
}

// TestBackoffHoldsOnlyTheFailedOnes: one instance that crashes again and again
// must not keep its group from growing.
func TestBackoffHoldsOnlyTheFailedOnes(t *testing.T) {
	s := newScene(t, group("web", 3, 1, 8))
	s.step(0)
	s.report(fsm.Failed, "", "exit status 1", s.in(fsm.Planned)[0])
	s.settle()
	s.want("launches for the failed one", s.plan(0).Groups[0].Launches, 0)
	s.must(t, fsm.SetDesired{Group: "web", To: 5})
	s.want("launches for the new ones", s.plan(0).Groups[0].Launches, 2)
}

// TestTheGraceIsNoHealthyPeriod: an instance that never got healthy lives as
// long as its health check lets it, which proves nothing.
func TestTheGraceIsNoHealthyPeriod(t *testing.T) {
	s := newScene(t)
	slow := template("app", 0.1)
	slow.Template.HealthCheck = &fsm.HealthCheck{Type: fsm.CheckHTTP, Grace: fsm.Duration(10 * time.Minute)}
	s.must(t, slow, group("web", 1, 1, 3))
	for want := range 4 {
		st := s.State()
		at := st.Time().Add(5 * time.Minute)
		p := scaling.Planner{Term: 1, NewID: s.id}.Plan(st, at)
		s.want("failures", p.Groups[0].Backoff.Failures, want)
		s.at(at, p.Commands()...)
		i := s.in(fsm.Planned)[0]
		s.at(at.Add(10*time.Minute), fsm.ReportInstances{Node: i.Node, NodeIncarnation: 1, Reports: []fsm.InstanceReport{
			{ID: i.ID, State: fsm.Failed, Reason: "never healthy within 10m0s"},
		}})
	}
}

// TestBackoffBeginsAgainAfterAQuietTime, in which nothing had to be launched.
func TestBackoffBeginsAgainAfterAQuietTime(t *testing.T) {
	s := newScene(t, group("web", 1, 0, 3))
	fail := func() {
		i := s.in(fsm.Planned)[0]
		s.at(s.State().Time().Add(time.Second), fsm.ReportInstances{Node: i.Node, NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: i.ID, State: fsm.Failed}}})
	}
	launch := func(after time.Duration) {
		st := s.State()
		at := st.Time().Add(after)
		s.at(at, scaling.Planner{Term: 1, NewID: s.id}.Plan(st, at).Commands()...)
	}
	launch(0)
	fail()
	launch(2 * time.Second)
	fail()
	s.want("failures in a row", s.plan(0).Groups[0].Backoff.Failures, 2)
	launch(10 * time.Minute)
	fail()
	s.want("failures after 10 quiet minutes", s.plan(0).Groups[0].Backoff.Failures, 1)
}
