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

// scaledOn returns a group of 2 in [2, 20] with the default policies on a gauge.
func scaledOn(g *gauge, target float64) *world {
	set := policy.DefaultSet("web", g.Name, target)
	w := newWorld(2, g, &set[0], &set[1])
	w.MinSize, w.MaxSize = 2, 20
	return w
}

// expect checks the sizes so far, the explanation of the present one, and that the last decision replays.
func (w *world) expect(t *testing.T, words string, sizes ...int) {
	t.Helper()
	why, _ := json.Marshal(policy.Explain("web", w.Basis, nil, w.last.Evaluation.At))
	if !slices.Equal(w.changes(), sizes) || !strings.Contains(string(why), words) {
		t.Errorf("the sizes are %v, want %v and %q in %s", w.changes(), sizes, words, why)
	}

	var read fsm.Record
	raw, _ := json.Marshal(w.last)
	if err := json.Unmarshal(raw, &read); err != nil {
		t.Fatal(err)
	}
	if _, same := policy.Replay(&read); !same {
		t.Errorf("the replay differs")
	}
}

func TestIdleMemoryBelowItsTargetGrowsNothing(t *testing.T) {
	w := scaledOn(&gauge{Name: "memory", Fixed: 66.5, Noise: 0.005}, 70).run(time.Hour)
	w.expect(t, "below the target of 70%", 2)
	w.expect(t, "scales out above about 70% memory per instance", 2)

	w.Desired = 7
	w.run(time.Hour).expect(t, "whatever the load", 2, 7, 6, 5, 4, 3, 2)
}

func TestOneScaleOutShowsAFixedPart(t *testing.T) {
	w := scaledOn(&gauge{Name: "cpu", Fixed: 66}, 70)
	w.run(time.Minute).expect(t, "as it was with 2 instances; waiting", 2, 3)
	w.run(time.Hour).expect(t, "each instance has about 66% cpu whatever the load", 2, 3, 2)
	if swing := w.last.Evaluation.Findings[0].Carry[0]; swing != 0 {
		t.Errorf("its own growth has taught it a swing of %v", swing)
	}
}

func TestForecastsLeaveOutTheFixedPart(t *testing.T) {
	w := scaledOn(&gauge{Name: "cpu", Fixed: 60, Load: 10}, 70).run(time.Hour)
	w.before = func(_ *fsm.Basis, o *fsm.Observation) { o.Forecasts = []fsm.Forecast{{Policy: "pattern", Load: 38}} }
	if w.run(time.Hour); w.Desired != 4 {
		t.Errorf("a load of 38 at 10 each has made the sizes %v", w.changes())
	}
}

func TestUselessGrowthStopsAndBacksOff(t *testing.T) {
	for _, g := range []*gauge{{Name: "memory", Fixed: 80, Noise: 0.02}, {Name: "cpu", Fixed: 80}, {Name: "threads", Fixed: 80, Every: 12}} {
		w := scaledOn(g, 70)
		if !fsm.IsBuiltin(g.Name) { // a route shows that no requests wait
			w.before = func(_ *fsm.Basis, o *fsm.Observation) { o.Readings = append(o.Readings, reading("requests", 0)) }
		}
		w.run(4*time.Minute).expect(t, "growth does not help: more than 2 instances did not lower it to 70; next attempt in", 2, 3)

		w.run(2 * time.Hour)
		late := len(w.sizes)
		w.run(4 * time.Hour)
		attempts := len(slices.Compact(slices.Clone(w.sizes[late:]))) / 2
		if slices.Max(w.sizes) > 7 || slices.Max(w.sizes[late:]) != 3 || attempts < 3 || attempts > 4 {
			t.Errorf("%s: the sizes are %v; want one attempt an hour in the end", g.Name, w.changes())
		}

		g.Load = 200
		if w.run(3 * time.Minute); w.Desired < 5 {
			t.Errorf("%s: real load has not ended the back-off: %v", g.Name, w.changes())
		}
	}
}

// alsoReads adds a steady reading to each further evaluation.
func (w *world) alsoReads(metric string, value float64) *world {
	w.before = func(_ *fsm.Basis, o *fsm.Observation) {
		o.Readings = append(o.Readings, fsm.Reading{Metric: metric, Value: value, Total: value * float64(o.Serving)})
	}
	return w
}

// Without a route, nothing tells a pushed metric at its ceiling from a fixed part. Workers that wait for other servers use hardly any cpu.
func TestWorkersThatAreBusyFromTheStartGrow(t *testing.T) {
	for _, cpu := range []float64{0.3, 5} {
		w := scaledOn(&gauge{Name: "threads", Ceiling: 8, Load: 90}, 6).alsoReads("cpu", cpu)
		if w.run(4 * time.Minute); w.Desired < 15 {
			t.Errorf("at %g%% cpu, 90 tasks at 6 each have made the sizes %v: %s", cpu, w.changes(), policy.Reason(&w.last))
		}
	}
}

func TestARouteEndsThePresumedOverloadOfWorkers(t *testing.T) {
	w := scaledOn(&gauge{Name: "threads", Fixed: 6.2}, 6)
	w.MaxSize = 200
	if g := w.run(150 * time.Second).last.Evaluation.Findings[0].Growth; !g.AtCeiling || g.Reachable {
		t.Fatalf("without a route: %+v", g)
	}

	w.alsoReads("requests", 0).run(10 * time.Minute)
	if g := w.last.Evaluation.Findings[0].Growth; g.Failures == 0 || slices.Max(w.sizes) == w.MaxSize {
		t.Errorf("with a route, the sizes are %v: %+v", w.changes(), g)
	}
}

func TestAMetricThatDropsToZeroUnderTrafficShrinksInSteps(t *testing.T) {
	dropsToZero := func(requests float64) *world {
		g := &gauge{Name: "queue", IsQueue: true, Load: 500}
		w := scaledOn(g, 50).alsoReads("requests", requests)
		w.Desired, w.sizes = 12, []int{12}
		w.run(time.Minute)
		g.Load = 0
		return w.run(3 * time.Minute)
	}

	dropsToZero(0).expect(t, "", 12, 8, 5, 2)

	w := dropsToZero(5)
	w.expect(t, "its source may be broken", 12, 9, 7)
	w.run(time.Hour).expect(t, "", 12, 9, 7, 6, 5, 4, 3, 2)
}

func TestUselessStepsStop(t *testing.T) {
	w := newWorld(2, &gauge{Name: "cpu", Fixed: 80}, edited(up(2, 1), func(p *fsm.Policy) { p.Cooldown = *minutes(1) }))
	w.run(4*time.Minute).expect(t, "growth does not help", 2, 3)
	w.run(5*time.Minute).expect(t, "", 2, 3, 4)
}

func TestMemoryThatFillsUpStopsGrowthToo(t *testing.T) {
	g := &gauge{Name: "memory", Fixed: 30}
	w := scaledOn(g, 70).run(time.Hour)
	g.Fixed = 80
	if w.run(4 * time.Minute); w.Desired > 4 || w.last.Evaluation.Findings[0].Growth.Failures != 1 {
		t.Errorf("the sizes are %v: %s", w.changes(), policy.Reason(&w.last))
	}
}

func TestASilentInstanceDoesNotProlongTheWait(t *testing.T) {
	g := &gauge{Name: "cpu", Fixed: 66}
	w := scaledOn(g, 70).run(time.Minute)
	g.Load, w.before = 100, func(_ *fsm.Basis, o *fsm.Observation) { o.Readings[0].Partial = true }
	if w.run(15 * time.Second); w.Desired < 5 {
		t.Errorf("the sizes are %v: %s", w.changes(), policy.Reason(&w.last))
	}
}

// In each case added instances do not lower the metric for a while, although they are needed.
func TestRealLoadGrowsAsFastAsByTheEarlierRules(t *testing.T) {
	type setup = func(*world, *gauge)
	observe := func(change func(*fsm.Observation)) setup {
		return func(w *world, _ *gauge) { w.before = func(_ *fsm.Basis, o *fsm.Observation) { change(o) } }
	}
	for name, c := range map[string]struct {
		gauge
		setup
	}{
		"a ceiling after quiet times": {gauge{Name: "cpu", Ceiling: 50, Load: 20}, func(w *world, g *gauge) {
			w.run(time.Hour)
			g.Load = 700
		}},
		"a busy core from the start": {gauge{Name: "cpu", Ceiling: 50, Load: 700}, observe(func(o *fsm.Observation) {
			o.Readings[0].Saturated = o.Readings[0].Value > 45
		})},
		"requests that wait": {gauge{Name: "threads", Ceiling: 50, Load: 700}, observe(func(o *fsm.Observation) {
			o.Completed = 10 * float64(o.Serving)
			o.Readings = append(o.Readings, reading("requests", 140), reading("waiting", 50))
		})},
		"a backlog that rises": {gauge{Name: "queue", IsQueue: true, Load: 100}, func(w *world, g *gauge) {
			w.before = func(*fsm.Basis, *fsm.Observation) { g.Load += 5 }
		}},
		"requests in flight": {gauge{Name: "inflight", Fixed: 50}, func(*world, *gauge) {}},
	} {
		var reached [2]int
		for k := range reached {
			g := c.gauge
			w := scaledOn(&g, 40)
			w.MaxRules = k + 1
			c.setup(w, &g)
			reached[k] = slices.IndexFunc(w.run(10*time.Minute).sizes, func(size int) bool { return size >= 14 })
		}
		if reached[0] < 0 || reached[1] != reached[0] {
			t.Errorf("%s: it has 14 instances after %d evaluations, and by the earlier rules after %d", name, reached[1], reached[0])
		}
	}
}

// Tracking a ramp keeps the mean level, as useless growth does.
func TestARampIsNoFixedPart(t *testing.T) {
	for _, perMinute := range []float64{1, 5, 20, 100} {
		g := &gauge{Name: "cpu", Load: 100}
		w := scaledOn(g, 70)
		w.MaxSize, w.startup = 200, 12
		w.before = func(b *fsm.Basis, o *fsm.Observation) {
			g.Load += perMinute / 12
			growth := b.Memory.Last.Finding("load").Growth
			isAbove := o.Readings[0].Value > 70 && o.At.Sub(noon) > 5*time.Minute
			if growth.Failures > 0 || growth.Fixed > 20 || isAbove {
				t.Fatalf("%v a minute, at %s: the mean is %v: %+v", perMinute, o.At.Sub(noon), o.Readings[0].Value, growth)
			}
		}
		w.run(time.Hour)
	}
}
