package turns

import (
	"cmp"
	"context"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/fsm"
)

// batchTime is after how long a batch leaves its key and its slot to other work. Its sender brings the rest again.
const batchTime = 50 * time.Millisecond

// receive releases receipts, and runs the turns of a pair's messages in order until one fails. All steps have one lead, so
// a message is committed only if those before it are.
func (r *Runner) receive(ctx context.Context, d *delivery) answer {
	t := &turn{Turn: entries.Turn{Key: d.To}, cfg: &r.cfg, group: d.group, keyspace: d.keyspace, arrived: time.Now()}
	if d.origin != nil {
		t.foreign, t.needs = d, fsm.HandlesGroups
	}
	if len(d.Release) > 0 {
		release := func(shard entries.Shard, now time.Time) (entries.Result, error) {
			r.running.release(keyID{d.group, d.To}, d.Release)
			return entries.Release(shard, d.To, d.Release, now), nil
		}
		if err := t.applyStep(ctx, &Step{MovesMessages: true, Run: release}); err != nil {
			return answer{err: interrupted(ctx, err)}
		}
	}

	delivered, err := r.runMessages(ctx, t, d)
	if err := t.wait(ctx); err != nil {
		return answer{err: interrupted(ctx, err)}
	}
	if err != nil {
		err = interrupted(ctx, err)
	}
	return answer{isReleased: true, delivered: delivered, err: err, crashed: r.crashOf(ctx, d.To, err, crashWait)}
}

// work returns the delivery as it waits in the queue of its receiver. A retry does not pass the work that came before it.
func (d *delivery) work() scheduler.Work {
	w := scheduler.Work{
		Group: d.group, Key: d.To, Kind: durablekeys.KindMessage, Sender: d.From, Due: d.Messages[0].Due, Since: d.since,
		HasTimedOut: d.hasTimedOut, IsSuspect: d.Crashes.Count > 0, IsLastChance: d.Crashes.IsLastChance(), MayExceed: true,
	}
	if d.origin != nil {
		w.Sender = d.origin.group + "/" + d.From
	}
	if d.Failures > 0 || d.WasPaused {
		w.Due = d.since
	}
	return w
}

// runMessages returns how many messages have taken effect, provided that the turn's last step is committed.
func (r *Runner) runMessages(ctx context.Context, t *turn, d *delivery) (delivered int, err error) {
	if len(d.Messages) == 0 {
		return 0, nil
	}
	if t.ticket, err = r.cfg.Queue.Enter(ctx, d.work(), d.StartBy.Sub(r.cfg.Cluster.Now())); err != nil {
		return 0, d.refusal(r.cfg.Cluster.State()) // or the receiver is busy, which is no failure
	}
	defer func() { t.ticket.Leave(fsm.KindOf(err) == durablekeys.TimedOut) }()

	t.failingSince = d.FailingSince(d.Messages[0].Due)
	t.origin.From = d.From
	if d.origin != nil {
		t.origin.FromGroup = d.origin.group
	}

	began := time.Now()
	for _, m := range d.Messages {
		hasHadItsTime := time.Since(began) > batchTime && !t.ticket.WouldBePassed(m.Due)
		if hasHadItsTime || !r.cfg.Cluster.Now().Before(d.StartBy) {
			break
		}

		t.Cause, t.StartBy, t.status = m, d.StartBy, 0
		t.id, t.fields, t.trace = string(m.ID), d.fieldsOf(m), m.Trace
		err := r.running.run(ctx, t, m.ID)
		r.counts.add(t, err)
		t.ticket.Turns++
		if err := cmp.Or(d.redact(err), refusalOf(t)); err != nil {
			return delivered, err
		}

		delivered++
		t.failingSince = time.Time{}
	}
	return delivered, nil
}

// refusalOf returns an error if the program has replied with a status that does not accept a message.
func refusalOf(t *turn) error {
	if t.status == 0 || t.commits(t.status) {
		return nil
	}
	return fsm.Errorf(durablekeys.BadReply, "", "", "the receiver replied with status %d", t.status)
}
