package turns

import (
	"context"
	"errors"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// This file ends the runs whose outcome nobody wants (ADR 151). A run asks whoever leads its task's shard, so a cancellation
// need not know where the run is.

// callsCheck is the first byte of that call.
const callsCheck = 'c'

// checkEvery is how often a run asks, and so how long it may outlast its cancellation.
const checkEvery = time.Second

// errCancelled ends a run whose task has been cancelled or discarded, or has ended with another run.
var errCancelled = errors.New("the task was cancelled, or has ended with another run")

// runCheck asks whether the outcome of a task's run is still wanted.
type runCheck struct {
	group, key string
	task       taskName
}

func (c runCheck) encode() []byte {
	return appendNumbers(appendTexts([]byte{callsCheck}, c.group, c.key, c.task.id), c.task.keyspace)
}

func readRunCheck(in *replica.Reader) runCheck {
	return runCheck{group: readText(in), key: readText(in), task: taskName{id: readText(in), keyspace: in.Uint()}}
}

// sendWhileWanted sends the run of a task. It closes the run's connection, and returns errCancelled, once its outcome is not wanted.
func (r *Runner) sendWhileWanted(ctx context.Context, task taskName, run *durablekeys.Run) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	watch := time.AfterFunc(checkEvery, func() {
		call := runCheck{group: run.Group, key: run.Key, task: task}.encode()
		for ok := true; ok; ok = async.Sleep(ctx, checkEvery) {
			if a := answerOf(r.cfg.Caller.CallLeader(ctx, run.Group, run.Key, call)); a.err == nil && len(a.response) > 0 {
				cancel(errCancelled)
			}
		}
	})
	defer watch.Stop()

	err := r.cfg.Sender.SendTurn(ctx, run)
	if err != nil && errors.Is(context.Cause(ctx), errCancelled) {
		return errCancelled
	}
	return err
}

// serveCheck responds to a check. The response is empty unless the task's end is committed.
func (r *Runner) serveCheck(ctx context.Context, c runCheck) answer {
	var isWanted bool
	read := func(shard entries.Shard, now time.Time) (_ entries.Result, err error) {
		isWanted, err = entries.IsWanted(shard, c.key, c.task.id, now)
		return entries.Result{}, err
	}

	pending, err := r.cfg.Store.Apply(ctx, &Step{Group: c.group, Key: c.key, Keyspace: c.task.keyspace, OnlyReads: true, Run: read})
	if err != nil || isWanted {
		return answer{err: err}
	}
	if err := pending.Wait(ctx); err != nil {
		return answer{err: err}
	}
	return answer{response: []byte{1}}
}
