package scaling

import (
	"cmp"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Backoff is how a group's recent failures hold its next launches back. It is
// computed from the retained rows of its instances, so every leader comes to
// the same answer.
//
//	none ──an instance fails──► holds one launch for each failure ──delays over──► none
//	 ▲                            │ one trial launch every 10 s; every minute
//	 │                            ▼ after 10 failures in a row
//	 └── an instance is healthy for 30 s, or a user says retry
//
// Failures form generations: an instance that was launched after the present
// generation's first failure, and failed too, begins the next one. Instances
// that crash side by side are one generation and lengthen the delay once. A
// trial that fails neither lengthens a delay nor holds a launch back: the
// others would have to wait for it after the cause is gone. The count begins
// again after a quiet time, and with a new template version.
//
// An instance that was stable before it ended is no failure, and neither is a
// lost one: both are replaced at once. One that was ended because it was unhealthy
// is a failure in an update only, where the old version goes on to serve.
type Backoff struct {
	// Failures is the number of generations in a row, with those of trials.
	Failures int
	// Held is how many launches have to wait, one for each failed instance
	// whose delay is not over.
	Held int
	// Until is when the next of them may go; zero when none waits.
	Until time.Time
	// Trial is when one of them goes all the same, to find out whether the
	// cause is gone; zero when none waits.
	Trial time.Time
	// Reason is that of the newest failure.
	Reason string

	// since is when the first failure that holds a launch back happened.
	since time.Time
	// evidence are the rows that the computation needs next time as well.
	evidence map[string]bool
}

// backoffOf computes the back-off of one release from its instances.
func (v *view) backoffOf(t *fsm.Template, instances []*fsm.Instance) Backoff {
	now, lim := v.fleet.now, v.Limits
	b := Backoff{evidence: map[string]bool{}}
	r := recordOf(instances, v.group.RetriedAt, v.updating, now)
	quiet := lim.BackoffMax + quietAfter
	if t != nil {
		quiet += v.group.Check(t).Grace.Std()
	}
	var all, regular generations // regular is without trials
	var lastEnd time.Time
	for _, i := range r.failures {
		if i.LaunchedAt.Sub(lastEnd) > quiet {
			all, regular = nil, nil
		}
		lastEnd, b.Reason = i.Since, cmp.Or(i.UnhealthyReason, i.Reason)
		all.add(i)
		if i.Trial {
			continue
		}
		regular.add(i)
		if until := i.Since.Add(lim.delay(len(regular))); until.After(now) {
			b.hold(i, until)
		}
	}
	if b.Held == 0 && now.Sub(lastEnd) > quiet {
		return Backoff{}
	}
	b.Failures = len(all)
	for _, i := range slices.Concat(all.newest(), regular.newest()) {
		b.evidence[i.ID] = true
	}
	if b.Held > 0 {
		b.Until = sooner(b.Until, r.stableAt)
	}
	if b.Held > 0 && v.fleet.state.Level() >= fsm.LevelTruth { // older nodes cannot tell a trial from others
		b.Trial = later(b.since, r.launchedAt).Add(trialEvery(b.Failures))
	}
	return b
}

func (b *Backoff) hold(i *fsm.Instance, until time.Time) {
	b.Held++
	b.evidence[i.ID] = true
	b.Until, b.since = sooner(b.Until, until), sooner(b.since, i.Since)
}

// generations are the first failures of each generation, oldest first.
type generations []*fsm.Instance

func (g *generations) add(i *fsm.Instance) {
	if n := len(*g); n == 0 || !i.LaunchedAt.Before((*g)[n-1].Since) {
		*g = append(*g, i)
	}
}

// newest are as many as ever make a difference.
func (g generations) newest() []*fsm.Instance { return g[max(0, len(g)-maxGenerations):] }

// record is how the instances of one release have done.
type record struct {
	// failures are those since an instance was last stable, in the order in
	// which they happened.
	failures []*fsm.Instance
	// launchedAt is when the newest instance was launched.
	launchedAt time.Time
	// stableAt is when the next instance will be stable; zero for none.
	stableAt time.Time
}

// recordOf leaves out the failures before works, a time at which the release counts as working.
func recordOf(instances []*fsm.Instance, works time.Time, updating bool, now time.Time) record {
	var r record
	for _, i := range instances {
		r.launchedAt = later(r.launchedAt, i.LaunchedAt)
		switch {
		case i.StableAt.After(now):
			r.stableAt = sooner(r.stableAt, i.StableAt)
		case !i.StableAt.IsZero():
			works = later(works, i.StableAt)
		case i.State == fsm.Failed, updating && i.UnhealthyReason != "":
			r.failures = append(r.failures, i)
		}
	}
	r.failures = slices.DeleteFunc(r.failures, func(i *fsm.Instance) bool { return !i.Since.After(works) })
	slices.SortStableFunc(r.failures, func(a, b *fsm.Instance) int {
		return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.ID, b.ID))
	})
	return r
}

// delay after the n-th generation of failures.
func (l Limits) delay(n int) time.Duration {
	return min(l.BackoffMin<<min(n-1, maxGenerations), l.BackoffMax)
}

// trialEvery is the time between two trials after n generations of failures.
func trialEvery(n int) time.Duration {
	if n >= maxGenerations {
		return trialEverySlow
	}
	return trialEveryFast
}
