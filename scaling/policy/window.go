package policy

import (
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// An idle instance is insurance against the time that it takes to get one back. So the default
// shrink window is a multiple of that time, between these bounds.
const (
	windowFactor   = 10
	shortestWindow = time.Minute
	longestWindow  = 10*time.Minute + 30*time.Second
	// regretFadesOver is the time in which a lengthened window falls to about a third.
	regretFadesOver = 30 * time.Minute
)

// adaptsWindow reports whether the shrink window follows the start-up time.
func (d *decider) adaptsWindow() bool {
	return !d.basis.Legacy && d.basis.Scaling.Shrink.Window == nil && d.shrink.window > 0 && d.Startup > 0 && d.SlowScaleIn == ""
}

// adaptWindow shortens the default shrink window as far as the start-up time and earlier shortages allow.
func (d *decider) adaptWindow() {
	if !d.adaptsWindow() {
		return
	}

	last := &d.basis.Memory.Last
	regret := last.RegretWindow.Std()
	if !d.IsBurst() {
		left := max(0, 1-d.At.Sub(last.At).Abs().Seconds()/regretFadesOver.Seconds())
		regret = time.Duration(left * float64(regret)).Truncate(time.Millisecond)
	}

	d.shrink.window = d.startupWindow()
	if regret > d.shrink.window {
		d.RegretWindow, d.shrink.window = fsm.Duration(regret), regret.Round(time.Second)
	}
}

// startupWindow is the window for the time that it takes to notice a shortage and to start an instance.
// A metric that arrives rarely is noticed late.
func (d *decider) startupWindow() time.Duration {
	startup := min(d.Startup.Std(), longestWindow)
	if windowFactor*startup >= longestWindow {
		return longestWindow
	}

	return min(max(windowFactor*(startup+d.sampleGap()), shortestWindow), longestWindow).Round(time.Second)
}

// sampleGap returns the longest time between two values of the tracked metrics.
func (d *decider) sampleGap() time.Duration {
	gap := d.Interval.Std() * time.Duration(1+longestGap(d.basis.Memory.Loads))
	for _, l := range d.basis.Memory.Loads {
		r, _ := d.Reading(l.Metric)
		gap = max(gap, r.Every.Std())
	}
	return gap
}

// longestGap returns the most evaluations in a row that lacked one of the tracked metrics.
func longestGap(loads []fsm.RecentLoad) (longest int) {
	for _, l := range loads {
		gap := 0
		for _, total := range l.Totals {
			gap++
			if total != fsm.NoSample {
				gap = 0
			}
			longest = max(longest, gap)
		}
	}
	return longest
}

// regretShrinking doubles the window of a group that has to grow because it is short of capacity,
// when its last change was a scale-in that the longest window would have delayed.
func (d *decider) regretShrinking() {
	m := &d.basis.Memory
	if d.To <= d.From || !d.adaptsWindow() || d.shrink.window >= longestWindow {
		return
	}
	if !m.ShrankAt.After(m.GrewAt) || d.At.Sub(m.ShrankAt) >= longestWindow {
		return
	}

	if d.IsBurst() || slices.ContainsFunc(d.basis.Policies, d.exceedsCapacity) {
		d.shrink.window = min(2*d.shrink.window, longestWindow)
		d.RegretWindow, d.ShrinkWindow = fsm.Duration(d.shrink.window), fsm.Duration(d.shrink.window)
	}
}

// exceedsCapacity reports whether the load of a policy, without any headroom, is more than the present size handles.
func (d *decider) exceedsCapacity(p *fsm.Policy) bool {
	r, ok := readingFor(p, &d.Observation)
	return ok && p.TracksLoad() && d.applies(p) && r.Total > float64(d.From)*d.capacity(p)
}

// windowText says why the default shrink window has its length; "" if the user has set it, or there is nothing to tell.
func (d *decider) windowText() string {
	if d.basis.Legacy || d.basis.Scaling.Shrink.Window != nil || d.shrink.window == 0 || d.Startup == 0 {
		return ""
	}

	window, startup := span(d.shrink.window), span(d.Startup.Std())
	switch {
	case d.startupWindow() == longestWindow:
		return ""
	case d.SlowScaleIn == fsm.SlowForSessions:
		return fmt.Sprintf("the shrink window stays at %s because sessions are tied to instances", window)
	case d.SlowScaleIn == fsm.SlowForConnections:
		return fmt.Sprintf("the shrink window stays at %s while tunnels, TCP connections or event streams are open", window)
	case d.SlowScaleIn != "":
		return fmt.Sprintf("the shrink window stays at %s because the startup time is unknown without a health check", window)
	case d.RegretWindow > 0:
		return fmt.Sprintf("the group ran short of capacity soon after scaling in, so the shrink window is %s; it returns to %s within about an hour",
			window, span(d.startupWindow()))
	case d.sampleGap() > d.Interval.Std():
		return fmt.Sprintf("instances start within %s and some evaluations have no sample, so the shrink window is %s", startup, window)
	}
	return fmt.Sprintf("instances start within %s, so the shrink window is %s", startup, window)
}
