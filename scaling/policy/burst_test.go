package policy_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// newFastStory has default restraints, up to 100 instances, and starts of 2 s.
func newFastStory(t *testing.T, policies ...*fsm.Policy) *story {
	s := newStory(t, policies...)
	s.Scaling, s.MaxSize, s.seen.Startup = fsm.Scaling{}, 100, fsm.Duration(2*time.Second)
	return s
}

// burst looks for a burst a second after the last evaluation, as the leader does.
func (s *story) burst(requests, waiting float64) *story {
	demand := fsm.Burst{Requests: requests, Waiting: waiting}
	if !policy.IsBurst(&s.Basis, demand) {
		return s
	}

	o := policy.ObserveBurst(&s.Basis, s.seen.At.Add(time.Second), s.seen.Serving, demand)
	e := policy.Decide(&s.Basis, &o)
	if e.To > e.From {
		s.last = fsm.Record{Basis: s.Basis, Evaluation: e}
		s.Advance(&e)
	}
	return s
}

func (s *story) wantLearned(words string) {
	s.t.Helper()
	learned := strings.Join(policy.Explain("web", s.Basis, nil, s.seen.At).Learned, "\n")
	if !strings.Contains(learned, words) {
		s.t.Fatalf("learned %q, want %q", learned, words)
	}
}

var steady, quiet = reading("requests", 430), reading("requests", 50)

func TestBurstSizes(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*story)
		requests float64
		want     int
	}{
		"only a queue":             {func(*story) {}, 500, 5},
		"headroom and the queue":   {func(*story) {}, 1000, 17},
		"the maximum":              {func(s *story) { s.MaxSize = 8 }, 1000, 8},
		"a rate":                   {func(s *story) { s.Scaling.Grow.Rate = 2 }, 1000, 7},
		"a window for growing":     {func(s *story) { s.Scaling.Grow.Window = minutes(1) }, 1000, 5},
		"a cooldown":               {func(s *story) { s.Scaling.Grow.Cooldown, s.Memory.GrewAt = minutes(1), s.seen.At }, 1000, 5},
		"a ceiling":                {func(s *story) { s.Policies = append(s.Policies, period("cap", "0 12 * * *", "", 0, new(6))) }, 1000, 6},
		"a suspended group":        {func(s *story) { s.Suspensions = []*fsm.Suspension{{Group: "web"}} }, 1000, 5},
		"a suspended policy":       {func(s *story) { s.Suspensions = []*fsm.Suspension{{Group: "web", Policy: "load"}} }, 1000, 5},
		"a shadow policy":          {func(s *story) { s.Policies[0].Mode = fsm.ModeShadow }, 1000, 5},
		"a cluster below level 11": {func(s *story) { s.Legacy = true }, 1000, 5},
		"an undone trial":          {func(s *story) { s.Memory.Last.Overload.Failures = 1 }, 1000, 11},
	} {
		s := newFastStory(t, target("load", "requests")).run(30, steady)
		c.change(s)
		s.burst(c.requests, 200).burst(c.requests, 200) // the second finds its instances starting
		if s.Desired != c.want {
			t.Errorf("%s: the size is %d, want %d", name, s.Desired, c.want)
		}
	}
}

func TestQueueTellsABurstFromScatter(t *testing.T) {
	s := newFastStory(t, target("load", "requests")).run(30, steady)
	s.burst(540, 0).want(5, "no change")
	s.burst(540, 40).want(7, "a burst")
}

func TestBurstOnCPUNeedsAQueue(t *testing.T) {
	s := newFastStory(t, target("load", "cpu")).run(30, reading("cpu", 430), reading("requests", 43))
	s.burst(500, 0).want(5, "no change")
	s.burst(500, 30).want(10, "a burst of 500 requests/s (30 queued) needs 10 instances")
}

// Behind a slow database, requests pile up in flight however many instances there are.
func TestBurstOnInFlightObeysAnUndoneTrial(t *testing.T) {
	b := newBusy(t, target("load", "inflight"))
	b.each, b.database = 100, 16
	b.run(120).want(2, "no change")
	b.wantWhy("trial undone")

	b.burst(20, 400).want(2, "no change")
}

func TestBurstAdvancesNothing(t *testing.T) {
	s := newFastStory(t, target("load", "requests"), up(3, 1)).run(10, steady, reading("cpu", 99))
	before := s.Memory
	s.burst(1000, 0).want(16, "a burst of 1000 requests/s")
	if !slices.Equal(s.Memory.Totals("requests"), before.Totals("requests")) || s.Memory.Last.Finding("up") != before.Last.Finding("up") {
		t.Errorf("the memory went from %+v to %+v", before, s.Memory)
	}

	why := policy.Explain("web", s.Basis, nil, s.seen.At)
	if !strings.Contains(why.Summary, "from 5 to 16") || !strings.Contains(why.Policies[0].Reason, "a burst") {
		t.Errorf("why says %+v", why)
	}

	var read fsm.Record
	raw, _ := json.Marshal(s.last)
	if err := json.Unmarshal(raw, &read); err != nil {
		t.Fatal(err)
	}
	if _, same := policy.Replay(&read); !same {
		t.Error("the replay differs")
	}

	s.run(5, steady, reading("cpu", 99)).want(17, "3 of 3")
}

func TestShrinkWindowFollowsTheStartupTime(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*story)
		seconds int
		learned string
	}{
		"2 s":      {func(*story) {}, 70, "instances start within 2s, so the shrink window is 1m10s"},
		"10 s":     {func(s *story) { s.seen.Startup *= 5 }, 150, "2m30s"},
		"1 ms":     {func(s *story) { s.seen.Startup /= 2000 }, 60, "is 1m"},
		"3 min":    {func(s *story) { s.seen.Startup = *minutes(3) }, 630, ""},
		"unknown":  {func(s *story) { s.seen.Startup = 0 }, 630, ""},
		"sessions": {func(s *story) { s.seen.SlowScaleIn = fsm.SlowForSessions }, 630, "sessions are tied"},
		"tunnels":  {func(s *story) { s.seen.SlowScaleIn = fsm.SlowForConnections }, 630, "while tunnels"},
		"a user's": {func(s *story) { s.Scaling.Shrink.Window = minutes(5) }, 300, ""},
		"level 10": {func(s *story) { s.Legacy = true }, 630, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := newFastStory(t, target("load", "requests"))
			c.change(s)
			s.run(c.seconds, quiet).want(5, "scale-in delayed for 5s")
			s.wantLearned(c.learned)
			s.run(5, quiet).want(1, "scale in")
			if _, same := policy.Replay(&s.last); !same {
				t.Error("the replay differs")
			}
		})
	}
}

func TestRareSamplesLengthenTheDefaultWindow(t *testing.T) {
	s := newFastStory(t, target("load", "jobs"))
	for minute := range 13 {
		if minute == 5 {
			s.want(5, "(window)")
		}
		s.run(55).run(5, idle)
	}
	s.want(1, "")
}

func TestShortageAfterScaleInDoublesTheWindow(t *testing.T) {
	s := newFastStory(t, target("load", "requests")).run(75, quiet)
	s.want(1, "scale in")
	s.burst(300, 0).burst(600, 0).run(120, quiet).want(8, "(window)") // the second burst follows no scale-in
	s.wantLearned("ran short of capacity soon after scaling in, so the shrink window is 2m11s")
	s.run(15, quiet).want(1, "")

	s.run(5, steady)
	if got := s.Memory.Last.ShrinkWindow.Std(); got < 4*time.Minute {
		t.Errorf("after a second shortage the window is %s", got)
	}
	s.run(3600, quiet).wantLearned("the shrink window is 1m10s")
	s.burst(300, 0).wantLearned("the shrink window is 1m10s") // that scale-in was long ago
}

func TestShortClimbIsNotMagnifiedByASlowStart(t *testing.T) {
	s := newFastStory(t, target("load", "requests"))
	s.seen.Startup = *minutes(3)
	s.run(600, reading("requests", 1000))
	for k := range 9 {
		s.run(5, reading("requests", 1050+50*float64(k)))
	}
	s.want(22, "")
}
