package elapsed_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/elapsed"
)

func TestTypicalIsTheGeometricMean(t *testing.T) {
	const ms = time.Millisecond
	for name, tt := range map[string]struct {
		durations     []time.Duration
		quick         float32
		typical, slow time.Duration
	}{
		"none":              {},
		"zero and negative": {durations: []time.Duration{0, -time.Second}, quick: 2, typical: time.Microsecond},
		"around the limit":  {durations: []time.Duration{99 * ms, 100 * ms}, quick: 1, typical: 100 * ms, slow: 100 * ms},
		"one long poll":     {durations: []time.Duration{10 * ms, 10 * ms, 10 * time.Second}, quick: 2, typical: 100 * ms, slow: 10 * time.Second},
		"a day":             {durations: []time.Duration{24 * time.Hour}, typical: 24 * time.Hour, slow: 24 * time.Hour},
	} {
		var m elapsed.Meter
		for range 100_000 {
			for _, d := range tt.durations {
				m.Observe(d)
			}
		}

		got := elapsed.Times{}.Plus(m.Take(), 1e-5)
		isNear := func(a, b time.Duration) bool { return (a - b).Abs() <= b/33 }
		if !isNear(got.Typical(), tt.typical) || !isNear(got.Slow().Typical(), tt.slow) || int(got.Quick+0.5) != int(tt.quick) {
			t.Errorf("%s: %+v are typically %s, and the slow ones %s", name, got, got.Typical(), got.Slow().Typical())
		}
		if again := m.Take(); again != (elapsed.Times{}) {
			t.Errorf("%s: %+v are taken twice", name, again)
		}
	}
}

func BenchmarkObserve(b *testing.B) {
	var m elapsed.Meter
	for b.Loop() {
		m.Observe(3 * time.Millisecond)
	}
}
