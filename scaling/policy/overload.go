package policy

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/phrase"
)

// overloadEndsAfter is how long a group must be free of overload before its floor and back-off end.
const overloadEndsAfter = time.Minute

// traffic is what the proxies saw of a group in one evaluation. Rates are per second.
type traffic struct {
	arriving, waiting, completed, timedOut float64
	// known is false if nothing was measured, or a proxy's part is missing.
	known bool
	// seconds is the time that no earlier evaluation has covered.
	seconds float64
	// overloaded is set if requests queue or time out at instances that serve.
	overloaded bool
	// lasts is set if the evaluation before found the group overloaded too.
	lasts bool
}

func (d *decider) measureTraffic() traffic {
	last := &d.basis.Memory.Last
	requests, ok := d.Reading("requests")
	if !ok || requests.Total < 0 {
		return traffic{}
	}

	t := traffic{
		arriving: min(requests.Total, maxTotal), waiting: min(waitingAt(&d.Observation), maxTotal),
		completed: d.Completed, timedOut: d.TimedOut, known: !requests.Partial,
		seconds: min(max(d.At.Sub(last.At).Seconds(), 0), d.interval()),
	}
	if t.completed == 0 && t.timedOut == 0 && !d.NoneCompleted { // pushed metrics have no count of responses
		t.completed = max(0, t.arriving-(t.waiting-min(waitingAt(&last.Observation), maxTotal))/d.interval())
	}
	if d.Serving < last.Serving { // the responses came from more instances than are left
		t.seconds = 0
	}

	t.overloaded = d.Serving > 0 && (d.timesOut(&t) || isQueue(t.waiting, t.arriving, d.Serving))
	return t
}

// isQueue reports whether there is a waiting request for each instance, and they delay requests by 2 ms.
func isQueue(waiting, arriving float64, serving int) bool {
	return waiting >= max(1, float64(serving), 0.002*arriving)
}

// trackOverload advances the overload and the learned capacity of the last evaluation. It runs before the policies,
// which depend on both.
func (d *decider) trackOverload() {
	b, last := d.basis, &d.basis.Memory.Last
	if b.Legacy || !slices.ContainsFunc(b.Policies, d.measuresNow) {
		return
	}

	d.traffic, d.Capacity, d.Usual = d.measureTraffic(), last.Capacity, last.Usual
	d.reviseCapacity()
	if b.Suspension("", d.At) != nil {
		return
	}

	// A size that a user has set is the new base, and ends a trial.
	age := d.At.Sub(time.Unix(last.Overload.LastAt, 0))
	if last.Overload.State != "" && d.From == last.To && age >= 0 && age <= max(overloadEndsAfter, 3*d.Interval.Std()) {
		d.Overload = last.Overload
		d.keepSteps()
		d.traffic.overloaded = d.traffic.overloaded || d.hasHiddenQueue()
	}

	switch {
	case d.Overload.State != "" && d.Serving == 0 && d.traffic.arriving > 0: // losing every instance ends no overload
		d.traffic.overloaded, d.Overload.LastAt = true, d.At.Unix()
	case d.traffic.overloaded:
		d.continueOverload()
	case d.traffic.known && d.Overload.State != "":
		d.pauseOverload()
	}
	d.noteDistortion()
	d.trackPace()
}

// keepSteps adds to the floor what a step policy has just added, so that undoing a trial leaves it.
func (d *decider) keepSteps() {
	last, added := &d.basis.Memory.Last, 0
	for _, p := range d.basis.Policies {
		if f := last.Finding(p.Name); p.IsStep() && f.Proposes() {
			added = max(added, min(f.Size, last.To)-last.From)
		}
	}

	d.Overload.BaseSize += added
	d.Overload.Floor += added
}

// measuresNow reports whether a policy applies, and looks at a metric.
func (d *decider) measuresNow(p *fsm.Policy) bool { return p.Schedule == nil && d.applies(p) }

// tracksNow reports whether a policy applies, and tracks load.
func (d *decider) tracksNow(p *fsm.Policy) bool { return p.TracksLoad() && d.applies(p) }

// growsOnMetric reports whether a policy applies, and can grow the group for a metric.
func (d *decider) growsOnMetric(p *fsm.Policy) bool {
	return d.measuresNow(p) && (p.TracksLoad() || p.Direction == fsm.Up)
}

func (d *decider) continueOverload() {
	o, last, now := &d.Overload, &d.basis.Memory.Last, d.At.Unix()
	if o.State == "" {
		*o = fsm.Overload{State: fsm.OverloadObserved, Since: now, BaseSize: d.From, Floor: d.From}
	}

	d.traffic.lasts = o.LastAt != 0 && o.LastAt == last.At.Unix()
	o.LastAt = now
	if !d.traffic.known {
		return
	}

	if o.TrialAt == 0 && d.Serving <= o.BaseSize { // the policies may reach the limit before any trial
		o.BaseThroughput = Round(d.traffic.completed)
		d.noteInFlight()
	}

	if d.hasOutgrownRelief() {
		d.keepRelief()
	}
	if o.State == fsm.OverloadTrial {
		d.judgeTrial()
	} else if d.traffic.lasts {
		d.measureOverload()
	}
	if d.mayBeginTrial() {
		d.beginTrial()
	}
}

// pauseOverload handles an evaluation in which nothing waits, during or shortly after an overload.
func (d *decider) pauseOverload() {
	o := &d.Overload
	hasJustEnded := o.LastAt == d.basis.Memory.Last.At.Unix()
	isRelieved := false
	switch {
	case o.State != fsm.OverloadTrial || d.Serving <= o.Before.Serving:
	case d.Rules >= rulesOfOutages:
		d.judgeRelief(hasJustEnded)
		isRelieved = d.reliefShowsCapacity(hasJustEnded)
	case !d.hasClearlyEnded():
		if hasJustEnded {
			o.After.Serving = d.Serving
		}
	case hasJustEnded || o.After.Serving > 0:
		d.keepTrial()
		hasJustEnded = true
	default: // it had ended before the new instances served
		o.State = fsm.OverloadObserved
	}

	switch {
	case o.Distorted || d.hasDeliveryTimeouts():
	case isRelieved || (o.State == fsm.OverloadHelped && hasJustEnded):
		d.learnCapacity()
	case d.hasOutgrownOverload():
		d.learnTentatively()
	}
}

// hasOutgrownOverload reports whether an overload has ended with more instances than it began with, and
// no trial has shown them to be useless.
func (d *decider) hasOutgrownOverload() bool {
	o := &d.Overload
	isMeasured := o.TrialAt != 0 || o.After.Seconds > 0
	return isMeasured && o.Failures == 0 && d.Serving > o.BaseSize && d.hasClearlyEnded()
}

// isOverloaded reports whether this evaluation has found the group overloaded.
func (d *decider) isOverloaded() bool {
	return d.Overload.State != "" && d.Overload.LastAt == d.At.Unix()
}

// allowForOverload raises the need for the learned capacity, an overload's floor and a trial.
func (d *decider) allowForOverload() {
	o := &d.Overload
	if size, ok := d.sizeForCapacity(); ok {
		d.raiseNeed(phrase.LimitCapacity, d.limitOfCapacity().allows(size, d.From))
	}

	switch {
	case o.State == "":
	case d.awaitsLastingRelief() && !d.traffic.overloaded:
		d.raiseNeed(phrase.LimitOverload, min(d.floorOfRelief(), d.From))
	case o.State == fsm.OverloadTrial && !d.traffic.overloaded && !d.hasClearlyEnded():
		d.raiseNeed(phrase.LimitOverload, d.From)
	case o.State == fsm.OverloadUndone || !d.traffic.overloaded:
		d.raiseNeed(phrase.LimitOverload, min(d.floor(), d.From))
	case o.State == fsm.OverloadTrial && o.TrialSize >= d.From:
		d.raiseNeed(phrase.LimitTrial, d.limitOfTrials().allows(o.TrialSize, d.From))
	default:
		d.raiseNeed(phrase.LimitOverload, d.From)
	}
}

func (d *decider) raiseNeed(limit string, size int) {
	if size > d.To {
		d.clamp(limit, size)
		d.Need = size
	}
}

// undoTrial removes the instances of a useless trial at once, whatever the restraints say. The policies keep what they need.
func (d *decider) undoTrial() {
	if !d.UndoesTrial() || !d.mayUndo() {
		return
	}

	size := d.floor()
	for _, p := range d.basis.Policies {
		if f := d.Finding(p.Name); f.Proposes() {
			size = max(size, min(f.Size, d.limitOf(p).size))
		}
	}
	if needed, ok := d.sizeForCapacity(); ok {
		size = max(size, min(needed, d.limitOfCapacity().size))
	}

	if size < d.From {
		d.Clamps = append(d.Clamps[:0], fsm.Clamp{Limit: phrase.LimitUndo, From: d.From, To: size})
		d.Need, d.To = size, size
	}
}

// allowForQueue raises the load of a policy for the requests that wait, unless a trial has shown that instances do not help.
func (d *decider) allowForQueue(p *fsm.Policy, load, arriving float64) float64 {
	o, each := &d.Overload, d.capacity(p)
	switch {
	case p.Metric == "requests":
		if o.Failures == 0 {
			load = max(load, arriving+min(waitingAt(&d.Observation)/clearWithin.Seconds(), arriving))
		}
		return load * d.capacityFactor(p)
	case o.Failures > 0 && (p.Metric == "inflight" || p.Metric == "waiting"): // these count the queue itself
		return min(load, max(0, float64(o.Floor)-0.5)*each)
	}
	return load
}
