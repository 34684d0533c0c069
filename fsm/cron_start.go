package fsm

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// MaxMissedStarts bounds the missed starts that one [FireCron] counts.
const MaxMissedStarts = 1000

// FireCron handles the starts of a cron up to ScheduledAt. The leader proposes it. One entry advances the
// cron's ScheduledUntil and creates the run, or records why there is none; so no start is made twice or lost.
type FireCron struct {
	Term  uint64 `json:"term"`
	Group string `json:"group"`
	Cron  string `json:"cron"`
	// Revision is that of the cron from which the leader has computed the times.
	Revision uint64 `json:"revision"`
	// ScheduledAt is the newest start that is due.
	ScheduledAt time.Time `json:"scheduledAt"`
	// Missed is the number of earlier starts that are due, and MissedAt the last of them.
	Missed   int       `json:"missed,omitempty"`
	MissedAt time.Time `json:"missedAt,omitzero"`
	// Ahead is how far cluster time is ahead of the nodes' clocks, which schedules follow.
	Ahead Duration `json:"ahead,omitzero"`
}

// Name implements [Command].
func (FireCron) Name() string { return "FireCron" }

// Apply implements [Command]; it has no value.
func (c FireCron) Apply(tx *Tx) (any, error) {
	cron, err := tx.plannedCron(c.Term, c.Group, c.Cron, c.Revision)
	if err != nil {
		return nil, err
	}
	at := c.ScheduledAt.UTC()
	if !at.After(cron.Status.ScheduledUntil) || at.After(tx.Meta.Time) {
		return nil, Errorf(Conflict, "cron", cron.Key(), "is not due at %s", at.Format(time.RFC3339))
	}

	cron = tx.edit(&tx.State.Crons, cron, func(c *Cron) { c.Status.ScheduledUntil = at })
	if !at.After(cron.Status.RestoredAt) {
		const reason = "it may have run before the state was restored or recovered"
		tx.addCronResult(cron.Key(), CronResult{Outcome: CronSkipped, ScheduledAt: at, Count: c.Missed + 1, Reason: reason})
		return nil, nil
	}

	const tooLate = "the cluster had no leader then, or its clocks jumped"
	tx.cancelScheduledRuns(cron, "it had not started when the next start was due")
	if c.Missed > 0 {
		tx.addCronResult(cron.Key(), CronResult{Outcome: CronMissed, ScheduledAt: c.MissedAt.UTC(), Count: c.Missed, Reason: tooLate})
	}

	outcome, reason := CronMissed, tooLate
	startBy := at.Add(cron.DeadlineOrDefault()).Add(c.Ahead.Std())
	if tx.Meta.Time.Before(startBy) {
		outcome, reason = tx.startScheduledRun(cron, at, startBy)
	}
	if outcome != "" {
		tx.addCronResult(cron.Key(), CronResult{Outcome: outcome, ScheduledAt: at, Count: 1, Reason: reason})
	}
	return nil, nil
}

// plannedCron returns the cron of a leader's command, unless the leader or the cron has changed since it was planned.
func (tx *Tx) plannedCron(term uint64, group, name string, revision uint64) (*Cron, error) {
	if err := tx.fence("cron", group+"/"+name, term); err != nil {
		return nil, err
	}
	if _, err := tx.livingGroup(group); err != nil {
		return nil, err
	}

	c, err := tx.LookupCron(group, name)
	switch {
	case err != nil:
		return nil, err
	case c.Paused:
		return nil, Errorf(Conflict, "cron", c.Key(), "is paused")
	case c.Revision != revision:
		return nil, Errorf(Conflict, "cron", c.Key(), "has changed since this was planned")
	}
	return c, nil
}

// startScheduledRun creates the run of a start, or returns the outcome of the start and its reason.
func (tx *Tx) startScheduledRun(c *Cron, at, startBy time.Time) (CronOutcome, string) {
	if obstacle := tx.overlapOf(c); obstacle != "" {
		return CronSkipped, obstacle
	}

	release, err := tx.releaseForAuthor(c)
	if err != nil {
		return CronMissed, err.Error()
	}

	tx.addRun(Run{Group: c.Group, Release: release, RunSpec: c.runSpec(), Cron: c.Name, ScheduledAt: at, StartBy: startBy})
	return "", ""
}

// overlapOf says which runs keep a cron from starting another one; empty if none does.
func (s *State) overlapOf(c *Cron) string {
	switch living := s.LivingCronRuns(c); {
	case len(living) > 0 && !c.Overlap:
		return fmt.Sprintf("run %d has not ended", living[0].ID)
	case len(living) >= keptCronResults:
		return fmt.Sprintf("%d runs have not ended, which is the most", len(living))
	}
	return ""
}

// releaseForCron returns the release with which the caller can run a cron's command now.
func (tx *Tx) releaseForCron(c *Cron) (Release, error) {
	g, err := tx.livingGroup(c.Group)
	if err != nil {
		return Release{}, err
	}

	release := tx.LastGood(g)
	if release.IsZero() {
		return release, Errorf(Conflict, "group", g.Name, "has no version that has worked").WithHint("see: paceline rollout status %s", g.Name)
	}
	return release, tx.checkCronRun(c, release)
}

// releaseForAuthor is releaseForCron with the rights of the token that wrote the command. The leader
// may do anything, and a user who starts the command may have more rights than its author.
func (tx *Tx) releaseForAuthor(c *Cron) (Release, error) {
	caller := tx.caller
	defer func() { tx.caller = caller }()

	tx.caller = &Token{Name: c.Status.Author, Groups: c.Status.Scope}
	return tx.releaseForCron(c)
}

// updateWaitingRuns keeps the scheduled runs that have no node yet at their cron's command and their
// group's last good version. Such a run can wait for hours, and must not start what was replaced meanwhile.
func (tx *Tx) updateWaitingRuns() {
	if tx.Crons.Len() == 0 {
		return
	}

	for _, change := range tx.changes {
		if !slices.Contains([]string{TableGroups, TableRollouts, TableRuns, TableCrons}, change.Table) {
			continue
		}

		group, _, _ := strings.Cut(change.Key, "/")
		for _, r := range tx.LivingRuns(group) {
			if r.IsScheduled() && r.State == RunPending {
				tx.updateWaitingRun(r)
			}
		}
	}
}

// updateWaitingRun cancels a run whose new command or version would be refused.
func (tx *Tx) updateWaitingRun(r *Run) {
	c := tx.cronOf(r)
	if c == nil {
		return
	}

	g, _ := tx.Groups.Get(r.Group)
	timeout := Duration(c.TimeoutOrDefault())
	if r.Release == tx.LastGood(g) && slices.Equal(r.Command, c.Command) && r.Timeout == timeout && r.Resources == c.Resources {
		return
	}

	release, err := tx.releaseForAuthor(c)
	if err != nil {
		tx.moveRun(r, RunCanceled, truncateReason(err.Error()))
		return
	}
	tx.edit(&tx.State.Runs, r, func(r *Run) {
		r.Release = release
		r.RunSpec = RunSpec{Command: c.Command, Timeout: timeout, Resources: c.Resources}
	})
}

// isOverdue reports whether it is too late to begin a scheduled run.
func (s *State) isOverdue(r *Run) bool { return r.IsScheduled() && !s.time.Before(r.StartBy) }

// RunCron starts a cron's command now, also while the cron is paused. The schedule stays as it is.
type RunCron struct {
	Group string `json:"group"`
	Cron  string `json:"cron"`
}

// Name implements [Command].
func (RunCron) Name() string { return "RunCron" }

// Apply implements [Command]; its value is the [*Run].
func (c RunCron) Apply(tx *Tx) (any, error) {
	cron, err := tx.LookupCron(c.Group, c.Cron)
	if err != nil {
		return nil, err
	}
	if obstacle := tx.overlapOf(cron); obstacle != "" {
		return nil, Errorf(Conflict, "cron", cron.Key(), "cannot start: %s", obstacle).WithHint("%s", tx.LivingCronRuns(cron)[0].stopHint())
	}

	if _, err := tx.releaseForCron(cron); err != nil {
		return nil, err
	}
	release, err := tx.releaseForAuthor(cron)
	if err != nil {
		return nil, err
	}
	return tx.addRun(Run{Group: cron.Group, Release: release, RunSpec: cron.runSpec(), Cron: cron.Name}), nil
}
