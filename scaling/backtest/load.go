package backtest

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"
)

// MaxSpan is the length of the longest load, which takes 32 MB.
const MaxSpan = 92 * 24 * time.Hour

// Shape says how load runs between two samples.
type Shape string

// The shapes.
const (
	Lines Shape = "lines" // a straight line joins the samples
	Steps Shape = "steps" // each sample holds until the next
)

// Load is what arrives at a group in each second. Runs may share it.
type Load struct {
	Start     time.Time
	PerSecond []float32
}

// NewLoad returns the load from the first sample to the last; the samples are step apart.
func NewLoad(start time.Time, step time.Duration, samples []float64, shape Shape) (Load, error) {
	switch {
	case shape != Lines && shape != Steps:
		return Load{}, fmt.Errorf("unknown shape %q; use %s or %s", shape, Lines, Steps)
	case step < time.Second || step%time.Second != 0:
		return Load{}, fmt.Errorf("samples are %s apart; the interval must be a whole number of seconds", step)
	case len(samples) < 2:
		return Load{}, fmt.Errorf("a backtest needs at least 2 samples, not %d", len(samples))
	case len(samples)-1 > int(MaxSpan/step):
		return Load{}, fmt.Errorf("the samples span more than %.0f days; use a shorter range", MaxSpan.Hours()/24)
	}
	for i, v := range samples {
		if !(v >= 0 && v <= 1e30) {
			return Load{}, fmt.Errorf("sample %d is %v; it must be a number from 0 to 1e30", i+1, v)
		}
	}
	n := seconds(step)
	load := Load{start, make([]float32, 0, n*(len(samples)-1))}
	for i, next := range samples[1:] {
		if shape == Steps {
			next = samples[i]
		}
		for j := range n {
			load.PerSecond = append(load.PerSecond, float32(samples[i]+(next-samples[i])*float64(j)/float64(n)))
		}
	}
	return load, nil
}

// Scattered returns a copy with the scatter of real arrivals: each second's
// count has a variance equal to its mean. It suits only metrics that count events.
func (l Load) Scattered(seed uint64) Load {
	random := rand.New(rand.NewPCG(seed, 0))
	out := Load{l.Start, make([]float32, len(l.PerSecond))}
	for i, mean := range l.PerSecond {
		out.PerSecond[i] = float32(poisson(random, float64(mean)))
	}
	return out
}

// poisson draws a count. The normal approximation would inflate a small mean.
func poisson(random *rand.Rand, mean float64) (count float64) {
	if mean > 10 {
		return max(0, math.Round(mean+math.Sqrt(mean)*random.NormFloat64()))
	}
	for at := random.ExpFloat64(); at < mean; at += random.ExpFloat64() {
		count++
	}
	return count
}

func (l Load) timeOf(second int) time.Time { return l.Start.Add(time.Duration(second) * time.Second) }

func seconds(d time.Duration) int { return int(d / time.Second) }
