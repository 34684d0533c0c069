package policy

import (
	"math"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// A trial multiplies the serving instances by what the queue calls for, within these bounds.
const (
	// minTrialFactor makes the gain large enough to measure.
	minTrialFactor = 1.5
	maxTrialFactor = 2
	// maxProvenFactor applies once a trial has raised throughput in proportion.
	maxProvenFactor = 3
)

const (
	// gainShare is the share of the proportional gain in throughput that a trial must achieve.
	gainShare = 1.0 / 3
	// noiseMargin is by how many standard errors a gain must stand out.
	noiseMargin = 2.5
	// similarWithin is the factor within which two capacities per instance count as the same.
	similarWithin = 1.25
	// A trial is undone after its instances have served, and warmed up, for minTrialTime. With fewer than
	// minResponses it gets up to maxTrialTime.
	minTrialTime, maxTrialTime = 30 * time.Second, 2 * time.Minute
	minResponses               = 30
	// throughputSpan is how far back a mean of the throughput mostly reaches.
	throughputSpan = 20 * time.Second
	// The back-off doubles with each trial that is undone.
	firstBackoff, maxBackoff = 5 * time.Minute, time.Hour
)

// measureOverload measures the throughput between trials.
func (d *decider) measureOverload() {
	o := &d.Overload
	if o.State != fsm.OverloadUndone {
		d.addThroughput(&o.After)
		d.reviewTrials()
		return
	}

	// The measurements of an undone trial stay, for its explanation. If the group now handles much more than
	// in either, the bottleneck has gone, and the back-off ends.
	most := max(o.Before.Rate, o.After.Rate, o.BaseThroughput)
	if d.hasLastingGain(d.traffic.completed > most*(1+gainShare)+noiseMargin*math.Sqrt(max(most, 1)/d.interval())) {
		o.State, o.Failures, o.RetryAt = fsm.OverloadObserved, 0, 0
	}
	if d.missesUndoneInstances() {
		o.BaseThroughput = Round(d.traffic.completed)
		o.RetryAt = min(o.RetryAt, d.At.Unix())
	}
	if d.At.Unix() >= o.RetryAt {
		o.After = fsm.Throughput{}
		d.addThroughput(&o.After)
	}
}

// missesUndoneInstances reports whether throughput has fallen since reviewTrials took a group back from its limit.
// What it compared with may have included responses from before the overload.
func (d *decider) missesUndoneInstances() bool {
	o := &d.Overload
	noise := noiseMargin * math.Sqrt(max(o.After.Rate, 1)/d.interval())
	return o.Before.Seconds == 0 && d.traffic.completed*(1+gainShare)+noise < o.After.Rate
}

// reviewTrials undoes the growth, by trials or policies, that has taken a group to its limit, if it completes no more than before.
// Below the limit, the next trial finds that out.
func (d *decider) reviewTrials() {
	o := &d.Overload
	_, most := d.bounds()
	hasGrown := d.Serving >= most && float64(d.Serving) >= minTrialFactor*float64(o.BaseSize)
	if hasGrown && isComplete(o.After) && d.gainsNothing() {
		o.Before = fsm.Throughput{Serving: o.BaseSize, Rate: o.BaseThroughput}
		d.giveUpTrial()
	}
}

// gainsNothing reports whether the group completes hardly more than before its first trial.
func (d *decider) gainsNothing() bool {
	return d.Overload.After.Rate <= d.Overload.BaseThroughput*(1+gainShare/2)
}

// isComplete reports whether a measurement is long enough to undo a trial.
func isComplete(m fsm.Throughput) bool {
	hasEnough := m.Rate == 0 || m.Rate*m.Seconds >= minResponses
	return m.Seconds >= maxTrialTime.Seconds() || (m.Seconds >= minTrialTime.Seconds() && hasEnough)
}

// addThroughput adds the present throughput to a measurement. Another number of instances begins it anew.
func (d *decider) addThroughput(m *fsm.Throughput) {
	if m.Serving != d.Serving {
		*m = fsm.Throughput{Serving: d.Serving}
	}
	d.average(m)
}

func (d *decider) average(m *fsm.Throughput) {
	t := &d.traffic
	if t.seconds == 0 {
		return
	}

	m.Seconds = Round(m.Seconds + t.seconds)
	weight := t.seconds / min(m.Seconds, max(throughputSpan.Seconds(), t.seconds, minResponses/max(m.Rate, 1e-3)))
	m.Rate = Round(m.Rate + weight*(t.completed-m.Rate))
}

// mayBeginTrial reports whether the overload lasts, is not about to end, and the group may grow.
func (d *decider) mayBeginTrial() bool {
	o, t := &d.Overload, &d.traffic
	switch {
	case o.State == fsm.OverloadTrial || d.At.Unix() < o.RetryAt:
		return false
	case !t.lasts || o.After.Seconds == 0 || !slices.ContainsFunc(d.basis.Policies, d.growsOnMetric):
		return false
	case o.State != fsm.OverloadHelped && !isSimilar(float64(d.Serving), float64(d.basis.Memory.Last.Serving)):
		// The throughput of the interval belongs to neither of its sizes.
		return false
	case d.isTooQuietForTrial():
		return false
	}

	spare := t.completed - t.arriving
	clearsSoon := spare > 0 && t.waiting <= spare*max(clearWithin, d.Startup.Std()).Seconds()
	return d.Serving < d.largestTrial() && !clearsSoon
}

// largestTrial returns the size beyond which no trial goes.
func (d *decider) largestTrial() int {
	_, most := d.bounds()
	return min(most, d.limitOfTrials().size)
}

func (d *decider) beginTrial() {
	o, t := &d.Overload, &d.traffic
	if o.TrialAt == 0 {
		o.BaseThroughput = o.After.Rate
	}

	limit := float64(maxTrialFactor)
	if o.Proportional {
		limit = maxProvenFactor
	}
	wanted := (t.arriving*(1+headroom) + t.waiting/clearWithin.Seconds()) / max(o.After.Rate, 1e-9)
	size := ceil(float64(d.Serving) * min(max(wanted, minTrialFactor), limit))

	// Instances that handle their target need no help: the growth that the policies have begun is the trial.
	if d.From > d.Serving && o.After.Rate >= 0.95*float64(d.Serving)*min(d.statedCapacity(), d.learnedCapacity()) {
		size = d.From
	}

	o.State, o.TrialSize, o.TrialAt = fsm.OverloadTrial, min(size, d.largestTrial()), d.At.Unix()
	o.Before, o.After = o.After, fsm.Throughput{}
	if o.Proportional { // the requests in flight at a fraction of this throughput are no measure for this trial
		o.InFlight = 0
	}
	d.noteInFlight()
}

// judgeTrial measures a trial in a group that is still overloaded, and ends it when the result is clear.
func (d *decider) judgeTrial() {
	o := &d.Overload
	if d.Serving <= o.Before.Serving { // instances that never start prove nothing
		o.After = fsm.Throughput{}
		if d.traffic.lasts && d.Serving == o.Before.Serving {
			d.average(&o.Before)
			d.noteInFlight()
		}
		return
	}

	isOverdue := d.At.Sub(time.Unix(o.TrialAt, 0)) > 3*d.Startup.Std()+time.Minute
	if o.After.Seconds == 0 && d.Serving < min(o.TrialSize, d.From) && !isOverdue {
		return
	}
	o.After.Serving = max(o.After.Serving, d.Serving)
	d.average(&o.After)
	if o.After.Seconds == 0 {
		return
	}

	added := d.addedShare()
	gain, expected, noise := d.gainOf(o.After)

	// Few responses cannot prove a gain. It is believed if the trial was too small to end the overload.
	wasTooSmall := d.hadQueue() || o.Before.Rate*(1+added) < d.traffic.arriving*(1-headroom)

	switch {
	case gain > gainShare*expected && (gain > noise || (wasTooSmall && isComplete(o.After))):
		before, after := perInstance(o.Before), perInstance(o.After)
		o.Proportional = isSimilar(before, after)
		d.keepTrial()
	case !isComplete(o.After):
	case added < (minTrialFactor-1)/2 && expected < noise: // too small a step to tell
		o.State = fsm.OverloadObserved
	default:
		d.giveUpTrial()
	}
}

// addedShare returns by what share the serving instances have grown since the latest trial began.
func (d *decider) addedShare() float64 {
	return float64(d.Serving)/float64(d.Overload.Before.Serving) - 1
}

// gainOf compares a throughput with the one before the latest trial. It returns the gain, the gain that would be in
// proportion to the added instances, and the gain that chance explains.
func (d *decider) gainOf(after fsm.Throughput) (gain, expected, noise float64) {
	before := d.Overload.Before

	// A group that completes almost nothing must gain a noticeable part of what arrives.
	expected = d.addedShare() * max(before.Rate, 0.05*d.traffic.arriving)
	noise = noiseMargin * math.Sqrt(max(before.Rate, after.Rate)*(1/before.Seconds+1/after.Seconds))
	return after.Rate - before.Rate, expected, noise
}

// keepTrial ends a trial that has raised the throughput, or ended the overload.
func (d *decider) keepTrial() {
	o := &d.Overload
	o.State, o.Failures, o.RetryAt = fsm.OverloadHelped, 0, 0
	o.Floor = max(o.Floor, min(o.TrialSize, d.Serving))
	o.PerInstance = perInstanceOf(o)
}

// giveUpTrial ends a useless trial. If the group completes no more than at first, the earlier trials were luck.
func (d *decider) giveUpTrial() {
	o := &d.Overload
	if d.gainsNothing() {
		o.Floor = o.BaseSize
	}

	o.State, o.TrialAt, o.RetryAt = fsm.OverloadUndone, d.At.Unix(), d.At.Add(d.backoffAfter(o.Failures)).Unix()
	o.Failures++
	o.Proportional, o.GainSince = false, 0
	if d.Rules >= rulesOfOutages {
		d.forgetCapacitySince(o.Since)
	}
}

// backoffAfter returns the time until the next attempt to grow, after a failure that follows so many others.
func (d *decider) backoffAfter(failures int) time.Duration {
	return min(max(firstBackoff, 3*d.Startup.Std())<<min(failures, 8), maxBackoff)
}

func perInstance(m fsm.Throughput) float64 { return m.Rate / float64(max(m.Serving, 1)) }

// perInstanceOf returns the most that an instance has completed before or during the latest trial.
func perInstanceOf(o *fsm.Overload) float64 {
	return Round(max(perInstance(o.Before), perInstance(o.After)))
}

func isSimilar(a, b float64) bool { return min(a, b) > 0 && max(a, b) <= similarWithin*min(a, b) }
