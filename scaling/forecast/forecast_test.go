package forecast_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/scaling/forecast"
)

const (
	day     = 24 * 60
	first   = 29_000_000 // a Unix minute in 2025
	horizon = 65 * time.Second
)

// minutes returns a load times a seeded noise.
func minutes(n int, noise float64, load func(minute int) float64) []float64 {
	random, out := rand.New(rand.NewPCG(1, 1)), make([]float64, n)
	for i := range out {
		out[i] = load(i) * math.Exp(noise*random.NormFloat64())
	}
	return out
}

func diurnal(minute int) float64 { return 500 + 400*math.Sin(2*math.Pi*float64(minute)/day) }

// boundAfter builds a model from the minutes within Span, and asks about a later minute.
func boundAfter(loads []float64, later int) (float64, bool) {
	m := forecast.New(horizon, 0.01)
	for i := max(0, len(loads)-int(forecast.Span.Minutes())); i < len(loads); i++ {
		m.Add(first+int64(i), loads[i], loads[i])
	}
	return m.Bound(first + int64(len(loads)+later))
}

func TestRebuiltModelGivesTheSameBound(t *testing.T) {
	loads := minutes(35*day, 0.1, func(i int) float64 {
		if i%97 == 0 || i%5000 < 55 || i/day == 20 {
			return math.NaN() // a gap
		}
		return diurnal(i) + 900*float64(i%(7*day)%211/200) // the weekly predictor, which looks back furthest, wins
	})
	m, compared := forecast.New(horizon, 0.01), 0
	for i, load := range loads {
		if i%7 == 0 || i%3001 == 0 {
			got, ok := m.Bound(first + int64(i))
			if i%3001 == 0 && ok {
				compared++
				if want, _ := boundAfter(loads[:i], 0); got != want {
					t.Errorf("minute %d: %v, rebuilt %v", i, got, want)
				}
			}
		}
		m.Add(first+int64(i), load, load)
	}
	if compared < 12 {
		t.Errorf("only %d bounds were compared", compared)
	}
}

func TestPromiseHoldsInAnyUnit(t *testing.T) {
	for _, c := range []struct{ above, unit float64 }{{0.01, 1}, {0.05, 1e-4}, {0.25, 1e8}} {
		loads := minutes(6*day, 0.1, func(i int) float64 { return c.unit * diurnal(i) })
		m, exceeded := forecast.New(horizon, c.above), 0.0
		for i, load := range loads[:len(loads)-3] {
			if bound, _ := m.Bound(first + int64(i)); i >= day && slices.Max(loads[i:i+3]) > bound {
				exceeded += 1.0 / (5 * day)
			}
			m.Add(first+int64(i), load, load)
		}
		if exceeded > c.above || exceeded < c.above/2 {
			t.Errorf("promised %v, exceeded %.4f of the time", c.above, exceeded)
		}
	}
}

func TestRecurringRisesAreForeseen(t *testing.T) {
	for _, c := range []struct{ period, seen int }{{60, 8}, {day, 4}, {7 * day, 2}} {
		rise := c.seen*c.period + 30
		loads := minutes(rise, 0.005, func(i int) float64 {
			if at := i % c.period; at >= 30 && at < 40 {
				return 3000
			}
			return 300
		})
		if bound, _ := boundAfter(loads[:rise-2], 0); bound < 2900 {
			t.Errorf("period %d: the bound is %.0f just before the rise", c.period, bound)
		}
		if bound, _ := boundAfter(loads[:rise-10], 0); bound > 400 {
			t.Errorf("period %d: the bound is %.0f long before the rise", c.period, bound)
		}
	}
}

func TestNoBound(t *testing.T) {
	for name, c := range map[string]struct {
		loads []float64
		later int
	}{
		"no history":    {},
		"short history": {minutes(100, 0.01, diurnal), 0},
		"old history":   {minutes(day, 0.01, diurnal), 5},
		"even load":     {minutes(day, 0, func(int) float64 { return 100 }), 0},
		"fallen idle":   {append(minutes(day, 0.5, diurnal), make([]float64, 10)...), 0},
		"no load":       {make([]float64, day), 0},
	} {
		if bound, ok := boundAfter(c.loads, c.later); ok {
			t.Errorf("%s: got the bound %v", name, bound)
		}
	}
}

func BenchmarkRebuild(b *testing.B) {
	loads := minutes(15*day, 0.1, diurnal)
	for b.Loop() {
		boundAfter(loads, 0)
	}
}

func BenchmarkMinute(b *testing.B) {
	loads, m := minutes(15*day, 0.1, diurnal), forecast.New(horizon, 0.01)
	for i := 0; b.Loop(); i++ {
		m.Add(first+int64(i), loads[i%len(loads)], loads[i%len(loads)])
		m.Bound(first + int64(i) + 1)
	}
}
