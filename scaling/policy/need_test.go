package policy_test

import (
	"math"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// sized is a group on the default set whose instances take a minute to start.
type sized struct {
	fsm.Basis
	sizes []int // before each evaluation
}

func newSized(size int) *sized {
	g := &sized{fsm.Basis{MaxSize: 1000, Desired: size}, []int{size}}
	for _, p := range policy.DefaultSet("web", "requests", 100) {
		g.Policies = append(g.Policies, &p)
	}
	return g
}

func (g *sized) serving() int { return min(g.Desired, g.sizes[max(0, len(g.sizes)-13)]) }

func (g *sized) evaluate(requests, waiting float64, forecasts ...fsm.Forecast) fsm.Evaluation {
	e := policy.Decide(&g.Basis, &fsm.Observation{
		At: time.Unix(1e9+5*int64(len(g.sizes)), 0), Interval: fsm.Duration(5 * time.Second),
		Startup: fsm.Duration(time.Minute), Serving: g.serving(), Forecasts: forecasts,
		Readings: []fsm.Reading{{Metric: "requests", Total: requests}, {Metric: "waiting", Total: waiting}},
	})
	g.Advance(&e)
	g.sizes = append(g.sizes, e.To)
	return e
}

// Each instance has ten workers. Clients send their next request when the last is answered.
func TestNeedGrowsUntilNoClientWaits(t *testing.T) {
	for _, clients := range []float64{140, 400, 2000} {
		g, waiting := newSized(12), 0.0
		for range 360 {
			served := min(clients, 10*float64(g.serving()))
			waiting = clients - served
			if e := g.evaluate(8*served, waiting); e.To < e.From && waiting > 0 {
				t.Fatalf("%v clients: shrinks from %d while %v wait", clients, e.From, waiting)
			}
		}
		if waiting > 0 || float64(g.Desired) > clients/7 {
			t.Errorf("%v clients: %v wait for %d instances after half an hour", clients, waiting, g.Desired)
		}
	}
}

func TestNeedIsBoundedBehindASlowDatabase(t *testing.T) {
	g := newSized(11)
	for range 1000 {
		g.evaluate(1000, 1e6)
	}
	if g.Desired > 30 {
		t.Errorf("work for 10 instances has made %d", g.Desired)
	}
}

func TestNeedFollowsTheShapeOfTheLoad(t *testing.T) {
	for name, c := range map[string]struct {
		then        []float64 // after an even 1000; -1 is missing
		least, most float64
	}{
		"even":             {[]float64{1000}, 1100, 1100},
		"a gap":            {[]float64{-1, -1, 1000}, 1100, 1100},
		"a ramp continues": {[]float64{1050, 1100, 1150, 1200, 1250, 1300, 1350, 1400}, 2000, 2300},
		"a jump does not":  {[]float64{1400, 1400, 1400}, 1500, 1600},
	} {
		g := newSized(11)
		for range 100 {
			g.evaluate(1000, 0)
		}
		for _, requests := range c.then {
			g.evaluate(requests, 0)
		}
		if got := g.Memory.Last.Finding("load").Load; got < c.least || got > c.most {
			t.Errorf("%s: wants room for %v, want %v to %v", name, got, c.least, c.most)
		}
	}
}

func TestNeedStaysFiniteAndReturnsToZero(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newSized(3)
		value := rapid.OneOf(rapid.Float64(), rapid.Float64Range(0, 1000), rapid.Just(math.MaxFloat64))
		for range 30 {
			for _, f := range g.evaluate(value.Draw(t, "requests"), value.Draw(t, "waiting")).Findings {
				if sum := f.Load + f.Carry[0] + f.Carry[1]; !(sum >= 0) || math.IsInf(sum, 0) {
					t.Fatalf("%+v", f)
				}
			}
		}
		for range 13 * 12 {
			g.evaluate(0, 0, fsm.Forecast{Policy: "pattern", Load: 3})
		}
		if g.Desired != 0 {
			t.Fatalf("%d instances after 13 idle minutes", g.Desired)
		}
	})
}

func TestNeedRecoversFromFalseAlarms(t *testing.T) {
	for name, c := range map[string]struct {
		requests, waiting float64
		evaluations       int
	}{"an outlier": {1e9, 0, 2}, "a few requests that wait": {1000, 3, 120}, "a slow database": {1000, 500, 120}} {
		g := newSized(11)
		for k := range 2400 + c.evaluations + 240 {
			if k >= 2400 && k < 2400+c.evaluations {
				g.evaluate(c.requests, c.waiting)
			} else {
				g.evaluate(1000, 0)
			}
		}
		if g.Desired > 12 {
			t.Errorf("20 minutes after %s, work for 11 has %d instances", name, g.Desired)
		}
	}
}
