package backtest_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling/backtest"
	"github.com/pacelinehq/paceline/scaling/policy"
)

func isLong() bool { return tier.Includes(tier.Nightly) }

// cases returns the first of some cases, or all of them in a long run.
func cases[T any](all ...T) []T {
	if isLong() {
		return all
	}
	return all[:1]
}

// steady returns a load of one rate, and a model with a point for every five seconds.
func steady(rate float64, length time.Duration) (backtest.Model, backtest.Load) {
	m := backtest.DefaultModel()
	m.Points, m.MaxSize = int(length/(5*time.Second)), 200
	return m, must(backtest.NewLoad(monday, length, []float64{rate, rate}, backtest.Steps))
}

func runWith(t *testing.T, m backtest.Model, load backtest.Load, s backtest.Scaler, changes ...backtest.Change) backtest.Result {
	t.Helper()
	r, err := backtest.Run(t.Context(), m, load, s, changes...)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// between returns the points of a period.
func between(r backtest.Result, from, to time.Duration) []backtest.Point {
	return slices.DeleteFunc(slices.Clone(r.Timeline), func(p backtest.Point) bool { return p.At.Sub(monday) < from || p.At.Sub(monday) >= to })
}

func supplies(points []backtest.Point) (list []float64) {
	for _, p := range points {
		list = append(list, p.Supply)
	}
	return list
}

// wrongTargets are policies whose metric says that instances with a fraction of their capacity have time to spare.
func wrongTargets() map[string]backtest.Scaler {
	jobs := fsm.Policy{Name: "load", Type: fsm.PolicyTarget, Metric: "jobs", Target: 100}
	return map[string]backtest.Scaler{
		"requests": defaultSet(),
		"cpu":      scalerOf(policy.DefaultSet("web", "cpu", 333)...),
		"jobs":     must(backtest.Policies(fsm.Basis{Policies: []*fsm.Policy{&jobs}}, "jobs")),
	}
}

func TestWeakInstancesCatchUpWithinFiveStartups(t *testing.T) {
	for metric, scaler := range wrongTargets() {
		for _, startup := range cases(10*time.Second, time.Minute, 3*time.Minute) {
			m, load := steady(700, 90*time.Minute)
			m.TrueShare, m.Startup = 0.3, startup
			r := run(t, m, load.Scattered(1), scaler)

			for _, p := range between(r, 5*startup, day) {
				if p.Violations > 0 {
					t.Fatalf("%s, starts of %s: requests are late after %s", metric, startup, p.At.Sub(monday))
				}
			}
			if last := r.Timeline[len(r.Timeline)-1]; last.Supply > 1.3*last.Need {
				t.Errorf("%s, starts of %s: %v instances where %v would do", metric, startup, last.Supply, last.Need)
			}
		}
	}
}

// TestWeakInstancesOnRecordedLoad compares a target that is too high with the right one.
func TestWeakInstancesOnRecordedLoad(t *testing.T) {
	tier.Require(t, tier.Nightly)

	for _, name := range []string{"worldcup98", "aws_elb_nab"} {
		for _, shape := range shapes {
			m, load := backtest.DefaultModel(), readTrace(name).load(shape).Scattered(1)
			m.TrueShare, m.MaxSize = 0.3, 250
			wrong, right := run(t, m, load, defaultSet()), run(t, m, load, scalerOf(policy.DefaultSet("web", "requests", 30)...))

			t.Logf("%s, %s: %.2f %% violations and %.0f hours; with the right target, %.2f %% and %.0f",
				name, shape, 100*wrong.Violations, wrong.InstanceHours, 100*right.Violations, right.InstanceHours)
			if wrong.Violations > max(0.01, 1.25*right.Violations) {
				t.Errorf("%s, %s: too many violations", name, shape)
			}
		}
	}
}

func TestSlowDatabaseDoesNotGrowTheGroup(t *testing.T) {
	scalers := wrongTargets()
	scalers["cpu"] = scalerOf(policy.DefaultSet("web", "cpu", 100)...)
	for metric, scaler := range scalers {
		for _, ceiling := range cases[float64](300, 5, 650) {
			name := fmt.Sprintf("%s, %v requests/s", metric, ceiling)
			m, load := steady(700, 3*time.Hour)
			r := runWith(t, m, load.Scattered(1), scaler,
				backtest.Change{At: 30 * time.Minute, MaxThroughput: &ceiling}, backtest.Change{At: 2 * time.Hour, MaxThroughput: new(0.0)})

			base := between(r, 30*time.Minute, day)[0].Supply
			during := supplies(between(r, 30*time.Minute, 2*time.Hour))
			if slices.Min(during) < base || slices.Max(during) > 2*(base+1) || slices.Max(during) == base {
				t.Errorf("%s: from %v instances to between %v and %v", name, base, slices.Min(during), slices.Max(during))
			}

			enlarged := slices.DeleteFunc(slices.Clone(during), func(size float64) bool { return size <= base+1 })
			if len(enlarged) > len(during)/20 {
				t.Errorf("%s: trials run for %d of %d points", name, len(enlarged), len(during))
			}
			if after := slices.Max(supplies(between(r, 150*time.Minute, day))); after > base+1 {
				t.Errorf("%s: %v instances after the recovery, %v before", name, after, base)
			}
		}
	}
}

// A stall that ends just as the instances of a trial arrive looks like a success.
func TestShortStallIsForgotten(t *testing.T) {
	for _, seconds := range cases(25, 10, 15, 20, 30, 35, 40, 45, 50) {
		stall := time.Duration(seconds) * time.Second
		m, load := steady(700, 90*time.Minute)
		m.Startup = 10 * time.Second
		r := runWith(t, m, load, defaultSet(),
			backtest.Change{At: 20 * time.Minute, MaxThroughput: new(50.0)}, backtest.Change{At: 20*time.Minute + stall, MaxThroughput: new(0.0)})

		if sizes := supplies(r.Timeline); slices.Max(sizes) > 27 || sizes[len(sizes)-1] > 9 {
			t.Errorf("a stall of %s: up to %v instances, and %v at the end", stall, slices.Max(sizes), sizes[len(sizes)-1])
		}
	}
}

func TestLearnedCapacityFades(t *testing.T) {
	m, load := steady(700, 14*time.Hour)
	m.Points = 14
	r := runWith(t, m, load, defaultSet(),
		backtest.Change{At: time.Hour, TrueShare: new(0.3)}, backtest.Change{At: 2 * time.Hour, TrueShare: new(1.0)})
	if sizes := supplies(r.Timeline); sizes[1] < 24 || sizes[13] > 9 {
		t.Errorf("instances by hour: %.0f", sizes)
	}
}

func TestAbsurdSampleIsForgotten(t *testing.T) {
	type outlier struct {
		at, length time.Duration
		value      float32
	}
	for _, c := range cases(outlier{5 * time.Minute, time.Minute, 1e9}, outlier{5 * time.Hour, time.Minute, 1e9}, outlier{time.Hour, 5 * time.Minute, 1e6}) {
		m, load := steady(900, 2*c.at+time.Hour)
		for second := range int(c.length.Seconds()) {
			load.PerSecond[int(c.at.Seconds())+second] = c.value
		}

		r := run(t, m, load, defaultSet())
		if most := slices.Max(supplies(between(r, c.at+c.length+15*time.Minute, day))); most > 11 {
			t.Errorf("%v for %s at %s: up to %v instances later, where 11 would do", c.value, c.length, c.at, most)
		}
	}
}

func TestChanges(t *testing.T) {
	m, load := steady(150, 10*time.Minute)
	m.Points = 10
	grows := backtest.Recorded(time.Minute, []int{2, 3, 4, 4})
	r := runWith(t, m, load, grows,
		backtest.Change{At: 8 * time.Minute, TrueShare: new(0.25)},
		backtest.Change{At: 90 * time.Second, Startup: new(time.Minute)},
		backtest.Change{Startup: new(5 * time.Minute)})

	// The second launch overtakes the first.
	if got, want := supplies(r.Timeline), []float64{2, 2, 2, 3, 3, 3, 4, 4, 4, 4}; !slices.Equal(got, want) {
		t.Errorf("instances by minute: %v, want %v", got, want)
	}
	if r.Timeline[7].Violations > 0 || r.Timeline[9].Violations < 1 || r.Timeline[9].Need != 7 {
		t.Errorf("before and after the capacity fell: %+v, %+v", r.Timeline[7], r.Timeline[9])
	}

	r = runWith(t, m, load, backtest.Foresight(),
		backtest.Change{At: time.Minute, Startup: new(3 * time.Minute)}, backtest.Change{At: 8 * time.Minute, TrueShare: new(0.25)})
	if r.Violations > 0 {
		t.Errorf("foresight has not foreseen a change: %.1f %% violations", 100*r.Violations)
	}

	for want, c := range map[string]backtest.Change{
		"before the start":             {At: -1},
		"at 1m0s, the actual fraction": {At: time.Minute, TrueShare: new(0.0)},
		"throughput is -1":             {MaxThroughput: new(-1.0)},
	} {
		_, err := backtest.Run(t.Context(), m, load, grows, c)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

// The queue adds an instance or two in each evaluation, which must not put off the trial.
func TestFastStartsDoNotDelayATrial(t *testing.T) {
	m, load := steady(700, 15*time.Minute)
	m.Startup = 2 * time.Second
	r := runWith(t, m, load.Scattered(1), defaultSet(), backtest.Change{At: 10 * time.Minute, TrueShare: new(0.3)})

	for _, p := range between(r, 10*time.Minute+25*time.Second, day) {
		if p.Violations > 0 {
			t.Fatalf("requests are late after %s", p.At.Sub(monday))
		}
	}
}
