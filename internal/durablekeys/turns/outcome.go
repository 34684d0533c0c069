package turns

import (
	"cmp"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/durablekeys"
	"github.com/pacelinehq/paceline/internal/durablekeys/entries"
	"github.com/pacelinehq/paceline/internal/durablekeys/turnjson"
)

// Outcome is how a turn has ended. It points into the turn and its reply, so an observer copies what it keeps.
type Outcome struct {
	Group, Key string
	// Keyspace is the ID of the group's data.
	Keyspace uint64
	// ID and Kind are those that the program gets. TraceID is "" for a turn without a trace.
	ID, Kind, TraceID string
	// Fields are the members of the turn's JSON that describe its cause, without braces.
	Fields []byte
	// JSON is what the program got in the last run. It is nil unless the turn has failed, or its task GaveUp.
	JSON []byte
	// OnlyReads says that it is a GET or a HEAD.
	OnlyReads bool
	// Version is that of the instance which got the last run; 0 if none did.
	Version int

	// Arrived is when the turn reached this node's queue, by the node's clock. Time is when it left the queue, by the cluster's.
	Arrived, Time time.Time
	// InQueue is its wait for the key and a slot, InProgram the sum of its runs, and InCommit its wait for the commit.
	InQueue, InProgram, InCommit time.Duration

	// Result is [durablekeys.TurnCommitted] or one of the constants beside it.
	Result string
	// Status is that of the reply. Without an error, 0 means that the turn has taken effect before, and has not run.
	Status int
	// Response is the reply as a response of HTTP/1.1.
	Response []byte
	// Effects are empty unless they are committed.
	Effects entries.Effects
	Err     error
	// Ending is the JSON of the result that a task has replied, or its error if it GaveUp.
	Ending string
	GaveUp bool
}

// execution measures one turn, from its arrival to its last run.
type execution struct {
	arrived, began time.Time
	inProgram      time.Duration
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
	return func() { e.inProgram += time.Since(sent) }
}

// complete adds the times, the version and the JSON to an outcome that has its result.
func (e *execution) complete(o *Outcome, cluster Cluster) {
	o.Arrived, o.Time = e.arrived, cluster.Now().Add(-time.Since(e.began))
	o.InQueue, o.InProgram = e.began.Sub(e.arrived), e.inProgram
	if e.last == nil {
		return
	}

	if o.Result == durablekeys.TurnFailed || o.GaveUp {
		o.JSON = e.last.JSON
	}
	if id := e.last.Instance.Load(); id != nil {
		if i, exists := cluster.State().Instances.Get(*id); exists {
			o.Version = i.Version
		}
	}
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
func (t *turn) noteOutcome(effects entries.Effects, err error) {
	defer func() { t.execution.last = nil }() // a deferred request waits outside the limits of memory

	result := t.result(err)
	if t.cfg.Observe == nil || result == "" {
		return
	}

	o := Outcome{
		Group: t.group, Key: t.Key, Keyspace: t.dataID(), ID: t.id, Kind: t.name(), Fields: t.fields, OnlyReads: t.onlyReads(),
		Result: result, Status: t.status, Response: t.response, Err: err, TraceID: t.trace.ID(),
	}
	if result == durablekeys.TurnCommitted {
		o.Effects = effects
	}
	t.execution.complete(&o, t.cfg.Cluster)
	t.unreported = append(t.unreported, o)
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
		if waitErr != nil {
			o.Result, o.Err, o.Effects = durablekeys.TurnFailed, waitErr, entries.Effects{}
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
	j.counts.raise(Count{Group: j.job.Group, Kind: durablekeys.KindTask, Result: result})
	if j.cfg.Observe == nil {
		return
	}

	o := Outcome{
		Group: j.job.Group, Key: j.job.Key, Keyspace: j.job.Shard.Keyspace, ID: task.ID, Kind: durablekeys.KindTask,
		Fields: turnjson.TaskFields(&task.WaitingTask), Result: result, Status: reply.Status, Response: reply.Response, Err: err,
		Ending: cmp.Or(reply.Error, string(reply.Result)), GaveUp: reply.Error != "", TraceID: task.Trace.ID(),
	}
	j.execution.complete(&o, j.cfg.Cluster)
	j.cfg.Observe(o)
}
