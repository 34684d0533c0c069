package turns

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// alarmStepTimeout bounds one request to the store.
	alarmStepTimeout = 5 * time.Second
	// A refusal is no failure of the program: its key or its alarm has moved. It counts as one only after maxRefusals in a row.
	maxRefusals  = 5
	refusalPause = 50 * time.Millisecond
	// moveCheck is how often a slow delivery to an owner with the storage protocol checks whether its key has moved.
	moveCheck = time.Second
)

// alarmDelivery is one job of an alarm.
type alarmDelivery struct {
	*Runner
	job scheduler.Job
	// alarm is the one that has rung; zero before that. ticket is that of its last attempt.
	alarm  durablekeys.Alarm
	ticket *scheduler.Ticket
}

// deliverAlarm rings an alarm, and sends it until the owner no longer refuses it.
func (r *Runner) deliverAlarm(ctx context.Context, job scheduler.Job) scheduler.Result {
	d := &alarmDelivery{Runner: r, job: job}
	for refusals := 1; ; refusals++ {
		if rings, err := d.ring(ctx); !rings {
			return scheduler.Result{Err: err}
		}

		status, err := d.send(ctx, refusals == maxRefusals)
		if isRefusal(err) {
			status, err = http.StatusMisdirectedRequest, nil
		}

		switch isRefused := status == http.StatusMisdirectedRequest; {
		case ctx.Err() != nil: // the node stops, which is no failure of the program
			return scheduler.Result{Err: ctx.Err()}
		case isRefused && d.ticket.IsBound && d.route().owner != d.ticket.Owner:
			return scheduler.Result{IsUnfinished: true}
		case !isRefused || refusals == maxRefusals:
			return d.settle(ctx, status, err)
		}
		async.Sleep(ctx, time.Duration(refusals)*refusalPause)
	}
}

// isRefusal reports whether an error says that the alarm, its key or the key's leader has moved.
func isRefusal(err error) bool {
	kind := fsm.KindOf(err)
	return kind == durablekeys.Moved || kind == durablekeys.NoTurns || kind == durablekeys.NotLeader || kind == fsm.UnknownOutcome
}

func (d *alarmDelivery) target() scheduler.Target {
	return scheduler.Target{Group: d.job.Group, Key: d.job.Key, Keyspace: d.job.Shard.Keyspace, Epoch: d.job.Epoch}
}

// ring waits for the key and a slot, and keeps them if the alarm rings. An alarm that has replaced a refused one gets its own job.
func (d *alarmDelivery) ring(ctx context.Context) (rings bool, err error) {
	if d.ticket, err = d.cfg.Queue.Enter(ctx, d.job.Work(), math.MaxInt64); err != nil {
		return false, err
	}

	ctx, cancel := context.WithTimeout(ctx, alarmStepTimeout)
	defer cancel()
	alarm, err := d.cfg.Alarms.Ring(ctx, d.target())
	if err != nil || alarm.ID == 0 || (d.alarm.ID != 0 && alarm.ID != d.alarm.ID) {
		d.ticket.Leave(false)
		return false, err
	}

	d.alarm = alarm
	return true, nil
}

// send makes one attempt by the protocol of the key's owner, and frees the key and the slot. It returns a status or an error.
func (d *alarmDelivery) send(ctx context.Context, isLast bool) (status int, err error) {
	st, group, key := d.cfg.Cluster.State(), d.job.Group, d.job.Key
	defer func() { d.ticket.Leave(fsm.KindOf(err) == durablekeys.TimedOut) }()
	if d.alarm.Crashes.Parks(entries.ReleaseOf(st, group, key)) {
		return durablekeys.StatusParked, nil
	}

	failingSince := d.alarm.FailingSince(d.alarm.At)
	if hasTurns, _ := versionAt(st, group, key); !hasTurns {
		return d.sendPlain(ctx, durablekeys.Delivery{
			Group: group, Key: key, Alarm: d.alarm.ID, IsBound: d.ticket.IsBound, Owner: d.ticket.Owner, FailingSince: failingSince, IsLast: isLast,
		})
	}

	t := d.scheduledTurn(d.job, d.ticket, "")
	t.Cause, t.id = entries.RingingAlarm(d.alarm.ID), d.turnID()
	t.fields, t.failingSince = turnjson.ScheduledFields(d.ticket.Kind, "null"), failingSince
	if err := d.finish(ctx, t, t.run(ctx)); err != nil {
		return 0, err
	}
	return t.status, nil
}

// turnID returns the ID of the alarm's turn, which is the same in each run and after a restore.
func (d *alarmDelivery) turnID() string {
	if d.alarm.TurnID != "" {
		return d.alarm.TurnID
	}
	return derivedID(d.job.Group, d.job.Key, d.ticket.Kind, strconv.FormatUint(d.alarm.ID, 10), strconv.FormatInt(d.alarm.At.UnixMilli(), 10))
}

// sendPlain sends the alarm to an owner with the storage protocol. It gives up once the key has left that owner, and the owner
// has had time to respond. One that is frozen or cut off would otherwise keep the alarm from the next owner.
func (d *alarmDelivery) sendPlain(ctx context.Context, request durablekeys.Delivery) (status int, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	sent := d.route()
	watch := time.AfterFunc(moveCheck, func() {
		for now := d.route(); async.Sleep(ctx, moveCheck); now = d.route() {
			if sent.isHeld {
				sent = now
			} else if now.epoch != sent.epoch {
				cancel(fsm.Errorf(durablekeys.Moved, "", "", "the key has moved"))
			}
		}
	})
	defer watch.Stop()

	if status, err = d.cfg.AlarmSender.SendAlarm(ctx, request); err != nil {
		return 0, cmp.Or(context.Cause(ctx), err)
	}
	return status, nil
}

// route is where the proxy sends a key's requests at one moment.
type route struct {
	epoch uint64
	owner string
	// isHeld says that they wait for the key's next owner.
	isHeld bool
}

func (d *alarmDelivery) route() route {
	st, group := d.cfg.Cluster.State(), d.job.Group
	shard, _ := entries.ShardOf(st, group, d.job.Key)
	return route{epoch: shard.Epoch, owner: scheduler.NextOwner(st, group, shard), isHeld: shard.Next != "" || !st.OwnsShards(group, shard.Owner)}
}

// settle clears the alarm, or moves it to its next try.
func (d *alarmDelivery) settle(ctx context.Context, status int, err error) scheduler.Result {
	result, outcome := scheduler.Result{Delivered: 1}, entries.Outcome{ID: d.alarm.ID, Status: status}
	if status/100 != 2 {
		f := failureOf(d.alarm.Tries, durablekeys.Outcome{Status: status, Err: err, Crashed: d.crashOf(ctx, d.job.Key, err, crashWait), Due: d.alarm.At})
		result, outcome.Failure = scheduler.Result{Failure: f}, *f
	}

	ctx, cancel := context.WithTimeout(ctx, alarmStepTimeout)
	defer cancel()
	result.Err = d.cfg.Alarms.Settle(ctx, d.target(), outcome)
	return result
}
