package backtest_test

import (
	"context"
	"errors"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/backtest"
	"github.com/pacelinehq/paceline/scaling/policy"
)

var (
	target     = fsm.Policy{Name: "load", Type: fsm.PolicyTarget, Metric: "requests", Target: 100}
	predictive = fsm.Policy{Name: "ahead", Type: fsm.PolicyPredictive, Metric: "requests", Target: 100}
)

// referenceHours come from the prototype of the model: lines, no scatter, target 0.7.
var referenceHours = map[string]map[string]float64{
	"worldcup98":  {"hpa": 2107, "hpa-cpu": 2143, "aws-cpu": 2186, "gcp": 2220, "knative": 2118, "nomad": 2108},
	"aws_elb_nab": {"hpa": 980, "hpa-cpu": 1145, "aws-cpu": 1154, "gcp": 1162, "knative": 1419, "nomad": 787},
}

func scalerOf(policies ...fsm.Policy) backtest.Scaler {
	var b fsm.Basis
	for _, p := range policies {
		b.Policies = append(b.Policies, &p)
	}
	return must(backtest.Policies(b, "requests"))
}

func defaultSet() backtest.Scaler { return scalerOf(policy.DefaultSet("web", "requests", 100)...) }

// byHour returns a load that holds each rate for an hour, and a model with a point for each.
func byHour(rates ...float64) (backtest.Model, backtest.Load) {
	m := backtest.DefaultModel()
	m.Points = len(rates)
	return m, must(backtest.NewLoad(monday, time.Hour, append(rates, 0), backtest.Steps))
}

func TestScores(t *testing.T) {
	m, load := byHour(90, 270)
	for name, c := range map[string]struct {
		scaler backtest.Scaler
		want   [5]float64 // hours, violations, above capacity, changes, turns
	}{
		"enough":                 {fixed(3), [5]float64{6}},
		"too few":                {fixed(1), [5]float64{2, 0.75, 0.5}},
		"foresight starts early": {backtest.Foresight(), [5]float64{4 + (2*60+31)/3600.0, 0, 0, 2}},
		"a drain is paid":        {backtest.Recorded(5*time.Minute, []int{3, 4, 3}), [5]float64{6 + 330/3600.0, 0, 0, 2, 1}},
		"a start is cancelled":   {backtest.Recorded(10*time.Second, []int{3, 4, 3}), [5]float64{6 + 10/3600.0, 0, 0, 2, 1}},
	} {
		r := run(t, m, load, c.scaler)
		for i, got := range []float64{r.InstanceHours, r.Violations, r.AboveCapacity, float64(r.Changes), float64(r.Turns)} {
			if math.Abs(got-c.want[i]) > 1e-6 {
				t.Errorf("%s: figure %d is %v, want %v", name, i, got, c.want[i])
			}
		}
	}
}

func TestPeersMatchTheReference(t *testing.T) {
	tr := readTrace("aws_elb_nab")
	m, load := tr.model(), tr.load(backtest.Lines)
	m.Warmup, load.PerSecond = 0, load.PerSecond[7*86400:]
	for peer, want := range referenceHours[tr.name] {
		if got := run(t, m, load, must(backtest.Peer(peer, backtest.PeerTarget))).InstanceHours; math.Abs(got/want-1) > 0.03 {
			t.Errorf("%s takes %.0f instance-hours, want %.0f", peer, got, want)
		}
	}
}

func TestDefaultSetBeatsHPAOnRoughLoad(t *testing.T) {
	m, load := backtest.DefaultModel(), readTrace("aws_elb_nab").load(backtest.Lines)
	load.PerSecond = load.PerSecond[:86400]
	load = load.Scattered(1)
	for _, m.TrueShare = range []float64{1, 0.8} {
		ours, hpa := run(t, m, load, defaultSet()), run(t, m, load, must(backtest.Peer("hpa", backtest.PeerTarget)))
		if ours.Violations > hpa.Violations/4 || ours.Turns > hpa.Turns/2 || ours.InstanceHours*m.TrueShare > 1.3*hpa.InstanceHours {
			ours.Timeline, hpa.Timeline = nil, nil
			t.Errorf("at %v of the capacity: %+v, hpa %+v", m.TrueShare, ours, hpa)
		}
	}
}

func TestPolicies(t *testing.T) {
	m, load := byHour(250, 250, 850, 850, 0, 0, 50, 50)
	m.MinSize, m.Missing = 0, 0.05
	step := fsm.Policy{Name: "up", Metric: "cpu", Operator: fsm.Greater, Threshold: 90, Direction: fsm.Up, Adjustment: 8,
		Cooldown: fsm.Duration(time.Hour), LastTriggeredAt: monday.Add(day)}
	night := fsm.Policy{Name: "night", Type: fsm.PolicySchedule,
		Schedule: &fsm.Schedule{Cron: "30 4 * * *", Duration: fsm.Duration(2 * time.Hour), Floor: 20}}
	for name, c := range map[string]struct {
		scaler backtest.Scaler
		hour   int
		want   float64
	}{
		"the default set follows the load": {defaultSet(), 3, 10},
		"it reaches zero":                  {defaultSet(), 5, 0},
		"it wakes":                         {defaultSet(), 7, 1},
		"a step policy sees cpu":           {scalerOf(step), 3, 12},
		"a schedule sees the clock":        {scalerOf(target, night), 5, 20},
	} {
		r := run(t, m, load, c.scaler)
		if got := r.Timeline[c.hour].Supply; math.Abs(got-c.want) > c.want/10 {
			t.Errorf("%s: %v instances in hour %d, want %v", name, got, c.hour, c.want)
		}
		if !reflect.DeepEqual(r, run(t, m, load, c.scaler)) {
			t.Errorf("%s: a second run differs", name)
		}
	}
}

func TestDefaultSetForeseesHourlySpikes(t *testing.T) {
	m := backtest.DefaultModel()
	m.Warmup = 8 * time.Hour
	samples := make([]float64, 12*60)
	for i := range samples {
		samples[i] = 500 + 1000*pulse(float64(i), 60, 4)
	}
	if r := run(t, m, must(backtest.NewLoad(monday, time.Minute, samples, backtest.Steps)).Scattered(1), defaultSet()); r.Violations > 0.01 {
		t.Errorf("%.1f %% violations", 100*r.Violations)
	}
}

func TestScatterHasTheVarianceOfItsMean(t *testing.T) {
	for _, rate := range []float64{0.3, 500} {
		_, load := byHour(rate)
		var mean, variance float64
		for _, n := range load.Scattered(1).PerSecond {
			mean += float64(n) / 3600
			variance += math.Pow(float64(n)-rate, 2) / 3600
		}
		if math.Abs(mean/rate-1) > 0.1 || math.Abs(variance/rate-1) > 0.1 {
			t.Errorf("rate %v: mean %v, variance %v", rate, mean, variance)
		}
	}
}

func errOf[T any](_ T, err error) error { return err }

func TestErrors(t *testing.T) {
	m, load := byHour(1)
	for want, err := range map[string]error{
		"use lines or steps": errOf(backtest.NewLoad(monday, day, []float64{1, 1}, "curves")),
		"whole number of":    errOf(backtest.NewLoad(monday, 0, []float64{1, 1}, backtest.Lines)),
		"at least 2":         errOf(backtest.NewLoad(monday, day, nil, backtest.Lines)),
		"more than 92 days":  errOf(backtest.NewLoad(monday, day, make([]float64, 94), backtest.Lines)),
		"sample 2 is NaN":    errOf(backtest.NewLoad(monday, day, []float64{1, math.NaN()}, backtest.Lines)),
		"use one of aws":     errOf(backtest.Peer("azure", 0.7)),
		"at most 1":          errOf(backtest.Peer("hpa", 70)),
		"cannot derive":      errOf(backtest.Policies(fsm.Basis{Policies: []*fsm.Policy{&target}}, "jobs")),
		"capacity":           errOf(backtest.Run(t.Context(), backtest.Model{}, load, fixed(1))),
		"warm-up":            errOf(backtest.Run(t.Context(), m, backtest.Load{}, fixed(1))),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := backtest.Run(ctx, m, load, fixed(1)); !errors.Is(err, context.Canceled) {
		t.Errorf("a cancelled run gives %v", err)
	}
}

// fixed returns a scaler that keeps one size.
func fixed(size int) backtest.Scaler { return backtest.Recorded(time.Hour, []int{size}) }
