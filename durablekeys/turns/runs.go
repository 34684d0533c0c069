package turns

import (
	"context"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// This file has the two calls by which a run outlasts the lead of its node: a later leader's inquiry, and the run's report.

// The first byte of those calls.
const (
	callsInquiry = 'q'
	callsReport  = 't'
)

const (
	// A leader asks about a run of another process every askEvery, and waits askTimeout for the response.
	askEvery, askTimeout = 5 * time.Second, 2 * time.Second
	// maxSilence is after how long without a response the runs of a node count as lost.
	maxSilence = 30 * time.Second
	// reportPatience is for how long a report is repeated.
	reportPatience = 5 * time.Minute
)

var reportRepeats = async.Backoff{First: 2 * time.Millisecond, Max: time.Second}

// taskName names a task in all groups. A restored task has another keyspace.
type taskName struct {
	keyspace uint64
	id       string
}

// taskRuns has the tasks that this process is running, and the nodes that do not respond to inquiries about theirs.
type taskRuns struct {
	own sync.Map

	mu     sync.Mutex
	silent map[string]silence
}

// silence is a series of inquiries to a node without a response.
type silence struct{ first, last time.Time }

func (r *taskRuns) note(task taskName) (forget func()) {
	r.own.Store(task, nil)
	return func() { r.own.Delete(task) }
}

func (r *taskRuns) silenceOf(node string) silence {
	r.mu.Lock()
	defer r.mu.Unlock()

	if time.Since(r.silent[node].last) > maxSilence { // nobody has asked it for long
		delete(r.silent, node)
	}
	return r.silent[node]
}

func (r *taskRuns) noteSilence(node string, s silence) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.silent == nil {
		r.silent = map[string]silence{}
	}
	r.silent[node] = s
}

// isRunningElsewhere reports whether another process has a task's run, or may have it. A silent node is asked only now and then,
// so that its tasks hold up no others.
func (r *Runner) isRunningElsewhere(ctx context.Context, task taskName, p entries.Process) bool {
	if p.Node == r.cfg.process.Node { // the scheduler has one job for a task, and a node has one process
		return false
	}
	if n, exists := r.cfg.Cluster.State().Nodes.Get(p.Node); !exists || n.State == fsm.NodeStateDown {
		return false
	}

	s := r.runs.silenceOf(p.Node)
	if time.Since(s.last) >= askEvery {
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()

		inquiry := appendNumbers(appendTexts([]byte{callsInquiry}, p.ID, task.id), task.keyspace)
		if a := answerOf(r.cfg.Nodes.CallNode(ctx, p.Node, inquiry)); a.err == nil {
			r.runs.noteSilence(p.Node, silence{})
			return len(a.response) > 0
		}

		s.last = time.Now()
		if s.first.IsZero() {
			s.first = s.last
		}
		r.runs.noteSilence(p.Node, s)
	}
	return s.last.Sub(s.first) < maxSilence
}

// readInquiry returns what responds to an inquiry. The response is empty unless this process has the run.
func (r *Runner) readInquiry(in *replica.Reader) func() answer {
	process, task := readText(in), taskName{id: readText(in), keyspace: in.Uint()}
	return func() answer {
		if _, isRunning := r.runs.own.Load(task); isRunning && process == r.cfg.process.ID {
			return answer{response: []byte{1}}
		}
		return answer{}
	}
}

// taskReport is the outcome of a run on its way to whoever leads the task's shard.
type taskReport struct {
	group    string
	keyspace uint64
	entries.TaskRef
	entries.TaskOutcome
}

func (t *taskReport) encode() []byte {
	b := appendTexts([]byte{callsReport}, t.group, t.Key, t.ID, t.Run.Process.Node, t.Run.Process.ID, t.Result, t.Error, t.Failure.Error)
	f := &t.Failure
	b = appendNumbers(b, t.keyspace, t.Run.Number, uint64(f.RetryIn), numberOf(f.IsAttempt), numberOf(f.Status == durablekeys.StatusTimedOut))
	return appendNumbers(b, uint64(f.Crashed), numberOf(f.HasResponse))
}

func readTaskReport(in *replica.Reader) *taskReport {
	t := &taskReport{group: readText(in)}
	t.Key, t.ID, t.Run.Process = readText(in), readText(in), entries.Process{Node: readText(in), ID: readText(in)}
	t.Result, t.Error, t.Failure.Error = readText(in), readText(in), readText(in)
	t.keyspace, t.Run.Number, t.Failure.RetryIn = in.Uint(), in.Uint(), time.Duration(in.Uint())
	t.Failure.IsAttempt = in.Uint() != 0
	if hasTimedOut := in.Uint() != 0; hasTimedOut {
		t.Failure.Status = durablekeys.StatusTimedOut
	}
	t.Failure.Crashed, t.Failure.HasResponse = durablekeys.ReleaseID(in.Uint()), in.Uint() != 0
	return t
}

// report repeats a report until it is committed, or its data has been replaced or deleted.
func (r *Runner) report(ctx context.Context, t *taskReport) error {
	ctx, cancel := context.WithTimeout(ctx, reportPatience)
	defer cancel()

	call := t.encode()
	for pause := reportRepeats.First; ; pause = reportRepeats.Next(pause) {
		a := answerOf(r.cfg.Caller.CallLeader(ctx, t.group, t.Key, call))
		data, exists := r.cfg.Cluster.State().DurableData(t.group) // this node has had the data, so its state is not too old
		if a.err == nil || !exists || data.ID != t.keyspace || !async.Sleep(ctx, pause) {
			return a.err
		}
	}
}

// settleTask records a report. The result's turn begins at once, and usually shares this commit.
func (r *Runner) settleTask(ctx context.Context, t *taskReport) answer {
	settle := func(shard entries.Shard, now time.Time) (entries.Result, error) {
		return t.Settle(shard, &t.TaskOutcome, r.cfg.process, now)
	}
	return answer{err: r.commitStep(ctx, &Step{Group: t.group, Key: t.Key, Keyspace: t.keyspace, IsFollowed: t.Failure.Error == "", Run: settle})}
}
