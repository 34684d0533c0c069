package turns

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/fsm"
)

// This file has what results and closing turns share: each is one record, which its turn's commit deletes.

// versionCheck is how long work waits for a version that handles it, before it is tried again.
const versionCheck = 5 * time.Second

// Handles reports whether the instance that gets a key's next request handles something, as far as a state shows.
func Handles(st *fsm.State, group, key, work string) bool {
	shard, _ := entries.ShardOf(st, group, key)
	if owner, exists := st.Instances.Get(scheduler.NextOwner(st, group, shard)); exists {
		return slices.Contains(strings.Fields(owner.Handles), work)
	}

	g, exists := st.Groups.Get(group)
	if !exists {
		return false
	}
	t, err := st.TemplateAt(g.Release().Template, g.Release().Version)
	return err == nil && slices.Contains(t.Handles, work)
}

// isUnhandled reports whether a delivery was not sent, because its owner's version does not handle it.
func isUnhandled(err error) bool {
	return fsm.KindOf(err) == durablekeys.Unhandled || fsm.KindOf(err) == durablekeys.NoTurns
}

// stepOf returns a step on a job's key.
func stepOf(job scheduler.Job, run func(entries.Shard, time.Time) (entries.Result, error)) *Step {
	return &Step{Group: job.Group, Key: job.Key, Keyspace: job.Shard.Keyspace, Run: run}
}

// write applies a step on a job's key, and does not wait for its commit: the next leader finds the work itself.
func (r *Runner) write(ctx context.Context, job scheduler.Job, run func(entries.Shard, time.Time) (entries.Result, error)) error {
	ctx, cancel := context.WithTimeout(ctx, StoreTimeout)
	defer cancel()
	_, err := r.cfg.Store.Apply(ctx, stepOf(job, run))
	return err
}

// scheduledTurn returns the turn of a job that has its key. needs is that of a [durablekeys.Run].
func (r *Runner) scheduledTurn(job scheduler.Job, ticket *scheduler.Ticket, needs string) *turn {
	return &turn{
		Turn: entries.Turn{Key: job.Key}, cfg: &r.cfg, group: job.Group, keyspace: job.Shard.Keyspace, needs: needs,
		ticket: ticket, arrived: ticket.Entered,
	}
}

// tries is what a record knows of its deliveries.
type tries struct {
	since    time.Time
	failures int
	crashes  durablekeys.Crashes
}

// runStored runs the turn of a record, unless that is parked. The caller stores a failure, and checks the error with isUnhandled.
func (r *Runner) runStored(ctx context.Context, t *turn, earlier tries) scheduler.Result {
	fail := func(status int, err error) scheduler.Result {
		return scheduler.Result{Failure: scheduler.NewFailure(status, err, scheduler.CrashOf(ctx, r.cfg.Cluster, err), earlier.failures+1, earlier.since)}
	}
	if earlier.crashes.Parks(entries.ReleaseOf(r.cfg.Cluster.State(), t.group, t.Key)) {
		return fail(durablekeys.StatusParked, nil)
	}
	if earlier.failures > 0 {
		t.failingSince = earlier.since
	}

	switch err := r.finish(ctx, t, t.run(ctx)); {
	case ctx.Err() != nil: // the node stops, which is no failure of the program
		return scheduler.Result{Err: ctx.Err()}
	case isUnhandled(err):
		return scheduler.Result{Err: err}
	case isRefusal(err):
		return scheduler.Result{IsUnfinished: true}
	case err != nil:
		return fail(0, err)
	case !t.commits(t.status):
		return fail(t.status, nil)
	}
	return scheduler.Result{Delivered: 1}
}
