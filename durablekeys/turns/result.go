package turns

import (
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
)

// results are the turns of tasks' results.
var results = storedWork{
	needs: fsm.HandlesTasks,
	read: func(t *storedTurn, job scheduler.Job, shard entries.Shard, now time.Time) (entries.Result, error) {
		task, result, err := taskRefOf(job).ReadResult(shard, now)
		if task != nil {
			t.Cause, t.tries, t.since, t.trace = task, task.Tries, task.Since, task.Trace
			t.id, t.fields = derivedID(durablekeys.KindResult, task.ID), turnjson.ResultFields(&task.WaitingTask)
			t.origin = turnjson.Cause{Name: task.Name, Task: task.ID, Error: task.Error}
		}
		return result, err
	},
	fail: func(job scheduler.Job, f *durablekeys.Failure, shard entries.Shard, now time.Time) (entries.Result, error) {
		return taskRefOf(job).Fail(shard, f, now)
	},
}
