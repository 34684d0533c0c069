package entries

import (
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// A task is a record that becomes its own result (ADR 135):
//
//	started ─► task ─a reply, the last failure or a cancellation─► result ─its turn's commit─► deleted
//
//	j{KEY}ID       the record
//	g{KEY}ID       its body, and with "=" after the ID, the JSON of its result
//	n{KEY}         the number of the key's records, and the size of their bodies
//	qTIME{KEY}ID   the position of a task
//	sTIME{KEY}ID   the position of a result
const (
	taskKind      = "j"
	taskBodyKind  = "g"
	taskCountKind = "n"
	dueTaskKind   = "q"
	dueResultKind = "s"
)

// FirstTask and FirstResult come before the positions of all such work.
const (
	FirstTask   Position = dueTaskKind + "000000000000"
	FirstResult Position = dueResultKind + "000000000000"
)

// Process names one process of a node. Its ID is random.
type Process struct{ Node, ID string }

// Run names the one run of a task whose failure counts, and the process that may begin it without a write.
type Run struct {
	Number  uint64
	Process Process
}

// Task is the record of a task or of its result. JSON and Result are only set by the functions that say so.
type Task struct {
	durablekeys.WaitingTask
	Run Run
	// Trace is that of the turn that has started the task.
	Trace durablekeys.Trace
	// MaxPause is that of a [durablekeys.Task].
	MaxPause time.Duration
	// Time is the calendar's, when a run begins.
	Time time.Time

	k        *key
	bodySize int
	// stored is its position in the store; "" for a new one.
	stored Position
}

func (k *key) taskName(id string) string { return taskKind + tagOf(k.name) + id }

// hasTask reports whether the key has a task with an ID, or its result.
func (k *key) hasTask(id string) bool {
	_, exists := k.shard.Get(k.taskName(id))
	return exists
}

func (t *Task) bodyName() string { return taskBodyKind + tagOf(t.k.name) + t.ID }

func (t *Task) resultName() string { return t.bodyName() + "=" }

func (t *Task) position() Position {
	kind := dueTaskKind
	if t.IsEnded {
		kind = dueResultKind
	}
	return Position(kind + timeText(t.NextTry.UnixMilli()) + tagOf(t.k.name) + t.ID)
}

// openTask returns the record of a key's task, or nil if it has none. All writes of such a step are upkeep.
func openTask(shard Shard, name, id string, now time.Time) (*Task, error) {
	k := &key{shard: shard, name: HeadName(name), now: now, result: Result{IsUpkeep: true}}
	return k.loadTask(id)
}

func (k *key) loadTask(id string) (*Task, error) {
	stored, exists := k.shard.Get(k.taskName(id))
	if !exists {
		return nil, nil
	}
	return k.parseTask(id, stored)
}

func (k *key) parseTask(id, stored string) (*Task, error) {
	in := replica.Reader{B: []byte(stored)}
	t := &Task{k: k, WaitingTask: readWaitingTask(&in)}
	t.Run = Run{Number: in.Uint(), Process: Process{Node: string(in.Bytes()), ID: string(in.Bytes())}}
	t.Crashes = durablekeys.Crashes{Count: int(in.Uint()), Release: durablekeys.ReleaseID(in.Uint())}
	t.bodySize, t.LastStatus = int(in.Uint()), statusOf(in.Uint() != 0)
	if len(in.B) > 0 {
		t.Trace = durablekeys.ParseTrace(string(in.Bytes()))
	}
	if len(in.B) > 0 { // from feature level 17
		t.MaxPause = time.Duration(in.Uint())
	}
	if in.Bad {
		return nil, errDamaged()
	}

	t.ID = id
	t.stored = t.position()
	return t, nil
}

// save writes the record, and moves its position.
func (t *Task) save() {
	b := appendNumbers(appendWaitingTask(nil, &t.WaitingTask), t.Run.Number)
	b = replica.AppendText(replica.AppendText(b, t.Run.Process.Node), t.Run.Process.ID)
	b = appendNumbers(b, uint64(t.Crashes.Count), uint64(t.Crashes.Release), uint64(t.bodySize))
	b = appendFlag(b, t.HasTimedOut())
	if t.Trace != "" || t.MaxPause != 0 {
		b = replica.AppendText(b, string(t.Trace))
	}
	if t.MaxPause != 0 {
		b = appendNumbers(b, uint64(t.MaxPause))
	}
	t.k.shard.Put(t.k.taskName(t.ID), string(b))
	t.k.move(t.stored, t.position())
}

// statusOf returns the last status of a record that stores only whether its delivery has timed out.
func statusOf(hasTimedOut bool) int {
	if hasTimedOut {
		return durablekeys.StatusTimedOut
	}
	return 0
}

// appendWaitingTask appends all but the ID, the body and the result.
func appendWaitingTask(b []byte, w *durablekeys.WaitingTask) []byte {
	b = replica.AppendText(replica.AppendText(replica.AppendText(b, w.Name), w.Error), w.LastError)
	b = appendNumbers(b, uint64(w.Since.UnixMilli()), uint64(w.NextTry.UnixMilli()), uint64(w.Timeout), uint64(w.Attempts), uint64(w.Used), uint64(w.Failures))
	return appendFlag(b, w.IsEnded)
}

func readWaitingTask(in *replica.Reader) durablekeys.WaitingTask {
	return durablekeys.WaitingTask{
		Name: string(in.Bytes()), Error: string(in.Bytes()), LastError: string(in.Bytes()),
		Since: time.UnixMilli(int64(in.Uint())).UTC(), NextTry: time.UnixMilli(int64(in.Uint())).UTC(), Timeout: time.Duration(in.Uint()),
		Attempts: int(in.Uint()), Used: int(in.Uint()), Failures: int(in.Uint()), IsEnded: in.Uint() != 0,
	}
}

// loadContent sets JSON and Result.
func (t *Task) loadContent() {
	t.JSON, _ = t.k.shard.Get(t.bodyName())
	if t.IsEnded {
		t.Result, _ = t.k.shard.Get(t.resultName())
	}
}

// eachTask passes the key's records from an ID on to use, while that returns true.
func (k *key) eachTask(from string, use func(*Task) bool) (err error) {
	prefix := k.taskName("")
	k.shard.Scan(prefix+from, prefix, func(name, stored string) bool {
		var t *Task
		t, err = k.parseTask(name[len(prefix):], stored)
		return err == nil && use(t)
	})
	return err
}

// describeTask adds what the record of a task or a result says.
func describeTask(shard Searchable, k *key, d Due) Due {
	stored, _ := shard.Get(k.taskName(d.Suffix))
	if t, err := k.parseTask(d.Suffix, stored); err == nil {
		d.Run, d.IsRetry = t.Run, !t.IsEnded && (t.Used > 0 || t.Crashes.Count > 0)
		d.IsPaused = k.isPausedIn(shard)
		return d.with(t.Tries)
	}
	return d
}

// isDue reports whether the record's time has come. If not, it is searched again: whoever has found it due had another clock.
func (t *Task) isDue() bool {
	isDue := !t.NextTry.After(t.k.now)
	if !isDue {
		t.k.result.schedule(t.stored)
	}
	return isDue
}

func (t *Task) postpone(delay time.Duration) {
	t.NextTry = time.UnixMilli(roundUp(t.k.now.Add(delay)))
	t.save()
}

// TaskRef names a task as a search has found it. A step with it does nothing if the task has ended, or has another run.
type TaskRef struct {
	Key, ID string
	Run     Run
}

// Begin returns a task with its body for a run by a process, or nil if none may begin now. It writes only if the record names
// another process, or the task must wait. See [holdsTasksBack] for a full store.
func (r TaskRef) Begin(shard Shard, by Process, now time.Time) (*Task, Result, error) {
	t, err := openTask(shard, r.Key, r.ID, now)
	switch {
	case t == nil:
		return nil, Result{}, err
	case t.IsEnded || t.Run != r.Run:
		t.k.result.schedule(t.stored)
		return nil, t.k.result, nil
	case !t.isDue():
		return nil, t.k.result, nil
	case t.k.isPaused() || holdsTasksBack(shard):
		t.postpone(durablekeys.PauseCheck)
		return nil, t.k.result, nil
	}

	if t.Run.Process != by {
		t.Run = Run{Number: t.Run.Number + 1, Process: by}
		t.save()
	}
	t.loadContent()
	t.Time = shard.ClockOffset().Calendar(now)
	return t, t.k.result, nil
}

// Fail moves a result, or a task that was not sent, to its next try.
func (r TaskRef) Fail(shard Shard, f *durablekeys.Failure, now time.Time) (Result, error) {
	t, err := openTask(shard, r.Key, r.ID, now)
	if t == nil || t.Run != r.Run {
		return Result{}, err
	}

	t.Tries = t.After(f)
	t.postpone(f.RetryIn)
	return t.k.result, nil
}

// TaskOutcome is how a run has ended: with a Result in JSON, with the program's Error, or else with a failure.
type TaskOutcome struct {
	Result, Error string
	Failure       durablekeys.Failure
}

// Settle records the outcome of a run. A reply ends the task whichever run has got it, but only the failure of the record's run
// counts. next is the process that may begin the following run.
func (r TaskRef) Settle(shard Shard, o *TaskOutcome, next Process, now time.Time) (Result, error) {
	t, err := openTask(shard, r.Key, r.ID, now)
	switch {
	case t == nil || t.IsEnded:
		return Result{}, err
	case o.Result != "" || o.Error != "":
		t.end(o.Result, o.Error)
	case t.Run != r.Run:
	case o.Failure.IsAttempt && t.Used+1 >= t.Attempts:
		t.Used++
		t.end("", "its last attempt has failed: "+o.Failure.Error)
	default:
		t.Tries = t.After(&o.Failure)
		t.Run = Run{Number: t.Run.Number + 1, Process: next}
		t.postpone(o.Failure.RetryIn)
	}
	return t.k.result, nil
}

func errNoResult() error {
	return fsm.Errorf(durablekeys.Moved, "", "", "the result has been handled or discarded")
}
