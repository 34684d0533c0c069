package policy

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/phrase"
)

// The safety rules hold for every type of policy:
//
//  1. While a policy that could grow the group lacks data, only limits and its fallback shrink the group.
//  2. Open connections keep one instance, unless a limit says zero.
//  3. A group that a request has woken keeps its instance for a while, unless a ceiling says zero.
//     Under that ceiling no request wakes the group; see [fsm.State.HasZeroCeiling].
//  4. A tracked custom metric that is 0 while requests arrive shrinks the group only in steps. Its source may be broken,
//     and each step gives an overload the time to show.

const (
	// wakeHold is how long a group that a request has woken is not put back to 0.
	wakeHold = time.Minute
	// By rule 4, a group loses at most one in zeroShare of its instances, and at least one, in each zeroPause.
	zeroShare, zeroPause = 4, 30 * time.Second
)

// lacksData reports whether a policy forbids a scale-in by rule 1. The leader repeats the value of a slow
// source until the next one is overdue, so a missing reading is an overdue one.
func (d *decider) lacksData(p *fsm.Policy) bool {
	if !d.measuresNow(p) {
		return false
	}

	r, ok := readingFor(p, &d.Observation)
	f := d.Finding(p.Name)
	switch {
	case ok:
		return r.Partial
	case f.Proposes(): // its fallback
		return false
	case d.Rules < rulesOfGrowth:
		return p.TracksLoad()
	}
	return d.growsOnMetric(p) && !d.hasNothingToMeasure(p)
}

// hasNothingToMeasure reports whether a metric has no value only because the group gets no requests.
func (d *decider) hasNothingToMeasure(p *fsm.Policy) bool {
	requests, ok := d.Reading("requests")
	return p.Metric == "responseTime" && ok && !requests.Partial && requests.Total == 0
}

// mayUndo applies rule 1 to the undoing of a trial, which skips the restraints.
func (d *decider) mayUndo() bool { return !d.Blind || d.Rules < rulesOfGrowth }

// keepConnections applies rule 2. It runs before the limits, which overrule it.
func (d *decider) keepConnections() {
	if d.To == 0 && d.From > 0 && d.Connected {
		d.clamp(phrase.LimitConnected, 1)
		d.Need = max(d.Need, 1) // so that the window begins when the last connection closes
	}
}

// keepWoken applies rule 3: the first instance may not even have served the request that woke the group.
func (d *decider) keepWoken() {
	if d.To > 0 || d.From == 0 || d.At.Sub(d.basis.WokenAt) >= wakeHold+d.Startup.Std() {
		return
	}

	if _, most := d.bounds(); most > 0 || d.Rules < rulesOfGrowth {
		d.clamp(phrase.LimitWoken, 1)
	}
}

// doubtZero applies rule 4. A shrink rate that the user has set replaces it.
func (d *decider) doubtZero() {
	if d.To >= d.From || d.Rules < rulesOfGrowth || d.basis.Scaling.Shrink.HasRate() || !d.restsOnZero() {
		return
	}

	step := max(1, d.From/zeroShare)
	if d.At.Sub(d.basis.Memory.ShrankAt) < zeroPause {
		step = 0
	}
	d.hold(phrase.LimitZero, d.From-step)
}

// restsOnZero reports whether the winning policy tracks a custom metric that is 0, although requests arrive.
func (d *decider) restsOnZero() bool {
	requests, _ := d.Reading("requests")
	return requests.Total > 0 && slices.ContainsFunc(d.basis.Policies, func(p *fsm.Policy) bool {
		r, ok := readingFor(p, &d.Observation)
		return p.Name == d.Winner && p.TracksLoad() && !fsm.IsBuiltin(p.Metric) && ok && r.Total == 0
	})
}
