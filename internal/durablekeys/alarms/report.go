package alarms

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/internal/durablekeys"
	"github.com/pacelinehq/paceline/internal/durablekeys/entries"
)

const (
	// KeepsFailing is the number of failures from which an alarm is reported. They take about 15 s. A timeout
	// takes longer, and is reported at once.
	KeepsFailing = 5
	// maxTracked bounds the failing alarms that are remembered for a group, and maxExamples those that a report names.
	maxTracked  = 1000
	maxExamples = 3
	// retryGrace is how long after its next try was due a failing alarm is forgotten. It has been cancelled or replaced
	// then, or another node delivers it.
	retryGrace = 10 * time.Second
	// lateAfter is from when an alarm that waits for capacity is a demand for more instances.
	lateAfter = time.Second
	// warnEvery is the least time between two warnings about a group.
	warnEvery = time.Minute
)

// Report is what one node knows of a group's alarms.
type Report struct {
	// Delivered and Failed count the deliveries since the node started.
	Delivered, Failed uint64
	InFlight          int
	// Delay is for how long the oldest alarm has been due whose delivery has not begun.
	Delay time.Duration
	// Late is the longest Delay of the alarms that wait because their owner, or the group, has reached its limit.
	Late time.Duration
	// Demand is the number of late alarms that more instances could take, up to one limit for each owner.
	Demand int
	// Failing is the number of alarms that keep failing, up to 1,000. Examples are those with the most failures.
	Failing  int
	Examples []Failing
	// Of the failing alarms, TimedOut counts those whose last delivery has timed out, and Moved those that another node
	// delivers next. That node may count them too.
	TimedOut, Moved int
}

// Failing is an alarm that keeps failing.
type Failing struct {
	Key      string // need not be UTF-8
	At       time.Time
	Failures int
	Error    string // of the last delivery
	NextTry  time.Time

	hasTimedOut bool
}

// tally counts the deliveries of a group.
type tally struct {
	delivered, failed uint64
	failing           map[string]Failing
	warnedAt          time.Time
}

// record counts a delivery, and reports whether its failure is worth a warning.
func (t *tally) record(job delivery, r result, now time.Time) (isNews bool) {
	if (r.storeErr == nil && !r.hasMoved) || r.alarm.ID != 0 {
		delete(t.failing, job.Key)
	}
	if r.alarm.ID == 0 {
		return false
	}
	if r.failure == nil {
		t.delivered++
		return false
	}

	t.failed++
	failures, hasTimedOut := r.alarm.Failures+1, r.status == durablekeys.StatusTimedOut
	if (failures >= KeepsFailing || hasTimedOut) && len(t.failing) < maxTracked {
		if t.failing == nil {
			t.failing = map[string]Failing{}
		}
		t.failing[job.Key] = Failing{
			Key: job.Key, At: r.alarm.At, Failures: failures, Error: r.failure.Error(), NextTry: now.Add(r.retryIn),
			hasTimedOut: hasTimedOut,
		}
	}

	if isNews = now.Sub(t.warnedAt) >= warnEvery; isNews {
		t.warnedAt = now
	}
	return isNews
}

// Reports returns a report for each group whose alarms this node delivers.
func (d *Deliverer) Reports() map[string]Report {
	st, now := d.cfg.Cluster.State(), d.cfg.Cluster.Now()

	d.mu.Lock()
	defer d.mu.Unlock()
	d.pruneGroups()

	reports := map[string]Report{}
	for name, g := range d.groups {
		r := Report{Delivered: g.delivered, Failed: g.failed, InFlight: len(g.inFlight)}
		if IsDeliverable(st, name) {
			r.addDelays(d.agenda.overdue(name, now), g.limits, now)
		}

		g.forgetFailing(now.Add(-r.Delay))
		r.addFailing(g.failing, func(key string) bool { return entries.LeaderOf(st, name, key) == d.cfg.Node })
		reports[name] = r
	}
	return reports
}

func (r *Report) addDelays(overdue []bookmark, l *limits, now time.Time) {
	lateLanes := map[string]int{} // by owner; each has at least one alarm
	for _, b := range overdue {
		delay := now.Sub(b.at)
		r.Delay = max(r.Delay, delay)
		if b.lane == mainLane || !b.notBefore.IsZero() {
			continue
		}

		owner := l.ownerAt(b.lane)
		if owner != "" || !l.isPerOwner() {
			r.Late = max(r.Late, delay)
		}
		if owner != "" && delay >= lateAfter {
			lateLanes[owner]++
		}
	}

	for owner, lanes := range lateLanes {
		r.Demand += min(lanes, l.shareOf(owner))
	}
}

// forgetFailing drops the failing alarms whose next try has not come. Those that were due by a time have been delivered.
func (g *group) forgetFailing(deliveredUntil time.Time) {
	maps.DeleteFunc(g.failing, func(key string, f Failing) bool {
		_, isInFlight := g.inFlight[key]
		return !isInFlight && deliveredUntil.Sub(f.NextTry) > retryGrace
	})
}

func (r *Report) addFailing(failing map[string]Failing, isLed func(key string) bool) {
	worst := slices.SortedFunc(maps.Values(failing), func(a, b Failing) int {
		return cmp.Or(cmp.Compare(b.Failures, a.Failures), cmp.Compare(a.Key, b.Key))
	})
	r.Failing, r.Examples = len(worst), worst[:min(len(worst), maxExamples)]

	for _, f := range worst {
		if f.hasTimedOut {
			r.TimedOut++
		}
		if !isLed(f.Key) {
			r.Moved++
		}
	}
}
