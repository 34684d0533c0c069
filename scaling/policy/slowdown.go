package policy

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// More load never lowers what a group completes. If an overload does, the instances have become slower, and mostly the
// cause is a dependency. The capacity that such an overload teaches holds the instances that absorb the slowdown. It is
// dropped when the group is as fast as before, because the outage may have ended by itself, whatever a trial has shown.

const (
	// paceFading is the share by which the usual pace may worsen in a second. It is small, because the first
	// evaluations of an outage do not find an overload yet.
	paceFading = 0.002
	// asFastWithin is the factor within which a response time counts as the usual one.
	asFastWithin = 1.5
	// provesScaleInFor is how long after a scale-in an overload is put down to the missing instances.
	provesScaleInFor = time.Minute
)

// trackPace advances the usual pace, and ends what a slowdown has taught.
func (d *decider) trackPace() {
	if d.Rules < rulesOfOutages {
		return
	}

	u, o := &d.Usual, &d.Overload
	switch {
	case u.SlowedAt != 0 && d.hasUsualPace():
		o.Distorted = o.State != ""
		d.forgetCapacitySince(u.SlowedAt)
		u.SlowedAt = 0
	case u.SlowedAt != 0 && (o.State != "" || d.Capacity.At >= u.SlowedAt): // the pace stays frozen
	case d.RollingOut || d.At.Sub(d.basis.Memory.ShrankAt) < provesScaleInFor:
		*u = fsm.Pace{}
	case o.State == "":
		u.SlowedAt = 0
		d.learnPace()
	case d.isOverloaded() && d.traffic.known && o.BaseThroughput*(1+headroom) < u.Requests:
		u.SlowedAt = o.Since
	}
}

// responseSeconds returns the mean response time, if requests are served and mostly succeed. Failures are often fast.
func (d *decider) responseSeconds() (seconds float64, ok bool) {
	t := &d.traffic
	r, isMeasured := d.Reading("responseTime")
	succeeds := t.known && !t.overloaded && t.completed > t.arriving/2
	return r.Value / 1000, isMeasured && r.Value > 0 && succeeds
}

// learnPace follows a better pace quickly, and a worse one slowly. Slow responses raise no throughput, because an overload
// by more load begins with them, and its load would then pass for the usual one.
func (d *decider) learnPace() {
	seconds, ok := d.responseSeconds()
	u, fading := &d.Usual, 1+paceFading*d.interval()
	switch {
	case !ok:
	case u.Requests == 0:
		u.Requests, u.Seconds = Round(d.traffic.completed), Round(seconds)
	default:
		completed := d.traffic.completed
		if seconds > asFastWithin*u.Seconds {
			completed = min(completed, u.Requests)
		}
		u.Requests = Round(max((u.Requests+completed)/2, u.Requests/fading))
		u.Seconds = Round(min((u.Seconds+seconds)/2, u.Seconds*fading))
	}
}

// hasUsualPace reports whether the group serves no more than its usual load, and as fast as usual. The load is the
// highest of several evaluations, because a higher one also dips by chance.
func (d *decider) hasUsualPace() bool {
	var buffer [fsm.RecentSamples]float64
	recent := recentOf(d.basis.Memory.AppendTotals(buffer[:0], "requests", &d.Observation))
	seconds, ok := d.responseSeconds()
	return ok && seconds <= asFastWithin*d.Usual.Seconds && slices.Max(recent[:levelSpan]) <= similarWithin*d.Usual.Requests
}
