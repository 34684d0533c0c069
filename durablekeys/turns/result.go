package turns

import (
	"context"
	"math"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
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

	t := r.scheduledTurn(job, ticket, fsm.HandlesTasks)
	var task *entries.Task
	err = t.apply(ctx, func(shard entries.Shard, now time.Time) (result entries.Result, err error) {
		task, result, err = j.ref.ReadResult(shard, now)
		return result, err
	})
	if task == nil || err != nil {
		return scheduler.Result{Err: err}
	}

	t.Cause, t.id, t.fields = task, derivedID(durablekeys.KindResult, task.ID), turnjson.ResultFields(&task.WaitingTask)
	t.trace = task.Trace
	t.origin = turnjson.Cause{Name: task.Name, Task: task.ID, Error: task.Error}
	result := r.runStored(ctx, t, tries{since: task.Since, failures: task.Failures, crashes: task.Crashes})
	switch {
	case isUnhandled(result.Err):
		return j.awaitVersion(ctx)
	case result.Failure != nil:
		result.Err = r.write(ctx, job, func(shard entries.Shard, now time.Time) (entries.Result, error) {
			return j.ref.FailResult(shard, result.Failure, now)
		})
	}
	return result
}
