package turns

import (
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/fsm"
)

// This file has what results and closing turns share: each is one record, which its turn's commit deletes.

// Handles reports whether the version that gets a key's next request handles something, as far as a state shows.
func Handles(st *fsm.State, group, key, work string) bool {
	_, handles := versionAt(st, group, key)
	return slices.Contains(handles, work)
}

// versionAt describes the instance that gets a key's next request, or else the version that its group launches.
func versionAt(st *fsm.State, group, key string) (hasTurns bool, handles []string) {
	shard, _ := entries.ShardOf(st, group, key)
	if owner, exists := st.Instances.Get(scheduler.NextOwner(st, group, shard)); exists {
		return owner.Turns, strings.Fields(owner.Handles)
	}
	return launchedVersion(st, group)
}

// launchedVersion describes the version that a group launches.
func launchedVersion(st *fsm.State, group string) (hasTurns bool, handles []string) {
	if g, exists := st.Groups.Get(group); exists {
		if t, err := st.TemplateAt(g.Template, g.Version); err == nil {
			return t.Turns, t.Handles
		}
	}
	return false, nil
}

// isUnhandled reports whether a delivery was not sent, because its owner's version does not handle it.
func isUnhandled(err error) bool {
	return fsm.KindOf(err) == durablekeys.Unhandled || fsm.KindOf(err) == durablekeys.NoTurns
}

// holdsWithout returns the [scheduler.Kind].Holds of work that its owner's version must handle.
func (r *Runner) holdsWithout(needs string) func(scheduler.Job) *durablekeys.Failure {
	return func(job scheduler.Job) *durablekeys.Failure {
		switch {
		case job.IsPaused:
			return durablekeys.Held(durablekeys.StatusPaused, job.At, r.cfg.Cluster.Now())
		case !Handles(r.cfg.Cluster.State(), job.Group, job.Key, needs):
			return r.awaitVersion(job, needs).Failure
		}
		return nil
	}
}

// awaitVersion holds work that its owner's version does not handle. It uses up nothing, and wakes no instance.
func (r *Runner) awaitVersion(job scheduler.Job, needs string) scheduler.Result {
	status := durablekeys.StatusNoTasks
	if needs == fsm.HandlesListeners {
		status = durablekeys.StatusNoListeners
	}
	return scheduler.Result{Failure: durablekeys.Held(status, job.At, r.cfg.Cluster.Now()), IsHeld: true}
}

// stepOf returns a step on a job's key.
func stepOf(job scheduler.Job, run func(entries.Shard, time.Time) (entries.Result, error)) *Step {
	return &Step{Group: job.Group, Key: job.Key, Keyspace: job.Shard.Keyspace, Run: run}
}

// write applies a step, and does not wait for its commit: the next leader finds the work itself.
func (r *Runner) write(ctx context.Context, step *Step) error {
	ctx, cancel := context.WithTimeout(ctx, StoreTimeout)
	defer cancel()
	_, err := r.cfg.Store.Apply(ctx, step)
	return err
}

// scheduledTurn returns the turn of a job that has its key. needs is that of a [durablekeys.Run].
func (r *Runner) scheduledTurn(job scheduler.Job, ticket *scheduler.Ticket, needs string) *turn {
	return &turn{
		Turn: entries.Turn{Key: job.Key}, cfg: &r.cfg, group: job.Group, keyspace: job.Shard.Keyspace, needs: needs,
		ticket: ticket, arrived: ticket.Entered,
	}
}

// storedWork is a kind of work that is one record.
type storedWork struct {
	// needs is what the owner's version must handle.
	needs string
	// read gives a turn its cause, unless the record is gone or not due. The turn's ID is the same in each run.
	read func(t *storedTurn, job scheduler.Job, shard entries.Shard, now time.Time) (entries.Result, error)
	// fail moves the record to its next try.
	fail func(job scheduler.Job, f *durablekeys.Failure, shard entries.Shard, now time.Time) (entries.Result, error)
}

// storedTurn is the turn of a record, with the record's tries, and the time at which it was first due.
type storedTurn struct {
	*turn
	tries durablekeys.Tries
	since time.Time
}

// deliverStored returns the [scheduler.Kind].Deliver of such work.
func (r *Runner) deliverStored(w storedWork) func(context.Context, scheduler.Job) scheduler.Result {
	return func(ctx context.Context, job scheduler.Job) scheduler.Result {
		result := r.runStored(ctx, job, w)
		if f := result.Failure; f != nil && !result.IsHeld {
			result.Err = r.write(ctx, stepOf(job, func(shard entries.Shard, now time.Time) (entries.Result, error) { return w.fail(job, f, shard, now) }))
		}
		return result
	}
}

// runStored runs the turn of a record, unless that is parked. The record need not be committed yet, because the turn's own
// commit rests on it.
func (r *Runner) runStored(ctx context.Context, job scheduler.Job, w storedWork) scheduler.Result {
	ticket, err := r.cfg.Queue.Enter(ctx, job.Work(), math.MaxInt64)
	if err != nil {
		return scheduler.Result{Err: err}
	}
	defer ticket.Leave(false)

	t := &storedTurn{turn: r.scheduledTurn(job, ticket, w.needs)}
	err = t.apply(ctx, func(shard entries.Shard, now time.Time) (entries.Result, error) {
		t.Cause = nil // the step may run again
		return w.read(t, job, shard, now)
	})
	if t.Cause == nil || err != nil {
		return scheduler.Result{Err: err}
	}

	fail := func(status int, err error) scheduler.Result {
		o := durablekeys.Outcome{Status: status, Err: err, Crashed: r.crashOf(ctx, t.Key, err, crashWait), Due: t.since}
		return scheduler.Result{Failure: failureOf(t.tries, o)}
	}
	if t.tries.Crashes.Parks(entries.ReleaseOf(r.cfg.Cluster.State(), t.group, t.Key)) {
		return fail(durablekeys.StatusParked, nil)
	}

	t.failingSince = t.tries.FailingSince(t.since)
	switch err := r.finish(ctx, t.turn, t.run(ctx)); {
	case ctx.Err() != nil: // the node stops, which is no failure of the program
		return scheduler.Result{Err: ctx.Err()}
	case isUnhandled(err):
		return r.awaitVersion(job, w.needs)
	case isRefusal(err):
		return scheduler.Result{IsUnfinished: true}
	case err != nil:
		return fail(0, err)
	case !t.commits(t.status):
		return fail(t.status, nil)
	}
	return scheduler.Result{Delivered: 1}
}
