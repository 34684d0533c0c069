package fsm

import (
	"slices"
	"strings"
	"time"
)

// CronOutcome is what has become of a cron's start.
type CronOutcome string

// The outcomes of a start.
const (
	// CronSucceeded has run, and ended with exit status 0.
	CronSucceeded CronOutcome = "succeeded"
	// CronFailed has another exit status, timed out, or could not be launched.
	CronFailed CronOutcome = "failed"
	// CronUnknown may have done all, some or none of its work. It is not repeated.
	CronUnknown CronOutcome = "unknown"
	// CronMissed could not start in time.
	CronMissed CronOutcome = "missed"
	// CronSkipped was left out on purpose: an earlier run was still running, or the state was restored.
	CronSkipped CronOutcome = "skipped"
	// CronCanceled was stopped by a user.
	CronCanceled CronOutcome = "canceled"
)

// IsFailure reports whether the outcome is one that a user must hear of.
func (o CronOutcome) IsFailure() bool { return o == CronFailed || o == CronUnknown || o == CronMissed }

// CronResult is what has become of one start of a cron, or of consecutive starts that had no run.
type CronResult struct {
	// Outcome is succeeded, failed, unknown, missed, skipped or canceled.
	Outcome CronOutcome `json:"outcome"`
	// ScheduledAt is the time for which the start, or the last of several, was scheduled; omitted for a manual run.
	ScheduledAt time.Time `json:"scheduledAt,omitzero"`
	// Count is the number of starts that the result stands for. At most 1000 are counted after one outage.
	Count int `json:"count"`
	// Run is the ID of the run, if there was one.
	Run int `json:"run,omitempty"`
	// ExitCode is the run's exit status, if it has one.
	ExitCode *int `json:"exitCode,omitempty"`
	// Reason explains the outcome.
	Reason string `json:"reason,omitempty"`
	// StartedAt is when the run was assigned to a node.
	StartedAt time.Time `json:"startedAt,omitzero"`
	// EndedAt is when the result was recorded.
	EndedAt time.Time `json:"endedAt"`
}

// CronTotals counts the starts of a cron by outcome, manual runs included.
type CronTotals struct {
	// Succeeded counts the runs that ended with exit status 0.
	Succeeded int `json:"succeeded,omitempty"`
	// Failed counts the runs that failed or timed out.
	Failed int `json:"failed,omitempty"`
	// Unknown counts the runs whose outcome is not known.
	Unknown int `json:"unknown,omitempty"`
	// Missed counts the starts that were not possible in time.
	Missed int `json:"missed,omitempty"`
	// Skipped counts the starts that were left out because of a running run or a restore.
	Skipped int `json:"skipped,omitempty"`
	// Canceled counts the runs that users stopped.
	Canceled int `json:"canceled,omitempty"`
}

const (
	// keptCronResults is how many results and ended runs a cron keeps, and how many of its runs may overlap.
	keptCronResults = 10

	// cronProblemTime is the least time for which a failure is a problem although scheduled runs succeed,
	// so that people and notifiers see the failures of a frequent cron.
	cronProblemTime = 10 * time.Minute
)

func (t *CronTotals) add(r CronResult) {
	switch r.Outcome {
	case CronSucceeded:
		t.Succeeded += r.Count
	case CronFailed:
		t.Failed += r.Count
	case CronUnknown:
		t.Unknown += r.Count
	case CronMissed:
		t.Missed += r.Count
	case CronSkipped:
		t.Skipped += r.Count
	case CronCanceled:
		t.Canceled += r.Count
	}
}

// IsFailing reports whether LastFailure is still a problem.
func (s *CronStatus) IsFailing(now time.Time) bool {
	return s.LastFailure.Outcome != "" && (s.ResolvedAt.IsZero() || now.Before(s.ResolvedAt))
}

// resolve ends the problem of the last failure at a time, unless it ends sooner.
func (s *CronStatus) resolve(at time.Time) {
	if s.IsFailing(at) {
		s.ResolvedAt = at
	}
}

// add records a result. One without a run joins the newest result if they say the same.
func (s *CronStatus) add(r CronResult) {
	s.Totals.add(r)

	older := s.Results
	if len(older) > 0 && r.Run == 0 && older[0].Run == 0 && older[0].Outcome == r.Outcome && older[0].Reason == r.Reason {
		r.Count += older[0].Count
		older = older[1:]
	}
	s.Results = slices.Concat([]CronResult{r}, older[:min(len(older), keptCronResults-1)])

	isManual := r.ScheduledAt.IsZero()
	switch {
	case r.Outcome == CronSucceeded && isManual:
		s.LastSuccessAt = r.EndedAt
		s.resolve(r.EndedAt)
	case r.Outcome == CronSucceeded:
		s.LastSuccessAt = r.EndedAt
		s.resolve(later(r.EndedAt, s.LastFailure.EndedAt.Add(cronProblemTime)))
	case r.Outcome.IsFailure() && !isManual:
		s.LastFailure = r
		s.ResolvedAt = time.Time{}
	}
}

// noteOnset records when a series of failures or of skipped starts began. It must be called before add.
func (s *CronStatus) noteOnset(r CronResult) {
	isFailure := r.Outcome.IsFailure() && !r.ScheduledAt.IsZero()
	if isFailure && (!s.IsFailing(r.EndedAt) || s.FirstFailureAt.IsZero()) {
		s.FirstFailureAt = r.EndedAt
	}
	s.FirstSkipAt = onset(s.FirstSkipAt, r.Outcome == CronSkipped, r.EndedAt)
}

// onset returns since when something has held, given whether it holds now; zero if it does not.
func onset(since time.Time, holds bool, now time.Time) time.Time {
	switch {
	case !holds:
		return time.Time{}
	case since.IsZero():
		return now
	}
	return since
}

// addCronResult records a result in the present row of a cron.
func (tx *Tx) addCronResult(key string, r CronResult) {
	r.Reason = truncateReason(r.Reason)
	r.EndedAt = tx.Meta.Time

	c, _ := tx.Crons.Get(key)
	tx.edit(&tx.State.Crons, c, func(c *Cron) {
		if tx.Level() >= LevelSafeguards {
			c.Status.noteOnset(r)
		}
		c.Status.add(r)
	})
}

// IsScheduled reports whether a cron has started the run by its schedule.
func (r *Run) IsScheduled() bool { return !r.ScheduledAt.IsZero() }

// cronOf returns the cron that has started a run; nil if there is none, or if it was deleted since.
func (s *State) cronOf(r *Run) *Cron {
	if r.Cron == "" {
		return nil
	}

	c, exists := s.Crons.Get(r.Group + "/" + r.Cron)
	if !exists || c.CreatedAt.After(r.CreatedAt) {
		return nil
	}
	return c
}

// recordCronRun gives a cron the result of a run that is about to end.
func (tx *Tx) recordCronRun(r *Run, to RunState, reason string) {
	c := tx.cronOf(r)
	if c == nil || !to.Terminal() {
		return
	}

	g, _ := tx.Groups.Get(r.Group)
	outcome := CronOutcome(to)
	switch {
	case tx.isStoppedByUser(r):
		outcome = CronCanceled
	case to != RunCanceled:
	case r.IsScheduled() && !c.Paused && !g.Deleting && !strings.HasPrefix(reason, "stopped by "):
		outcome = CronMissed
	}

	tx.addCronResult(c.Key(), CronResult{
		Outcome: outcome, ScheduledAt: r.ScheduledAt, Count: 1, Run: r.ID, ExitCode: r.ExitCode, Reason: reason, StartedAt: r.PlacedAt,
	})
}
