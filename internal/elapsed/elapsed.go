// Package elapsed adds up how long work takes, in sums that nodes can exchange and add. It sums logarithms, so that a few
// long polls or outliers hardly move the typical time.
package elapsed

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/internal/slowness"
)

const (
	perOctave = 16 // units of a logarithm for each doubling from a microsecond
	countBits = 27 // of a meter's word; the logarithms have the rest
)

// Times is a sum of durations. Nodes of different releases exchange it, so its JSON names never change.
type Times struct {
	// Count has all durations, and Quick those below [slowness.MinWait].
	Count float32 `json:"n"`
	Quick float32 `json:"q,omitempty"`
	// Log is the sum of all logarithms, and SlowLog that of the durations that are not quick.
	Log     float32 `json:"l"`
	SlowLog float32 `json:"s,omitempty"`
}

// Plus returns the sum with a multiple of other times.
func (t Times) Plus(o Times, factor float32) Times {
	return Times{t.Count + factor*o.Count, t.Quick + factor*o.Quick, t.Log + factor*o.Log, t.SlowLog + factor*o.SlowLog}
}

// Slow returns the durations that are not quick.
func (t Times) Slow() Times { return Times{t.Count - t.Quick, 0, t.SlowLog, t.SlowLog} }

// Typical returns the geometric mean, or 0 without durations.
func (t Times) Typical() time.Duration {
	if t.Count <= 0 {
		return 0
	}
	return time.Duration(math.Exp2(float64(t.Log/t.Count)/perOctave) * float64(time.Microsecond))
}

// Meter collects durations, each with one atomic addition. Its zero value is ready.
type Meter struct{ quick, slow atomic.Uint64 }

// Observe adds a duration.
func (m *Meter) Observe(d time.Duration) {
	word := &m.quick
	if d >= slowness.MinWait {
		word = &m.slow
	}

	log := math.Round(perOctave * math.Log2(float64(max(d.Microseconds(), 1))))
	word.Add(uint64(log)<<countBits | 1)
}

// Take returns the durations since the last call.
func (m *Meter) Take() Times {
	const counts = 1<<countBits - 1
	quick, slow := m.quick.Swap(0), m.slow.Swap(0)
	return Times{float32(quick&counts + slow&counts), float32(quick & counts), float32(quick>>countBits + slow>>countBits), float32(slow >> countBits)}
}
