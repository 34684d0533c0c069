package policy

import (
	"math"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// The proxies only estimate a queue, from each instance's normal response time. An instance that starts during an overload
// takes the slow time as normal, so a trial can make the queue seem to end. Only the responses show whether it has.

const (
	// A queue is followed by the requests in flight if they are at least minInFlight, and minQueueShare of them wait.
	// Otherwise chance, or long polls, would decide.
	minInFlight, minQueueShare = 10, 1.0 / 3
	// lastingTime is how long a relief must last to prove a trial, or to end a back-off.
	lastingTime = 30 * time.Second
)

// noteInFlight keeps the requests in flight of a group that has not grown yet.
func (d *decider) noteInFlight() {
	open, _ := d.Reading("inflight")
	if d.Rules >= rulesOfOutages && open.Total >= minInFlight && d.traffic.waiting >= minQueueShare*open.Total {
		d.Overload.InFlight = min(open.Total, maxTotal)
	}
}

// hasHiddenQueue reports whether successful responses are neither more nor faster than before the latest trial, and most
// of its requests in flight remain. That ends with the back-off, because the slow time may be the new normal.
func (d *decider) hasHiddenQueue() bool {
	o, t := &d.Overload, &d.traffic
	switch {
	case o.InFlight == 0 || !t.known || o.State == fsm.OverloadObserved:
		return false
	case o.State == fsm.OverloadUndone && d.At.Unix() >= o.RetryAt:
		return false
	}

	// By Little's law, the time for each response is the requests in flight divided by the throughput.
	open, _ := d.Reading("inflight")
	areMore := t.completed > o.Before.Rate*(1+gainShare/2)
	areFaster := similarWithin*open.Total*o.Before.Rate < o.InFlight*t.completed
	return open.Total >= o.InFlight/2 && !areMore && !areFaster
}

// judgeRelief judges a trial whose instances serve, in an evaluation without overload. The trial keeps its instances
// until the relief has lasted.
func (d *decider) judgeRelief(hasJustEnded bool) {
	o, t := &d.Overload, &d.traffic
	if hasJustEnded {
		o.After.Serving = d.Serving
	}

	noise := noiseMargin * math.Sqrt(o.Before.Rate/d.interval())
	areNoFewer := t.completed > 0 && t.completed+noise >= o.Before.Rate
	switch {
	case !d.hasClearlyEnded():
	case o.After.Serving == 0: // it had ended before the new instances served
		o.State = fsm.OverloadObserved
	case secondsBetween(o.LastAt, d.At.Unix()) < lastingTime:
		o.PerInstance = perInstanceOf(o)
	case areNoFewer:
		d.keepRelief()
		o.InFlight = 0
	case t.completed >= t.arriving/2: // the load has gone, which proves nothing; it may return before the overload ends
		o.State, o.Floor = fsm.OverloadObserved, d.floorOfRelief()
	default: // requests now fail at once
		o.After = fsm.Throughput{Serving: d.Serving, Rate: Round(t.completed), Seconds: d.interval()}
		d.giveUpTrial()
	}
}

// reliefShowsCapacity reports whether to learn the capacity from a trial that has ended an overload. That does not wait for
// the relief to last, because the load may still be rising. An end of timeouts is clear only later, and then confirms or
// corrects the capacity from before.
func (d *decider) reliefShowsCapacity(hasJustEnded bool) bool {
	o := &d.Overload
	hasOlderCapacity := d.Capacity.Requests != 0 && d.Capacity.At <= o.LastAt
	hasHelped := d.awaitsLastingRelief() || o.State == fsm.OverloadHelped
	return hasHelped && d.hasClearlyEnded() && (hasJustEnded || hasOlderCapacity)
}

// hasOutgrownRelief reports whether an overload has returned at a clearly higher throughput than before the trial that ended
// it. The load has risen, so the next trial must not wait for the rest of this one's instances.
func (d *decider) hasOutgrownRelief() bool {
	o, t := &d.Overload, &d.traffic
	if !d.awaitsLastingRelief() || o.After.Seconds > 0 || d.Serving <= o.Before.Serving || t.seconds == 0 {
		return false
	}

	gain, expected, noise := d.gainOf(fsm.Throughput{Rate: t.completed, Seconds: t.seconds})
	return gain > max(gainShare*expected, noise)
}

// keepRelief keeps a trial, with those of its instances that have ended the overload.
func (d *decider) keepRelief() {
	floor := d.floorOfRelief()
	d.keepTrial()
	d.Overload.Floor = floor
}

// awaitsLastingRelief reports whether a trial's instances have served at the end of an overload, and it is not yet kept.
func (d *decider) awaitsLastingRelief() bool {
	o := &d.Overload
	return d.Rules >= rulesOfOutages && o.State == fsm.OverloadTrial && o.After.Serving > 0
}

// floorOfRelief returns the floor with the instances of a trial that served when the overload ended.
func (d *decider) floorOfRelief() int {
	o := &d.Overload
	return max(o.Floor, min(o.TrialSize, o.After.Serving))
}

// hasLastingGain reports whether an undone trial's bottleneck has gone, given whether this evaluation suggests so.
// A single interval proves nothing, because responses that have hung often arrive together.
func (d *decider) hasLastingGain(hasGain bool) bool {
	o, now := &d.Overload, d.At.Unix()
	switch {
	case d.Rules < rulesOfOutages:
		return hasGain
	case !hasGain:
		o.GainSince = 0
	case o.GainSince == 0:
		o.GainSince = now
	}
	return hasGain && secondsBetween(o.GainSince, now) >= lastingTime
}
