package policy

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// The restraints of a group that tracks its load and names none. Growing has no window or
// rate by default: the state remembers what those need only for groups that name them.
var (
	defaultGrow   = restraint{}
	defaultShrink = restraint{window: longestWindow, tolerance: 0.04}
)

// Run `make bench-scaling` after changing one of these.
const (
	// headroom is the reserve on a perfectly even load.
	headroom = 0.1
	// swingShare is how much of the usual swing is added to it.
	swingShare = 0.75
	// noiseShare is how much of the noise a gain must exceed to count as a rise.
	noiseShare = 1.15
	// riseOverGain bounds the expected rise, as a multiple of what the load has gained within the recent totals.
	riseOverGain = 1.5
	// learnOver is how long a policy remembers swings of the load and shortfalls of the instances.
	learnOver = 3 * time.Hour
	// clearWithin is the time in which added instances should work off the waiting requests.
	clearWithin = 10 * time.Second
	// maxShortfall bounds how much less than its target an instance is believed to carry.
	// Requests that wait at a lower load wait for something else, such as a database.
	maxShortfall = 0.5
)

// What a policy keeps in [fsm.Finding.Carry].
const (
	carrySwing     = iota // the mean change of the load within a minute
	carryShortfall        // the share of its target that an instance fails to carry
)

// DefaultSet returns the policies of a user who names only a metric and a target. The first keeps
// the reserve. The second only has to foresee rises that recur, so its promise is loose and costs little.
func DefaultSet(group, metric string, target float64) []fsm.Policy {
	return []fsm.Policy{
		{Group: group, Name: "load", Type: fsm.PolicyTarget, Metric: metric, Target: target},
		{Group: group, Name: "pattern", Type: fsm.PolicyPredictive, Metric: metric, Target: target, Above: 25},
	}
}

// track evaluates a target or predictive policy.
func (d *decider) track(p *fsm.Policy, f *fsm.Finding, r fsm.Reading) {
	var buffer [fsm.RecentSamples]float64
	totals := d.basis.Memory.AppendTotals(buffer[:0], p.Metric, &d.Observation)
	if g := &f.Growth; g.Waiting && g.Before.Total > 0 { // a mean of the previous size makes a total that only mirrors the change
		totals[len(totals)-1] = g.Before.Total
	}
	fixed := fixedPartInUse(p, &f.Growth, r)

	d.learnSwing(p, f, totals)
	f.Load = Round(d.loadToCarry(p, f, totals, fixed))
	f.Verdict = fsm.VerdictProposed
	f.Size = d.sizeForShare(p, f.Load, fixed)
	if most, isHeld := d.growthLimit(p, &f.Growth, r); isHeld {
		f.Size = min(f.Size, most)
	}
}

// learnSwing updates the usual swing of the load. The fixed part of added instances is no swing.
func (d *decider) learnSwing(p *fsm.Policy, f *fsm.Finding, totals []float64) {
	recent := d.recentShares(p, totals, f.Growth.Fixed)
	if d.hasOutlier(p, &recent) || mayBeOwnGrowth(&f.Growth) {
		return
	}

	// A young group averages over its life so far.
	weight := max(d.interval()/learnOver.Seconds(), 1/float64(d.basis.Memory.Evaluations+fsm.RecentSamples))
	swing := &f.Carry[carrySwing]
	*swing += min(weight, 1) * (recent.swing(d.capacity(p)) - *swing)
}

// loadToCarry returns the load that a policy wants capacity for: the present load, its rise until a new instance
// serves, its usual swing, and the headroom; or the forecast, if that is more. None of these includes the fixed part.
// totals are the recent ones, ending with the present.
func (d *decider) loadToCarry(p *fsm.Policy, f *fsm.Finding, totals []float64, fixed float64) float64 {
	recent, peak := d.recentShares(p, totals, fixed), slices.Max(totals)
	load := recent.level(0)*(1+headroom) + d.rise(&recent) + swingHeadroom(f.Carry[carrySwing], peak)
	if d.isIdle(p, totals) {
		load, peak = 0, 0
	}
	// The margin of a forecast is rarely 0, and must not keep an idle group awake.
	if expected, ok := d.Forecast(p.Name); ok && (peak > 0 || expected >= d.capacity(p)) {
		load = max(load, d.forecastShare(p, expected, fixed))
	}
	if !d.basis.Legacy {
		load, f.Carry[carryShortfall] = d.allowForQueue(p, load, recent[0]), 0
	} else if p.Metric == "requests" {
		load = d.allowForWaiting(p, &f.Carry[carryShortfall], load, recent[0])
	}
	for k, v := range f.Carry {
		f.Carry[k] = roundTo(v, 10_000) // short in the log; with a digit less, it would stop fading
	}
	return load
}

// rise returns how much the load will gain until a new instance serves. The longer the start-up time, the more
// a short climb would be magnified, so it is bounded by what the load has gained so far.
func (d *decider) rise(r *recent) float64 {
	rise := r.rise(d.Startup.Std().Seconds() / d.interval())
	if rise == 0 || d.basis.Legacy {
		return rise
	}
	return min(rise, riseOverGain*r.gained())
}

// swingHeadroom is the headroom for a usual swing. The recent peak bounds it, so that no load needs no instance.
func swingHeadroom(swing, peak float64) float64 { return min(swing*swingShare, 2*peak) }

// allowForWaiting raises a load for the requests that wait, and for instances that carry less than
// their target. It learns that shortfall from the number of answers while requests wait.
// These are the legacy rules; trials have replaced them.
func (d *decider) allowForWaiting(p *fsm.Policy, shortfall *float64, load, arriving float64) float64 {
	last, each := &d.basis.Memory.Last, d.capacity(p)
	waiting, waited := waitingAt(&d.Observation), waitingAt(&last.Observation)
	stated := each * float64(max(d.Serving, 1))
	// A queue counts when it lasts, has a request for each instance, and delays requests by 2 ms.
	queued := min(waiting, waited) >= max(1, float64(d.Serving), 0.002*arriving)

	*shortfall *= max(0, 1-d.interval()/learnOver.Seconds())
	answered := arriving - (waiting-waited)/d.interval()
	switch unused := max(0, 1-answered/stated); {
	case waiting == 0:
		*shortfall = min(*shortfall, unused)
	case queued && arriving <= stated*(1-maxShortfall) && unused >= maxShortfall && d.Serving == last.Serving:
		*shortfall = 0 // more instances have not helped
	case queued && d.Serving > 0 && d.Serving == last.Serving && unused > *shortfall:
		*shortfall += (min(unused, maxShortfall) - *shortfall) / 2
	}
	if *shortfall < 0.001 {
		*shortfall = 0
	}

	load = max(load/(1-*shortfall), arriving/(1-*shortfall)+min(waiting/clearWithin.Seconds(), arriving))
	if !queued {
		return load
	}
	// Clients that wait for their answers send no more than the group answers, so arrivals understate the need.
	least := d.From
	if arriving > stated*(1-maxShortfall) {
		least = max(least, d.Serving+1)
	}
	return max(load, (float64(least)-0.5)*each)
}

func waitingAt(o *fsm.Observation) float64 {
	if r, ok := o.Reading("waiting"); ok {
		return max(r.Total, 0)
	}
	return 0
}

// interval returns the seconds between two evaluations.
func (d *decider) interval() float64 {
	if d.Interval <= 0 {
		return 5
	}
	return d.Interval.Std().Seconds()
}
