package entries

import (
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// This file has the second half of a task's life, in which its record is a result.

// cancelled is the error in the result of a cancelled task.
const cancelled = "cancelled"

// end turns a task into its result, which has either JSON or an error.
func (t *Task) end(result, reason string) {
	if reason == "" {
		t.k.shard.Put(t.resultName(), result)
	}

	t.IsEnded, t.Error = true, durablekeys.ShortenError(reason)
	t.Since, t.NextTry = t.k.now, t.k.now
	t.Tries = durablekeys.Tries{Used: t.Used}
	t.Run = Run{Number: t.Run.Number + 1}
	t.save()
}

// remove deletes a result. The caller lowers the key's count.
func (t *Task) remove() {
	t.k.shard.Delete(t.k.taskName(t.ID))
	t.k.shard.Delete(string(t.stored))
	t.k.shard.Delete(t.bodyName())
	if t.Error == "" {
		t.k.shard.Delete(t.resultName())
	}
}

// ReadResult returns a result with its content, or nil if it is gone or not due. It writes nothing. The result is the [Cause] of its turn.
func (r TaskRef) ReadResult(shard Shard, now time.Time) (*Task, Result, error) {
	t, err := openTask(shard, r.Key, r.ID, now)
	if t == nil || !t.IsEnded {
		return nil, Result{}, err
	}
	if !t.isDue() {
		return nil, t.k.result, nil
	}

	t.loadContent()
	return t, Result{}, nil
}

// find implements [Cause]. Its error has the kind Moved.
func (t *Task) find(k *key) (response string, isDone bool, err error) {
	if !k.hasTask(t.ID) {
		return "", false, errNoResult()
	}
	return "", false, nil
}

// consume implements [Cause]. It reads the record again, because an operator may have moved or discarded it.
func (t *Task) consume(k *key, _ []byte) error {
	stored, err := k.loadTask(t.ID)
	if err != nil {
		return err
	}
	if stored == nil {
		return errNoResult()
	}

	stored.remove()
	k.result.Unearned = len(t.resultName()) + replica.EntryOverhead + t.outcomeSize()
	return nil
}

func (t *Task) outcomeSize() int { return len(t.Result) + len(t.Error) }
