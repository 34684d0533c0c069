package policy

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// The total of a per-instance metric is
//
//	fixed part × instances + load
//
// Two sizes under the same load give the fixed part. A group needs load ÷ (target − fixed part) instances.

const (
	// driftShare is how much of a change of size the drift of the load may account for in a measurement.
	driftShare = 0.25
	// trustShare is the share of its size by which the fixed part may move a group at once. That bounds the harm of a wrong measurement.
	trustShare = 0.2
	// swingPause is how long after a change of size no swing is learned, while the fixed part is unknown.
	swingPause = 3 * time.Minute
)

// fixedPartBetween solves the model for two sizes.
func fixedPartBetween(a, b fsm.GrowthPoint) float64 {
	return (b.Mean*float64(b.Serving) - a.Mean*float64(a.Serving)) / float64(b.Serving-a.Serving)
}

// appendMeans appends the recent means of a metric, ending with the present one. Means age and have gaps as totals do, so
// it passes them as the totals of another memory.
func (d *decider) appendMeans(to []float64, metric string) []float64 {
	means := fsm.Memory{Loads: []fsm.RecentLoad{{Metric: metric}}}
	means.Last.At = d.basis.Memory.Last.At
	for _, l := range d.basis.Memory.Loads {
		if l.Metric == metric {
			means.Loads[0].Totals = l.Means
		}
	}

	present := fsm.Observation{At: d.At, Interval: d.Interval, Readings: []fsm.Reading{{Metric: metric, Total: fsm.NoSample}}}
	if r, ok := d.Reading(metric); ok {
		present.Readings[0].Total = r.Value
	}
	return means.AppendTotals(to, metric, &present)
}

// isSteady reports whether the recent means are so level that no ramp or noise can pass for a fixed part.
func (d *decider) isSteady(p *fsm.Policy, g *fsm.Growth) bool {
	var buffer [fsm.RecentSamples]float64
	means := d.appendMeans(buffer[:0], p.Metric)
	span := min(compareAfter.Seconds(), float64(len(means))*d.interval())

	low, high := g.Latest.Mean, g.Latest.Mean
	for _, mean := range means[len(means)-max(1, int(span/d.interval())):] {
		if mean != fsm.NoSample {
			low, high = min(low, mean), max(high, mean)
		}
	}

	elapsed := float64(g.Latest.At - g.Before.At)
	drift := (high - low) * elapsed / span
	return drift <= driftShare*sizeStep(g)*g.Latest.Mean
}

// learnFixedPart keeps a measured fixed part. One that is clearly outside of 0 to the mean shows only that the load has changed.
func learnFixedPart(p *fsm.Policy, g *fsm.Growth, fixed float64) {
	mean := min(g.Before.Mean, g.Latest.Mean)
	if fixed > (1+2*meanNoise)*mean || fixed < -mean {
		return
	}

	g.Fixed, g.Measured = Round(min(fixed, mean)), true
	if g.Fixed < meanNoise*p.Target {
		g.Fixed = 0
	}
}

// reviseFixedPart forgets a fixed part that the mean has refuted: no instance uses less than its fixed part.
func reviseFixedPart(g *fsm.Growth) {
	if g.Latest.Mean < (1-2*meanNoise)*g.Fixed {
		g.Fixed, g.Measured = 0, false
	}
}

// fixedPartInUse returns the fixed part that a policy sizes by. At or above the target it is 0, so that
// an overloaded group grows for its whole total.
func fixedPartInUse(p *fsm.Policy, g *fsm.Growth, r fsm.Reading) float64 {
	if max(r.Value, g.Fixed) >= p.Target {
		return 0
	}
	return g.Fixed
}

// isPresumedFixed reports whether memory is below its target, and no change of size has shown yet that it follows the load.
// Most memory does not, so it gets no headroom until then.
func isPresumedFixed(p *fsm.Policy, g *fsm.Growth, r fsm.Reading) bool {
	return p.Metric == "memory" && g.Reachable && !g.Measured && r.Value < p.Target
}

// recentShares returns the recent totals of a policy's metric without a fixed part.
func (d *decider) recentShares(p *fsm.Policy, totals []float64, fixed float64) recent {
	if fixed == 0 {
		return recentOf(totals)
	}

	var buffer [fsm.RecentSamples]float64
	shares := d.appendMeans(buffer[:0], p.Metric)
	for age := 1; age <= min(len(shares), len(totals)); age++ {
		share, total := &shares[len(shares)-age], totals[len(totals)-age]
		if *share != fsm.NoSample {
			*share = LoadShare(max(total, 0), *share, fixed)
		}
	}
	return recentOf(shares)
}

// LoadShare returns a metric's total without a fixed part per instance. Predictive policies forecast this share.
func LoadShare(total, mean, fixed float64) float64 {
	switch {
	case fixed == 0:
		return total
	case mean <= fixed:
		return 0
	}
	return total * (1 - fixed/mean)
}

// forecastShare converts a forecast, which leaves out the fixed part of the last finding, to the fixed part in use.
func (d *decider) forecastShare(p *fsm.Policy, expected, fixed float64) float64 {
	return expected + d.fixedTotal(d.basis.Memory.Last.Finding(p.Name).Growth.Fixed-fixed)
}

// fixedTotal returns the sum of a fixed part over the serving instances.
func (d *decider) fixedTotal(fixed float64) float64 {
	return fixed * float64(d.Serving) * max(d.Weight, 1)
}

// mayBeOwnGrowth reports whether a change of the recent totals may come from the fixed part of added or removed instances.
func mayBeOwnGrowth(g *fsm.Growth) bool {
	isRecent := g.Before.Serving > 0 && secondsBetween(g.Latest.Since, g.Latest.At) < swingPause
	return g.Waiting || g.Failures > 0 || (isRecent && !g.Measured)
}

// sizeForShare returns the size for a load that leaves out a fixed part.
func (d *decider) sizeForShare(p *fsm.Policy, load, fixed float64) int {
	if fixed == 0 {
		return d.sizeFor(load / d.capacity(p))
	}
	if load == 0 && d.isIdle(p, d.basis.Memory.AppendTotals(nil, p.Metric, &d.Observation)) {
		return 0
	}

	// This size is enough even if the fixed part is really load.
	cautious := d.sizeFor((load + d.fixedTotal(fixed)) / d.capacity(p))
	step := max(1, int(trustShare*float64(d.From)))
	size := d.sizeFor(load / d.capacityForLoad(p, fixed))
	return min(max(size, cautious-step, 1), cautious+step)
}

// capacityForLoad is how much load an instance carries beside a fixed part.
func (d *decider) capacityForLoad(p *fsm.Policy, fixed float64) float64 {
	return d.capacity(p) * (1 - fixed/p.Target)
}
