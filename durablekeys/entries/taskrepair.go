package entries

import (
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// This file has what operators do with a key's tasks and results. The limits of a key let one step reach them all.

// retryTasks makes the tasks and results due that wait after a failure.
func (r *repair) retryTasks() error {
	r.k.result.IsUpkeep = true
	return r.k.eachTask("", func(t *Task) bool {
		r.retry(&t.Tries, t.NextTry, func(nextTry int64) {
			t.NextTry = time.UnixMilli(nextTry)
			t.save()
		})
		return true
	})
}

// cancelTasks cancels the task with an ID, or all.
func (r *repair) cancelTasks() error {
	return r.eachChosenTask("running or waiting task", func(t *Task) bool {
		if t.IsEnded {
			return false
		}
		t.end("", cancelled)
		return true
	})
}

// discardTasks deletes the task or result with an ID, or all. Their key gets no turn for them.
func (r *repair) discardTasks() error {
	c := r.k.loadTaskCount()
	err := r.eachChosenTask("task", func(t *Task) bool {
		t.remove()
		c.count--
		c.bytes -= t.bodySize
		return true
	})

	if r.progress.Messages > 0 {
		r.k.saveTaskCount(c)
	}
	return err
}

// eachChosenTask passes the records that the repair selects to change, and counts those for which that returns true.
func (r *repair) eachChosenTask(noun string, change func(*Task) bool) error {
	r.k.result.IsUpkeep = true
	err := r.k.eachTask(r.Message, func(t *Task) bool {
		if (r.Message == "" || r.Message == t.ID) && change(t) {
			r.progress.Messages++
		}
		return r.Message == ""
	})

	if err == nil && r.Message != "" && r.progress.Messages == 0 {
		return fsm.Errorf(fsm.NotFound, "", "", "the key has no %s %.40q", noun, r.Message).WithHint("it may have ended")
	}
	return err
}

// checkNoTasks refuses the deletion of a key that a result would revive.
func (k *key) checkNoTasks() error {
	if count := k.loadTaskCount().count; count > 0 {
		return fsm.Errorf(fsm.Conflict, "", "", "the key has unfinished tasks: %d", count).
			WithHint("nothing was changed; wait until they have ended, or discard them first")
	}
	return nil
}

// listTasks responds with the key's tasks and results after an ID, as far as they fit into a read.
func (k *key) listTasks(after string, limit int) error {
	var list []byte
	count, last, next := 0, "", ""
	err := k.eachTask(after, func(t *Task) bool {
		if t.ID == after {
			return true
		}
		if count == limit || len(list) >= durablekeys.MaxRead {
			next = last
			return false
		}

		t.loadContent()
		list = appendWaitingTask(list, &t.WaitingTask)
		list = replica.AppendText(replica.AppendText(replica.AppendText(list, t.ID), t.JSON), t.Result)
		count, last = count+1, t.ID
		return true
	})

	k.result.Response = append(replica.AppendText(nil, next), list...)
	return err
}

// DecodeTasks decodes the response to ListTasks.
func DecodeTasks(b []byte) (list []durablekeys.WaitingTask, next string, err error) {
	in := replica.Reader{B: b}
	next = string(in.Bytes())
	for len(in.B) > 0 && !in.Bad {
		t := readWaitingTask(&in)
		t.ID, t.JSON, t.Result = string(in.Bytes()), string(in.Bytes()), string(in.Bytes())
		list = append(list, t)
	}

	if in.Bad {
		return nil, "", errDamaged()
	}
	return list, next, nil
}
