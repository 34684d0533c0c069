package entries

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// This file has what the commit of a turn does with its key's tasks.

const (
	// maxCancelBytes bounds what cancelling [durablekeys.MaxTasks] writes, so that twice as much fits into one transaction.
	// Each task takes at most cancelOverhead, and its key three times.
	maxCancelBytes = 1 << 20
	cancelOverhead = 512
)

// taskCount counts a key's tasks and results, and the bytes of their bodies.
type taskCount struct{ count, bytes int }

func (k *key) taskCountName() string { return taskCountKind + tagOf(k.name) }

func (k *key) loadTaskCount() taskCount {
	stored, _ := k.shard.Get(k.taskCountName())
	return parseTaskCount(stored)
}

func parseTaskCount(stored string) taskCount {
	in := replica.Reader{B: []byte(stored)}
	return taskCount{count: int(in.Uint()), bytes: int(in.Uint())}
}

func (k *key) saveTaskCount(c taskCount) {
	if c.count <= 0 {
		k.shard.Delete(k.taskCountName())
		return
	}
	k.shard.Put(k.taskCountName(), string(appendNumbers(nil, uint64(c.count), uint64(max(0, c.bytes)))))
}

// commitTasks counts the result that a turn has consumed, cancels the earlier tasks that it names, and starts the new ones.
func (t *Turn) commitTasks(k *key, e *Effects, trace durablekeys.Trace) error {
	result, isResult := t.Cause.(*Task)
	if !isResult && !e.HasTasks() {
		return nil
	}

	was := k.loadTaskCount()
	if len(e.Cancel) > 0 && was.count > 0 {
		if err := k.cancelTasks(e); err != nil {
			return err
		}
	}

	c := was
	if isResult {
		c.count--
		c.bytes -= result.bodySize
	}
	for _, task := range e.Tasks {
		if e.hasDerivedIDs && k.hasTask(task.ID) { // a message has taken effect twice, and both turns share the task and its result
			continue
		}
		k.startTask(task, *t.Process, trace)
		c.count++
		c.bytes += len(task.JSON)
	}

	if c != was {
		k.saveTaskCount(c)
	}
	return t.checkTaskCount(k, was, c)
}

// checkTaskCount refuses a turn that takes its key past a limit. A full key still accepts one that replaces its result with a task.
func (t *Turn) checkTaskCount(k *key, was, c taskCount) error {
	allowed := ofOthers
	if t.isClients() {
		allowed = ofClients
	}

	count := int(allowed) * min(durablekeys.MaxTasks, maxCancelBytes/(cancelOverhead+3*len(k.name)))
	bytes := int(allowed) * durablekeys.MaxOutboxSize
	if c.count <= max(count, was.count) && c.bytes <= max(bytes, was.bytes) {
		return nil
	}
	return fsm.Errorf(fsm.Exhausted, "", "", "the key would have %d unfinished tasks of %d bytes; at most %d tasks and %d bytes are allowed", c.count, c.bytes, count, bytes)
}

// cancelTasks cancels the stored tasks that a reply names, except those that the reply itself starts.
func (k *key) cancelTasks(e *Effects) error {
	return k.eachTask("", func(t *Task) bool {
		if !t.IsEnded && slices.Contains(e.Cancel, t.Name) && !e.starts(t.ID) {
			t.end("", cancelled)
		}
		return true
	})
}

func (e *Effects) starts(id string) bool {
	return e.hasDerivedIDs && slices.ContainsFunc(e.Tasks, func(task durablekeys.Task) bool { return task.ID == id })
}

func (k *key) startTask(task durablekeys.Task, by Process, trace durablekeys.Trace) {
	due := k.now
	if task.Delay > 0 {
		due = time.UnixMilli(roundUp(k.now.Add(task.Delay)))
	}

	t := &Task{k: k, Run: Run{Number: 1, Process: by}, Trace: trace, MaxPause: task.MaxPause, bodySize: len(task.JSON)}
	t.WaitingTask = durablekeys.WaitingTask{
		ID: task.ID, Name: task.Name, Timeout: task.Timeout, Attempts: task.Attempts, Since: due, NextTry: due,
	}
	k.shard.Put(t.bodyName(), string(task.JSON))
	t.save()
}

// HasTasks reports whether the effects start or cancel a task.
func (e *Effects) HasTasks() bool { return len(e.Tasks)+len(e.Cancel) > 0 }

var _ storedCause = (*Task)(nil)

// size implements [storedCause]. It leaves the outcome out, which a full store has accepted unchecked.
func (t *Task) size() int { return len(t.Name) + len(t.JSON) }
