package turns

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
)

// Outcome is how a turn has ended. It points into the turn and its reply, so an observer copies what it keeps.
type Outcome struct {
	Group, Key string
	// Keyspace is the ID of the group's data.
	Keyspace uint64
	// ID and Kind are those that the program gets. TraceID is "" for a turn without a trace.
	ID, Kind, TraceID string
	// Cause is what has caused it. Fields are the members of the turn's JSON that describe that, with the body, and without braces.
	Cause  turnjson.Cause
	Fields []byte
	// JSON is what the program got in the last run. It is nil unless the turn has failed, or its task GaveUp.
	JSON []byte
	// OnlyReads says that it is a GET, a HEAD or a question.
	OnlyReads bool
	// Version is that of the instance which got the last run; 0 if none did.
	Version int

	// Arrived is when the turn reached this node's queue, by the node's clock. Time is when it left the queue, by the cluster's.
	Arrived, Time time.Time
	// InQueue is its wait for the key, a slot and a round, InProgram the sum of its runs, and InCommit its wait for the commit.
	InQueue, InProgram, InCommit time.Duration
	// InReads is its wait for answers and for the pages of indexes; 0 if it has read neither.
	InReads time.Duration

	// Result is [durablekeys.TurnCommitted] or one of the constants beside it.
	Result string
	// Status is that of the reply. Without an error, 0 means that the turn has taken effect before, and has not run.
	Status int
	// Response is the reply as a response of HTTP/1.1.
	Response []byte
	// Effects are empty unless they are committed, or may be.
	Effects entries.Effects
	// Asked has the turn's questions without their bodies, or only the one that has failed.
	Asked []durablekeys.Question
	// Waits has, by asked group, how long the turn has waited for answers. Unanswered is the group whose question has failed, or "".
	Waits      map[string]time.Duration
	Unanswered string
	// Listed has its reads of indexes.
	Listed []IndexRead
	// Changed are those of their values whose bytes differ from what the turn has got, or are in a folder.
	Changed []durablekeys.Value
	Err     error
	// Ending is the JSON of the result that a task has replied, or its error if it GaveUp.
	Ending string
	GaveUp bool
}

// HasFailed reports whether the turn has failed, or its task has given up.
func (o *Outcome) HasFailed() bool { return o.Result == durablekeys.TurnFailed || o.GaveUp }

// execution measures one turn, from its arrival to its last run.
type execution struct {
	arrived, began time.Time
	inProgram      time.Duration
	inReads        time.Duration
	inRounds       time.Duration
	// asked has its own questions. questions also counts those that they have caused.
	asked     []durablekeys.Question
	questions int
	listed    []IndexRead
	// waits and unanswered are those of an [Outcome].
	waits      map[string]time.Duration
	unanswered string
	// last is nil until the turn is sent to the program.
	last *durablekeys.Run
}

// beginExecution returns the execution of a turn that leaves the queue now.
func beginExecution(arrived time.Time) execution {
	return execution{arrived: arrived, began: time.Now()}
}

// measure notes a run that begins now, and returns the function that must follow it.
func (e *execution) measure(run *durablekeys.Run) (end func()) {
	e.last = run
	sent := time.Now()
	return func() {
		e.inRounds += run.Waited
		e.inProgram += time.Since(sent) - run.Waited
	}
}

// measureRead returns the function that must follow a read that begins now.
func (e *execution) measureRead() (end func()) {
	began := time.Now()
	return func() { e.inReads += time.Since(began) }
}

// complete adds the times, the version and the JSON to an outcome that has its result.
func (e *execution) complete(o *Outcome, cluster Cluster) {
	o.Arrived, o.Time = e.arrived, cluster.Now().Add(-time.Since(e.began))
	o.InQueue, o.InProgram, o.InReads = e.began.Sub(e.arrived)+e.inRounds, e.inProgram, e.inReads
	o.Asked, o.Listed = e.asked, e.listed
	o.Waits, o.Unanswered = e.waits, e.unanswered
	if e.last == nil {
		return
	}

	if o.HasFailed() {
		o.JSON = e.last.JSON
	}
	o.Version = e.release(cluster).Version
}

// release returns that of the instance which got the last run; zero if none did, or the state lacks it.
func (e *execution) release(cluster Cluster) fsm.Release {
	if id := e.last.Instance.Load(); id != nil {
		if i, exists := cluster.State().Instances.Get(*id); exists {
			return i.Release()
		}
	}
	return fsm.Release{}
}

// runsAgain reports whether an error only puts a turn off: to the next leader, or until its key is resumed.
func runsAgain(err error) bool { return isTransient(err) || fsm.KindOf(err) == durablekeys.Paused }

// result classifies a turn that has ended with an error or nil. It returns "" if the turn runs again, or was withdrawn.
func (t *turn) result(err error) string {
	switch {
	case runsAgain(err), fsm.KindOf(err) == durablekeys.Withdrawn:
		return ""
	case err != nil:
		return durablekeys.TurnFailed
	case t.status == 0:
		return durablekeys.TurnReplayed
	case t.omitsReceipt, t.onlyReads() && t.status < 500:
		return durablekeys.TurnRead
	case t.commits(t.status):
		return durablekeys.TurnCommitted
	}
	return durablekeys.TurnFailed
}

// noteOutcome keeps the result of a run until its commit is known. A run that is repeated has none.
func (t *turn) noteOutcome(seen *entries.View, effects entries.Effects, err error) {
	defer func() { t.execution.last, t.execution.asked = nil, nil }() // a deferred request waits outside the limits of memory

	result := t.result(err)
	if t.cfg.Observe == nil || result == "" {
		return
	}

	o := &Outcome{
		Group: t.group, Key: t.Key, Keyspace: t.dataID(), ID: t.id, Kind: t.name(), Fields: t.fields, OnlyReads: t.onlyReads(),
		Result: result, Status: t.status, Response: t.response, Err: err, TraceID: t.trace.ID(),
	}
	o.Cause = t.describeCause()
	if result == durablekeys.TurnCommitted {
		o.Effects, o.Changed = effects, changedValues(seen, effects.Values)
	}
	t.execution.complete(o, t.cfg.Cluster)
	t.unreported = append(t.unreported, o)
}

// describeCause completes the turn's cause.
func (t *turn) describeCause() turnjson.Cause {
	c := t.origin
	c.Kind, c.Listener = t.name(), t.listener
	if c.Kind == durablekeys.KindRequest || c.Kind == durablekeys.KindOpen {
		c.Method, c.Path = turnjson.TargetOf(t.fields)
	}
	return c
}

// changedValues leaves out the values that a program has only sent back.
func changedValues(seen *entries.View, values []durablekeys.Value) []durablekeys.Value {
	isSentBack := func(v durablekeys.Value) bool {
		isKnown := !seen.IsTooLarge && entries.FolderOf(v.Name) == ""
		return isKnown && seen.Find(v.Name) == string(v.JSON)
	}
	if !slices.ContainsFunc(values, isSentBack) {
		return values
	}
	return slices.DeleteFunc(slices.Clone(values), isSentBack)
}

// dataID returns the ID of the data that the turn has read, or else of its group's present data.
func (t *turn) dataID() uint64 {
	if t.readFrom != 0 {
		return t.readFrom
	}
	if data, exists := t.cfg.Cluster.State().DurableData(t.group); exists {
		return data.ID
	}
	return 0
}

// reportOutcomes passes the kept results to the observer, given when the wait for their commit began and how it has ended.
func (t *turn) reportOutcomes(waitBegan time.Time, waitErr error) {
	waited := time.Since(waitBegan)
	for _, o := range t.unreported {
		o.InCommit = waited
		switch {
		case waitErr == nil, o.Result == durablekeys.TurnFailed:
		case o.Result == durablekeys.TurnCommitted: // the next leader may have its writes
			o.Result, o.Err = durablekeys.TurnUnknown, waitErr
		default: // it has changed nothing, and what it has read may be lost
			continue
		}
		t.cfg.Observe(o)
	}
	t.unreported = nil
}

// observeTask counts a run, and passes it to the observer.
func (j *taskJob) observeTask(task *entries.Task, reply *turnjson.Reply, err error) {
	result := durablekeys.TurnFailed
	if err == nil && reply.Status/100 == 2 {
		result = durablekeys.TurnCommitted
	}
	if !errors.Is(err, errCancelled) { // a cancellation is no failure of the program, and must not raise an alert
		j.counts.raise(Count{Group: j.job.Group, Kind: durablekeys.KindTask, Result: result})
	}
	if j.cfg.Observe == nil {
		return
	}

	o := &Outcome{
		Group: j.job.Group, Key: j.job.Key, Keyspace: j.job.Shard.Keyspace, ID: task.ID, Kind: durablekeys.KindTask,
		Fields: turnjson.TaskFields(&task.WaitingTask), Result: result, Status: reply.Status, Response: reply.Response, Err: err,
		Ending: cmp.Or(reply.Error, string(reply.Result)), GaveUp: reply.Error != "", TraceID: task.Trace.ID(),
	}
	o.Cause = turnjson.Cause{Kind: durablekeys.KindTask, Name: task.Name, Attempt: task.Used + 1}
	j.execution.complete(o, j.cfg.Cluster)
	j.cfg.Observe(o)
}
