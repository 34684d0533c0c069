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

// deliverClosing runs the closing turn of a listener. Its ending need not be committed yet, because the turn's own commit rests on it.
func (r *Runner) deliverClosing(ctx context.Context, job scheduler.Job) scheduler.Result {
	fail := func(f *durablekeys.Failure) scheduler.Result {
		return scheduler.Result{Failure: f, Err: r.write(ctx, job, func(shard entries.Shard, now time.Time) (entries.Result, error) {
			return entries.FailClosing(shard, job.Key, job.Suffix, f, now)
		})}
	}
	noListeners := &durablekeys.Failure{Status: durablekeys.StatusNoListeners, Error: "the version does not handle listeners", RetryIn: versionCheck, Due: job.At}
	if !Handles(r.cfg.Cluster.State(), job.Group, job.Key, fsm.HandlesListeners) {
		return fail(noListeners)
	}

	ticket, err := r.cfg.Queue.Enter(ctx, job.Work(), math.MaxInt64)
	if err != nil {
		return scheduler.Result{Err: err}
	}
	defer ticket.Leave(false)

	t := r.scheduledTurn(job, ticket, fsm.HandlesListeners)
	var l *entries.Listener
	err = t.apply(ctx, func(shard entries.Shard, now time.Time) (result entries.Result, err error) {
		l, result, err = entries.ReadClosing(shard, job.Key, job.Suffix, now)
		return result, err
	})
	if l == nil || err != nil {
		return scheduler.Result{Err: err}
	}

	t.Cause, t.listener, t.origin.Reason = l, l.ID, string(l.Reason)
	t.id, t.fields = derivedID(durablekeys.KindClose, l.ID), turnjson.CloseFields(l.ID, l.Reason)
	result := r.runStored(ctx, t, tries{since: l.Since, failures: l.Failures, crashes: l.Crashes})
	switch {
	case isUnhandled(result.Err):
		return fail(noListeners)
	case result.Failure != nil:
		return fail(result.Failure)
	}
	return result
}
