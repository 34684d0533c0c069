package fsm

import "time"

// RecordCronBlocked records what keeps the leader from following a cron's schedule, or that nothing does any more.
type RecordCronBlocked struct {
	Term     uint64 `json:"term"`
	Group    string `json:"group"`
	Cron     string `json:"cron"`
	Revision uint64 `json:"revision"`
	// Since is the time of the nodes' clocks when the schedule was found ahead of them; zero if it is not.
	Since time.Time `json:"since,omitzero"`
	// Unparsable says that the leader cannot parse the schedule.
	Unparsable bool `json:"unparsable,omitempty"`
}

// Name implements [Command].
func (RecordCronBlocked) Name() string { return "RecordCronBlocked" }

// Apply implements [Command]; it has no value.
func (c RecordCronBlocked) Apply(tx *Tx) (any, error) {
	cron, err := tx.plannedCron(c.Term, c.Group, c.Cron, c.Revision)
	if err != nil {
		return nil, err
	}

	tx.edit(&tx.State.Crons, cron, func(cron *Cron) {
		cron.Status.BlockedSince = c.Since.UTC()
		cron.Status.Unparsable = c.Unparsable
	})
	return nil, nil
}

// ResetCron sets the schedule of a blocked cron back to the time at which it was found blocked. Times that
// were started while the clocks were ahead then start again, so only a user asks for it.
type ResetCron struct {
	Group string `json:"group"`
	Cron  string `json:"cron"`
}

// Name implements [Command].
func (ResetCron) Name() string { return "ResetCron" }

// Apply implements [Command]; its value is the [*Cron].
func (c ResetCron) Apply(tx *Tx) (any, error) {
	cron, err := tx.LookupCron(c.Group, c.Cron)
	if err != nil {
		return nil, err
	}
	if cron.Status.BlockedSince.IsZero() {
		return nil, Errorf(Conflict, "cron", cron.Key(), "is not ahead of the nodes' clocks").
			WithHint("to run its command now: paceline cron run %s %s", c.Group, c.Cron)
	}

	return tx.edit(&tx.State.Crons, cron, func(cron *Cron) {
		cron.Status.ScheduledUntil = cron.Status.BlockedSince
		cron.Status.RestoredAt = time.Time{}
		cron.Status.BlockedSince = time.Time{}
	}), nil
}

// distrustCrons follows a restore or a forced recovery. Either may have dropped the entry that created a
// run, so no start up to the present may be made up.
func (tx *Tx) distrustCrons() {
	for _, c := range collect(tx.Crons.All()) {
		tx.edit(&tx.State.Crons, c, func(c *Cron) {
			c.Status.RestoredAt = later(c.Status.RestoredAt, tx.Meta.Time)
			c.Status.BlockedSince = time.Time{}
		})
	}
}

// loseRecoveredRuns gives up, after a forced recovery, the runs that could still be begun: they may have
// run since the recovered state. One that is known to be running cannot begin again, and continues.
func (tx *Tx) loseRecoveredRuns() {
	if tx.Level() < LevelOperations {
		return
	}

	for _, r := range collect(tx.Runs.All()) {
		if r.State.Unclaimed() || r.State == RunStarting {
			tx.moveRun(r, RunUnknown, "the cluster was recovered without its quorum")
		}
	}
}
