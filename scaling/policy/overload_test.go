package policy_test

import (
	"encoding/json"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// busy is a group of 2 in [2, 10] that gets 20 requests a second. What it cannot complete times out.
type busy struct {
	*story
	each, database, cpu float64
	// fits is the number of instances that can run.
	fits int
}

func newBusy(t *testing.T, policies ...*fsm.Policy) *busy {
	s := newStory(t, policies...)
	s.MinSize, s.Desired, s.Scaling, s.seen.Startup = 2, 2, fsm.Scaling{}, fsm.Duration(2*time.Second)
	return &busy{story: s, each: 6, database: 1e9, cpu: 5, fits: 100}
}

// run evaluates for so many seconds, and replays each record from its JSON.
func (b *busy) run(seconds int) *busy {
	b.t.Helper()
	for range seconds / 5 {
		o := &b.seen
		o.At, o.Serving = o.At.Add(interval), min(b.Desired, b.fits)
		o.Completed = min(20, b.each*float64(o.Serving), b.database)
		o.TimedOut = 20 - o.Completed
		o.Readings = []fsm.Reading{reading("requests", 20), reading("cpu", b.cpu), reading("inflight", 2+100*o.TimedOut)}
		b.last = fsm.Record{Basis: b.Basis, Evaluation: policy.Decide(&b.Basis, o)}
		b.Advance(&b.last.Evaluation)

		if b.last.Evaluation.To != b.last.Evaluation.From {
			b.replay()
		}
	}
	return b
}

func (b *busy) replay() {
	var read fsm.Record
	raw, _ := json.Marshal(b.last)
	if err := json.Unmarshal(raw, &read); err != nil {
		b.t.Fatal(err)
	}
	if _, same := policy.Replay(&read); !same {
		b.t.Fatalf("the replay differs: %s", raw)
	}
}

func (b *busy) wantWhy(words string) {
	b.t.Helper()
	why := policy.Explain("web", b.Basis, nil, b.seen.At)
	if text := why.Overload + "\n" + strings.Join(why.Learned, "\n"); !strings.Contains(text, words) {
		b.t.Fatalf("why says %q, want %q", text, words)
	}
}

func TestTrialHelpsOnAnyMetric(t *testing.T) {
	for _, metric := range []string{"requests", "cpu"} {
		b := newBusy(t, target("load", metric))
		b.run(5).want(2, "no change")
		b.run(5).want(4, "a trial with 4 instances")
		b.wantWhy("throughput is 12 requests/s with 2 instances; waiting for")
		b.run(5).wantWhy("under overload an instance handled 6 requests/s")
		if b.run(300).Desired != 4 {
			t.Errorf("%s: has not kept 4 instances: %s", metric, policy.Reason(&b.last))
		}

		// The faster instances are found out.
		b.each = 100
		b.run(3*3600).want(2, "")
	}
}

func TestUselessTrialIsUndoneAndBacksOff(t *testing.T) {
	for _, metric := range []string{"requests", "cpu", "inflight"} {
		b := newBusy(t, target("load", metric))
		b.each, b.database = 100, 16
		b.run(5)
		for range 20 {
			if b.run(5).last.Evaluation.UndoesTrial() {
				break
			}
		}
		b.want(2, "trial undone: throughput was 16 requests/s with ")
		b.wantWhy("such as a database; next trial in 5m")

		b.run(295).want(2, "no change")
		b.run(5).want(3, "a trial with 3 instances")
		b.run(30).want(2, "next trial in 10m")

		// The database recovers, but now the instances are too few.
		b.each, b.database = 6, 1e9
		b.run(600).want(4, "")
	}
}

// New instances with empty queues can raise the throughput for a moment.
func TestLuckyTrialsAreUndoneAtTheLimit(t *testing.T) {
	b := newBusy(t, target("load", "requests"))
	b.MaxSize, b.each, b.database = 4, 100, 8
	b.run(10).want(4, "a trial")
	b.database = 17
	b.run(5).wantWhy("at its limit of 4")
	b.database = 8
	b.run(90).want(2, "no scale-in below 2")
	b.wantWhy("trial undone")
}

func TestOverloadNeverShrinksBelowItsBase(t *testing.T) {
	for name, p := range map[string]*fsm.Policy{"target": target("load", "cpu"), "step": down(1, 1)} {
		b := newBusy(t, p)
		b.Desired, b.database, b.Scaling.Shrink.Window = 6, 1, minutes(0)
		for range 200 {
			if b.run(5).Desired < 6 || (p.IsStep() && b.Desired > 6) {
				t.Fatalf("%s: %s", name, policy.Reason(&b.last))
			}
		}

		b.Desired = 3 // by a user
		b.run(5).want(3, "no scale-in below 3 during an overload")
		b.database, b.each = 1e9, 100
		b.run(300).want(2, "")
	}
}

func TestTrialWaitsForItsInstances(t *testing.T) {
	b := newBusy(t, target("load", "requests"))
	b.fits = 2
	b.run(1800).want(4, "a trial with 4 instances")
	b.fits = 10
	b.run(5).wantWhy("an instance handled 6")
}

func TestTrialObeysLimits(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*busy)
		size   int
	}{
		"maxSize":      {func(b *busy) { b.MaxSize = 3 }, 3},
		"grow rate":    {func(b *busy) { b.Scaling.Grow.Rate = 1 }, 3},
		"suspension":   {func(b *busy) { b.Suspensions = []*fsm.Suspension{{Group: "web"}} }, 2},
		"shadow mode":  {func(b *busy) { b.Policies[0].Mode = fsm.ModeShadow }, 2},
		"none serving": {func(b *busy) { b.fits = 0 }, 2},
		"legacy rules": {func(b *busy) { b.Legacy = true }, 2},
	} {
		b := newBusy(t, target("load", "requests"))
		c.change(b)
		if b.run(50).Desired != c.size {
			t.Errorf("%s: want %d instances: %s", name, c.size, policy.Reason(&b.last))
		}
		b.replay()
	}
}

func TestRolloutShortensALearnedCapacity(t *testing.T) {
	b := newBusy(t, target("load", "requests"))
	b.each = 3
	b.run(60).wantWhy("doubles 6h after")
	b.seen.RollingOut = true
	b.run(5).wantWhy("doubles 30m after")
}

func TestIdleCPUReachesZero(t *testing.T) {
	none, partial := reading("requests", 0), reading("requests", 0)
	partial.Partial = true
	for name, c := range map[string]struct {
		cpu    float64
		others []fsm.Reading
		size   int
	}{
		"an occasional tick": {0.5, []fsm.Reading{none}, 0},
		"background work":    {10, []fsm.Reading{none}, 1},
		"cheap requests":     {0.5, []fsm.Reading{reading("requests", 0.2)}, 1},
		"an open stream":     {0.5, []fsm.Reading{none, reading("inflight", 1)}, 1},
		"a silent proxy":     {0.5, []fsm.Reading{partial}, 1},
		"no route":           {0.5, nil, 1},
	} {
		s := newStory(t, target("load", "cpu"))
		s.MinSize, s.Desired = 0, 1
		if s.run(60, append(c.others, reading("cpu", c.cpu))...).Desired != c.size {
			t.Errorf("%s: want %d instances: %s", name, c.size, policy.Reason(&s.last))
		}
	}
}

func TestStepPoliciesGetTrials(t *testing.T) {
	b := newBusy(t, down(1, 1), up(1, 1))
	b.run(10).want(4, "a trial with 4 instances")
	for range 120 {
		if b.run(5).Desired != 4 {
			t.Fatalf("has not kept 4 instances: %s", policy.Reason(&b.last))
		}
	}
	b.each = 100
	b.run(3*3600).want(2, "")

	b = newBusy(t, down(1, 1), up(1, 1))
	b.each, b.database = 100, 16
	b.run(10).want(3, "a trial with 3 instances")
	b.run(30).want(2, "trial undone")
}

func TestUndoKeepsWhatAStepPolicyAdded(t *testing.T) {
	grow := up(1, 3)
	grow.Cooldown = fsm.Duration(time.Hour)
	b := newBusy(t, target("load", "requests"), grow)
	b.each, b.database = 100, 16
	b.run(10).want(3, "a trial with 3 instances")

	b.cpu = 1000
	b.run(5).want(6, "")
	b.cpu = 5
	b.run(25).want(5, "trial undone")
}

// longPolls evaluates for some minutes a group in which each request times out with the same chance, at any size.
func (b *busy) longPolls(random *rand.Rand, minutes, rate int, chance float64) (largest int) {
	for range minutes * 12 {
		o := &b.seen
		o.At, o.Serving, o.TimedOut = o.At.Add(interval), b.Desired, 0
		for range 5 * rate {
			if random.Float64() < chance {
				o.TimedOut += 0.2
			}
		}

		o.Completed = float64(rate) - o.TimedOut
		o.Readings = []fsm.Reading{reading("requests", float64(rate))}
		b.last = fsm.Record{Basis: b.Basis, Evaluation: policy.Decide(&b.Basis, o)}
		b.Advance(&b.last.Evaluation)
		largest = max(largest, b.Desired)
	}
	return largest
}

func TestSteadyTimeoutsNeitherGrowNorHoldAGroup(t *testing.T) {
	for _, rate := range []int{3, 30, 90} {
		for _, chance := range []float64{0.02, 0.08, 0.1, 0.12, 0.2} {
			load := target("load", "requests")
			load.Target = float64(rate) / 10
			b, random := newBusy(t, load), rand.New(rand.NewPCG(1, 1))
			b.Desired, b.MaxSize = 12, 100
			if largest := b.longPolls(random, 60, rate, chance); largest > 24 {
				t.Errorf("%v of %d time out: from 12 to %d instances", chance, rate, largest)
			}

			b.longPolls(random, 30, rate/3, chance)
			if rate > 3 && b.Desired > 8 {
				t.Errorf("%v of %d time out: %d instances for a load that needs 4: %s", chance, rate, b.Desired, policy.Reason(&b.last))
			}
		}
	}
}

func TestSteadyTimeoutsDoNotInflateAQuietGroup(t *testing.T) {
	for _, chance := range []float64{0.15, 0.4} {
		load := target("load", "requests")
		load.Target = 0.1
		b, random := newBusy(t, load), rand.New(rand.NewPCG(0, 1))
		b.Desired, b.MaxSize = 12, 100
		if largest := b.longPolls(random, 180, 1, chance); largest > 12 {
			t.Errorf("%v of one request a second time out: from 12 to %d instances", chance, largest)
		}
	}
}

// Clients that wait for their responses send less when the database is slow.
func TestFloorHoldsWhileManyRequestsTimeOut(t *testing.T) {
	b, random := newBusy(t, target("load", "requests")), rand.New(rand.NewPCG(1, 1))
	b.Desired, b.MaxSize = 12, 100
	b.longPolls(random, 1, 100, 0.2)
	b.longPolls(random, 20, 30, 0.2)
	b.want(12, "")
	b.longPolls(random, 40, 30, 0.6)
	b.want(12, "")
}
