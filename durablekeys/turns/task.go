package turns

import (
	"context"
	"errors"
	"math"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
)

// taskJob is one job of a task.
type taskJob struct {
	*Runner
	job scheduler.Job
	ref entries.TaskRef
	// execution is that of a task's run.
	execution execution
}

func taskRefOf(job scheduler.Job) entries.TaskRef {
	return entries.TaskRef{Key: job.Key, ID: job.Suffix, Run: job.Run}
}

func (j *taskJob) name() taskName { return taskName{j.job.Shard.Keyspace, j.ref.ID} }

// deliverTask runs a task once, unless another process does. The run needs neither its key nor the lead, and so outlasts both.
func (r *Runner) deliverTask(ctx context.Context, job scheduler.Job) scheduler.Result {
	j := &taskJob{Runner: r, job: job, ref: taskRefOf(job)}
	if r.isRunningElsewhere(ctx, j.name(), job.Run.Process) {
		return scheduler.Result{Err: j.postpone(ctx, &durablekeys.Failure{Status: durablekeys.StatusPaused, RetryIn: askEvery})}
	}

	ticket, err := r.cfg.Queue.Enter(ctx, job.Work(), math.MaxInt64)
	if err != nil {
		return scheduler.Result{Err: err}
	}
	defer ticket.Leave(false)
	j.execution = beginExecution(ticket.Entered)

	// The note comes before the lead is confirmed, so a later leader that asks finds it.
	defer r.runs.note(j.name())()
	task, err := j.begin(ctx)
	if task == nil || err != nil {
		return scheduler.Result{Err: err}
	}

	j.ref.Run = task.Run
	if task.Crashes.Parks(entries.ReleaseOf(r.cfg.Cluster.State(), job.Group, job.Key)) {
		f := failureOf(task.Tries, durablekeys.Outcome{Status: durablekeys.StatusParked, Due: task.Since})
		return scheduler.Result{Failure: f, Err: j.postpone(ctx, f)}
	}
	return j.run(ctx, task, ticket)
}

// commitStep applies a step, and waits until it and all that it has read are committed.
func (r *Runner) commitStep(ctx context.Context, step *Step) error {
	ctx, cancel := context.WithTimeout(ctx, StoreTimeout)
	defer cancel()

	pending, err := r.cfg.Store.Apply(ctx, step)
	if err != nil {
		return err
	}
	return pending.Wait(ctx)
}

func (j *taskJob) postpone(ctx context.Context, f *durablekeys.Failure) error {
	return j.write(ctx, stepOf(j.job, func(shard entries.Shard, now time.Time) (entries.Result, error) { return j.ref.Fail(shard, f, now) }))
}

// begin returns the task once its record is committed, names this process, and this node is known to lead its shard.
func (j *taskJob) begin(ctx context.Context) (task *entries.Task, err error) {
	err = j.commitStep(ctx, stepOf(j.job, func(shard entries.Shard, now time.Time) (result entries.Result, err error) {
		task, result, err = j.ref.Begin(shard, j.cfg.process, now)
		return result, err
	}))
	return task, err
}

// run sends a task to its owner, and has the outcome recorded. It keeps the slot until then, which bounds the outcomes in memory.
func (j *taskJob) run(ctx context.Context, task *entries.Task, ticket *scheduler.Ticket) scheduler.Result {
	wasOnTrial := isOnTrial(j.cfg.Cluster.State(), ticket.Owner)
	reply, err := j.send(ctx, task, ticket)
	switch {
	case ctx.Err() != nil: // the node stops, which is no failure of the program
		return scheduler.Result{Err: ctx.Err()}
	case errors.Is(err, errCancelled): // most servers keep working after their connection has closed
		ticket.Leave(true)
		j.observeTask(task, reply, err)
		return scheduler.Result{}
	case isTransient(err): // the key has another owner
		return scheduler.Result{IsUnfinished: true}
	case isUnhandled(err):
		return j.awaitVersion(j.job, fsm.HandlesTasks)
	}
	defer ticket.Leave(fsm.KindOf(err) == durablekeys.TimedOut)

	result := scheduler.Result{Delivered: 1}
	report := &taskReport{group: j.job.Group, keyspace: j.job.Shard.Keyspace, TaskRef: j.ref}
	report.Result, report.Error = string(reply.Result), reply.Error
	if err != nil || reply.Status/100 != 2 {
		f := j.judge(ctx, task, ticket, reply, err, wasOnTrial)
		result, report.Failure = scheduler.Result{Failure: f}, *f
	}

	j.observeTask(task, reply, err)
	result.Err = j.report(ctx, report)
	return result
}

// judge returns what follows a run that has not ended its task.
func (j *taskJob) judge(ctx context.Context, task *entries.Task, ticket *scheduler.Ticket, reply *turnjson.Reply, err error, wasOnTrial bool) *durablekeys.Failure {
	isLast := task.Used+1 >= task.Attempts
	o := durablekeys.Outcome{Status: reply.Status, Err: err, Crashed: j.crashOfRun(ctx, err, isLast, ticket), Due: task.Since}
	o.Attempts, o.MaxPause, o.RetryAfter = task.Attempts, task.MaxPause, reply.RetryAfter

	o.IsExcused = (isLast && wasOnTrial) || o.Crashed != 0 || !isAttempt(j.cfg.Cluster.State(), err)

	f := failureOf(task.Tries, o)
	if f.Status == durablekeys.StatusTimedOut {
		f.Error = "no reply within the task's timeout of " + task.Timeout.String()
	}
	if reply.RetryReason != "" {
		f.Error = durablekeys.ShortenError(reply.RetryReason)
	}
	return f
}

// send has the program run a task. After an error, the reply is empty.
func (j *taskJob) send(ctx context.Context, task *entries.Task, ticket *scheduler.Ticket) (*turnjson.Reply, error) {
	group, key := j.job.Group, j.job.Key
	d := &durablekeys.Delivery{Group: group, Key: key, IsBound: ticket.IsBound, Owner: ticket.Owner, TaskTimeout: task.Timeout, IsLast: true}
	d.FailingSince = task.FailingSince(task.Since)

	var reply *turnjson.Reply
	accept := func(text []byte) (status int, err error) {
		if reply, err = turnjson.ParseTaskReply(text, j.cfg.Cluster.Now()); err != nil {
			return http.StatusBadGateway, errBadReply(err)
		}
		return reply.Status, nil
	}

	text := turnjson.Encode(task.ID, key, task.Time, turnjson.TaskFields(&task.WaitingTask), &entries.View{})
	progress, finish := j.relayProgress(ctx, task)
	defer finish()

	run := &durablekeys.Run{Group: group, Key: key, JSON: text, Kind: durablekeys.KindTask, Delivery: d, Needs: fsm.HandlesTasks, Progress: progress, Accept: accept}
	run.ID, run.Trace = task.ID, task.Trace
	defer j.execution.measure(run)()
	if err := j.sendWhileWanted(ctx, j.name(), run); err != nil {
		return &turnjson.Reply{}, err
	}
	return reply, nil
}

// isAttempt reports whether a failed run without a crash, with an error or nil, uses up an attempt. It does unless no owner
// has got it, or the cluster has stopped or lost its owner meanwhile.
func isAttempt(st *fsm.State, err error) bool {
	kind := fsm.KindOf(err)
	if lost, isLost := errors.AsType[*durablekeys.LostError](err); isLost {
		return !isStoppedOrCutOff(st, lost.Instance)
	}
	return err == nil || kind == durablekeys.BadReply || kind == durablekeys.TimedOut || kind == durablekeys.OwnerLost
}

// isOnTrial reports whether an instance has a version that a rollout may yet roll back, or is rolling back.
func isOnTrial(st *fsm.State, instance string) bool {
	i, exists := st.Instances.Get(instance)
	if !exists {
		return false
	}

	switch r := st.ActiveRollout(i.Group); {
	case r == nil:
		return false
	case r.Rollback:
		return !i.Release().SameVersion(r.To)
	default:
		return !r.From.IsZero() && i.Release() == r.To
	}
}
