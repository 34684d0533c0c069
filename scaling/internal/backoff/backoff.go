// Package backoff computes how a release's recent failures delay its next launches.
//
//	none ──an instance fails──► holds one launch for each failure ──delays over──► none
//	 ▲                            │ one trial launch every 10 s; every minute
//	 │                            ▼ after 10 failures in a row
//	 └── an instance is healthy for 30 s, or a user says retry
//
// Failures form generations. If an instance that was launched after the present generation's first failure fails too,
// it begins the next generation. So instances that crash side by side lengthen the delay only once. A failed trial
// launch neither lengthens a delay nor holds a launch back, or the others would wait for it after the cause is gone.
// The count begins again after a quiet time.
//
// A lost instance is no failure, and neither is one that was stable before it ended: both are replaced at once.
package backoff

import (
	"cmp"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
)

const (
	// maxGenerations of failures are remembered. More would not lengthen the delay.
	maxGenerations = 10
	// quietAfter is how long after the longest delay, and the health check's grace, a failure is forgotten.
	quietAfter = time.Minute
	// trialEveryFast is the time between two trial launches, and trialEverySlow that time after maxGenerations.
	trialEveryFast = 10 * time.Second
	trialEverySlow = time.Minute
)

// Backoff is how recent failures hold the next launches back. It follows from the instances' rows, so every leader
// computes the same.
type Backoff struct {
	// Failures is the number of generations in a row, including failed trial launches.
	Failures int
	// Held is how many launches have to wait: one for each failed instance whose delay is not over.
	Held int
	// Until is when the next held launch may go ahead; zero when none waits.
	Until time.Time
	// Trial is when one launch goes ahead anyway, to find out whether the cause is gone; zero when none waits.
	Trial time.Time
	// Reason is the reason of the newest failure.
	Reason string

	// evidence has the IDs of the failed instances from which the back-off follows.
	evidence map[string]bool
}

// Needs reports whether the next pass needs an instance's row to compute the same back-off. It is not a method, because
// package scaling exports Backoff.
func Needs(b Backoff, i *fsm.Instance) bool { return b.evidence[i.ID] }

// Rules are the settings of one release's back-off.
type Rules struct {
	// Min is the first delay, and Max the longest. Grace is the health check's.
	Min, Max, Grace time.Duration
	// RetriedAt is when a user last asked to forget the failures.
	RetriedAt time.Time
	// CountsUnhealthy makes the stop of an unhealthy instance a failure. That suits an update, where the old version serves on.
	CountsUnhealthy bool
}

// Of computes the back-off of one release from all of its instances. It replays their failures, oldest first. Each failure
// holds one launch, for a delay that doubles with each generation.
func Of(launched instance.List, r Rules, now time.Time) Backoff {
	h := historyOf(launched, r, now)
	if len(h.failures) == 0 {
		return Backoff{}
	}

	b := Backoff{evidence: map[string]bool{}}
	quiet := r.Max + quietAfter + r.Grace
	var all, withoutTrials instance.List // the first failure of each generation
	var lastFailure, firstHeld time.Time
	for _, i := range h.failures {
		if i.LaunchedAt.Sub(lastFailure) > quiet { // the count begins again
			all, withoutTrials = nil, nil
		}
		lastFailure = i.Since
		b.Reason = cmp.Or(i.UnhealthyReason, i.Reason)
		all = addGeneration(all, i)
		if i.Trial {
			continue
		}

		withoutTrials = addGeneration(withoutTrials, i)
		doublings := min(len(withoutTrials)-1, maxGenerations)
		delay := min(r.Min<<doublings, r.Max)
		if until := i.Since.Add(delay); until.After(now) {
			b.Held++
			b.Until = compare.Sooner(b.Until, until)
			b.evidence[i.ID] = true
			firstHeld = compare.Sooner(firstHeld, i.Since)
		}
	}
	if b.Held == 0 && now.Sub(lastFailure) > quiet {
		return Backoff{}
	}

	b.Failures = len(all)
	for _, i := range slices.Concat(all.Last(maxGenerations), withoutTrials.Last(maxGenerations)) {
		b.evidence[i.ID] = true
	}
	if b.Held > 0 {
		b.Until = compare.Sooner(b.Until, h.nextStable) // a stable instance ends the back-off
		b.Trial = compare.Later(firstHeld, h.lastLaunch).Add(trialEvery(b.Failures))
	}
	return b
}

// addGeneration appends a failure to the first failures of the generations, if it begins a new generation.
func addGeneration(firsts instance.List, failed *fsm.Instance) instance.List {
	if len(firsts) > 0 && failed.LaunchedAt.Before(firsts[len(firsts)-1].Since) {
		return firsts
	}
	return append(firsts, failed)
}

// history is how the instances of one release have done.
type history struct {
	// failures are those since an instance last became stable or a user retried, oldest first.
	failures instance.List
	// nextStable is when the next instance will become stable, or zero.
	lastLaunch, nextStable time.Time
}

// historyOf sums up the instances of one release. It drops the failures from before the release last worked.
func historyOf(launched instance.List, r Rules, now time.Time) (h history) {
	workedAt := r.RetriedAt
	for _, i := range launched {
		h.lastLaunch = compare.Later(h.lastLaunch, i.LaunchedAt)
		switch {
		case i.StableAt.After(now):
			h.nextStable = compare.Sooner(h.nextStable, i.StableAt)
		case !i.StableAt.IsZero():
			workedAt = compare.Later(workedAt, i.StableAt)
		case i.State == fsm.Failed, r.CountsUnhealthy && i.UnhealthyReason != "":
			h.failures = append(h.failures, i)
		}
	}

	recent := h.failures.Where(func(i *fsm.Instance) bool { return i.Since.After(workedAt) })
	h.failures = recent.Sorted(func(a, b *fsm.Instance) int { return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.ID, b.ID)) })
	return h
}

// trialEvery returns the time between two trial launches after some generations of failures.
func trialEvery(generations int) time.Duration {
	if generations >= maxGenerations {
		return trialEverySlow
	}
	return trialEveryFast
}
