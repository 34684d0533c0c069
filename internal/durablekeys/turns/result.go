package turns

import (
	"context"
	"math"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/durablekeys"
	"github.com/pacelinehq/paceline/internal/durablekeys/entries"
	"github.com/pacelinehq/paceline/internal/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/internal/durablekeys/turnjson"
)

// deliverResult runs the turn of a task's result. That need not be committed yet, because the turn's own commit rests on it.
func (r *Runner) deliverResult(ctx context.Context, job scheduler.Job) scheduler.Result {
	j := r.newTaskJob(job)
	if !j.expectsTasks() {
		return j.awaitVersion(ctx)
	}

	ticket, err := r.cfg.Queue.Enter(ctx, job.Work(), math.MaxInt64)
	if err != nil {
		return scheduler.Result{Err: err}
	}
	defer ticket.Leave(false)

	t := &turn{Turn: entries.Turn{Key: job.Key}, cfg: &r.cfg, group: job.Group, keyspace: job.Shard.Keyspace, ticket: ticket, needs: fsm.HandlesTasks}
	var task *entries.Task
	err = t.apply(ctx, func(shard entries.Shard, now time.Time) (result entries.Result, err error) {
		task, result, err = j.ref.ReadResult(shard, now)
		return result, err
	})
	if task == nil || err != nil {
		return scheduler.Result{Err: err}
	}
	if task.Crashes.Parks(entries.ReleaseOf(r.cfg.Cluster.State(), job.Group, job.Key)) {
		return j.failResult(ctx, task, durablekeys.StatusParked, nil)
	}

	t.Cause, t.id, t.fields = task, derivedID(durablekeys.KindResult, task.ID), turnjson.ResultFields(&task.WaitingTask)
	if task.Failures > 0 {
		t.failingSince = task.Since
	}

	switch err := r.finish(ctx, t, t.run(ctx)); {
	case ctx.Err() != nil: // the node stops, which is no failure of the program
		return scheduler.Result{Err: ctx.Err()}
	case isUnhandled(err):
		return j.awaitVersion(ctx)
	case isRefusal(err):
		return scheduler.Result{IsUnfinished: true}
	case err != nil:
		return j.failResult(ctx, task, 0, err)
	case !t.commits(t.status):
		return j.failResult(ctx, task, t.status, nil)
	}
	return scheduler.Result{Delivered: 1}
}

// failResult moves a result to its next try, after a delivery with a status or an error.
func (j *taskJob) failResult(ctx context.Context, task *entries.Task, status int, err error) scheduler.Result {
	f := scheduler.NewFailure(status, err, scheduler.CrashOf(ctx, j.cfg.Cluster, err), task.Failures+1, task.Since)
	fail := func(shard entries.Shard, now time.Time) (entries.Result, error) {
		return j.ref.FailResult(shard, f, now)
	}
	return scheduler.Result{Failure: f, Err: j.write(ctx, fail)}
}
