package turns

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// deliverMessages sends a pair's due messages to the leader of their receiver, and records the outcome in their sender.
func (r *Runner) deliverMessages(ctx context.Context, job scheduler.Job) scheduler.Result {
	step := Step{Group: job.Group, Key: job.Key, Keyspace: job.Shard.Keyspace, MovesMessages: true}
	batch, err := r.collect(ctx, &step, entries.ReceiverID(job.Suffix))
	if err != nil || batch == nil {
		return scheduler.Result{Err: err}
	}

	o := r.sendToGroup(ctx, delivery{Batch: batch, group: job.Group, keyspace: job.Shard.Keyspace, since: job.Position.Time(), hasTimedOut: job.HasTimedOut})
	switch {
	case ctx.Err() != nil: // the node stops, which is no failure of the program
		return scheduler.Result{Err: ctx.Err()}
	case len(batch.Messages) > 0 && o.Delivered == 0 && o.Failure == nil: // the receiver is busy, and the pair keeps its position
		return scheduler.Result{IsUnfinished: true}
	}

	step.Run = func(shard entries.Shard, now time.Time) (entries.Result, error) {
		return entries.SettleBatch(shard, batch, o, now)
	}
	return scheduler.Result{Delivered: o.Delivered, Failure: o.Failure, Err: r.write(ctx, &step)}
}

// collect returns a pair's next batch once it is committed, and this node is known to lead its shard. An old leader could
// otherwise send messages whose receipts have expired. It gives the step that lead.
func (r *Runner) collect(ctx context.Context, step *Step, to entries.ReceiverID) (batch *entries.Batch, err error) {
	ctx, cancel := context.WithTimeout(ctx, StoreTimeout)
	defer cancel()

	step.Run = func(shard entries.Shard, now time.Time) (result entries.Result, err error) {
		batch, result, err = entries.Collect(shard, step.Key, to, now)
		return result, err
	}
	pending, err := r.cfg.Store.Apply(ctx, step)
	if err != nil || batch == nil {
		return nil, err
	}

	step.Lead = pending.Lead()
	return batch, pending.Wait(ctx)
}

// sendUnlessParked sends a batch, or only its releases if its first message has crashed too many owners of the receiver's release.
func (r *Runner) sendUnlessParked(ctx context.Context, d delivery) (o entries.BatchOutcome) {
	if len(d.Messages) == 0 || !d.Crashes.Parks(entries.ReleaseOf(r.cfg.Cluster.State(), d.group, d.To)) {
		return r.send(ctx, &d)
	}

	o.Failure = failureOf(d.Tries, durablekeys.Outcome{Status: durablekeys.StatusParked, Due: d.Messages[0].Due})
	if len(d.Release) > 0 {
		d.Batch = &entries.Batch{From: d.From, To: d.To, Release: d.Release, StartBy: d.StartBy, Failures: d.Failures}
		o.IsReleased = r.send(ctx, &d).IsReleased
	}
	return o
}

// send calls the leader of the receiver's shard. It waits out a change of that leader, which is no failure of the program.
func (r *Runner) send(ctx context.Context, d *delivery) entries.BatchOutcome {
	ctx, cancel := context.WithTimeout(ctx, entries.DeliveryWindow+turnTimeout(r.cfg.Cluster.State(), d.group))
	defer cancel()

	var a answer
	var h history
	call := d.encode()
	for pause := repeats.First; ; pause = repeats.Next(pause) {
		a = answerOf(r.cfg.Caller.CallLeader(ctx, d.group, d.To, call))
		if a.delivered > 0 || a.crashed != 0 || !h.allowsRepeat(a.err) || r.cfg.Cluster.Now().After(d.StartBy) || !async.Sleep(ctx, pause) {
			break
		}
	}

	o := entries.BatchOutcome{IsReleased: a.isReleased, Delivered: min(a.delivered, len(d.Messages))}
	if isInterrupted := isTransient(a.err) && o.Delivered > 0; a.err == nil || isInterrupted {
		return o
	}

	earlier, due := d.Tries, d.since
	if o.Delivered > 0 {
		earlier = durablekeys.Tries{}
	}
	if o.Delivered < len(d.Messages) {
		due = d.Messages[o.Delivered].Due
	}
	o.Failure = failureOf(earlier, durablekeys.Outcome{Err: a.err, Crashed: a.crashed, Due: due})
	return o
}

// turnTimeout returns the time in which a message that has its slot must have found its owner, and been committed.
func turnTimeout(st *fsm.State, group string) time.Duration {
	service, err := serviceOf(st, group)
	if err != nil {
		return StoreTimeout
	}
	return ownerWait(st, group) + durablekeys.AlarmTimeout(service) + StoreTimeout
}
