package turns

import (
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
)

// closings are the closing turns of listeners.
var closings = storedWork{
	needs: fsm.HandlesListeners,
	read: func(t *storedTurn, job scheduler.Job, shard entries.Shard, now time.Time) (entries.Result, error) {
		l, result, err := entries.ReadClosing(shard, job.Key, job.Suffix, now)
		if l != nil {
			t.Cause, t.tries, t.since = l, l.Tries, l.Since
			t.id, t.fields = derivedID(durablekeys.KindClose, l.ID), turnjson.CloseFields(l.ID, l.Reason)
			t.listener, t.origin.Reason = l.ID, string(l.Reason)
		}
		return result, err
	},
	fail: func(job scheduler.Job, f *durablekeys.Failure, shard entries.Shard, now time.Time) (entries.Result, error) {
		return entries.FailClosing(shard, job.Key, job.Suffix, f, now)
	},
}
