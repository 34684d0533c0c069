package durablekeystest

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
)

// parkedKey has a parked task and no message, and cannot be deleted.
const parkedKey = "crasher"

// failingTask is the ID of each key's task that fails.
const failingTask = "1a2b3c4d5e6f708192a3b4c5d6e7f809"

// Repairer records the valid repairs, and changes nothing. Each key has revision 7, and two messages, of which one fails.
// Deleting a key that [Inspector] lacks succeeds with any condition.
type Repairer struct {
	mu      sync.Mutex
	repairs []durablekeys.Repair
}

// Repairs returns the repairs so far.
func (r *Repairer) Repairs() []durablekeys.Repair {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.repairs)
}

// Repair implements [durablekeys.Repairer].
func (r *Repairer) Repair(_ context.Context, _ *fsm.Keyspace, repairs []durablekeys.Repair) []durablekeys.Repaired {
	r.mu.Lock()
	defer r.mu.Unlock()

	results := make([]durablekeys.Repaired, len(repairs))
	for n, repair := range repairs {
		isShown := slices.ContainsFunc(Inspector{}.all(), func(d durablekeys.Details) bool { return d.Key == repair.Key })
		deletesNothing := repair.Action.Deletes() && !isShown

		switch err := entries.CheckRepair(&repair); {
		case err != nil:
			results[n].Err = err
		case repair.Key == parkedKey && repair.Action.Deletes():
			results[n].Err = fsm.Errorf(fsm.Conflict, "", "", "the key has unfinished tasks: 2")
		case repair.Key == parkedKey && repair.Action == durablekeys.RetryMessages:
			results[n].Revision = 7
		case repair.Key == parkedKey && repair.Message != "" && repair.Message != failingTask:
			results[n].Err = fsm.Errorf(fsm.NotFound, "", "", "the key has no task %q", repair.Message)
		case repair.IfRevision != nil && *repair.IfRevision != 7 && !deletesNothing:
			results[n].Err = fsm.Errorf(fsm.StaleRevision, "", "", "the key has revision 7")
		default:
			r.repairs = append(r.repairs, repair)
			results[n] = durablekeys.Repaired{Revision: 8, Messages: 1}
		}
	}
	return results
}

// Messages implements [durablekeys.Repairer].
func (*Repairer) Messages(_ context.Context, _ *fsm.Keyspace, _, cursor string, limit int) (list []durablekeys.Waiting, next string, _ error) {
	at := time.Unix(2e9, 0).UTC()
	list = []durablekeys.Waiting{
		{
			ID: "6f1c0e4d9a7b43f2a1c5d8e0b3f79a26", To: "x\x1b[2J\xff", JSON: `{"amount":9007199254740993}`, Due: at,
			Failures: 6, LastError: "the receiver replied with status 500", NextTry: at.Add(time.Minute),
		},
		{ID: "9d02b7c4e1f84a3b8c6d5e7f0a1b2c3d", To: "bob", JSON: "1", Due: at},
	}

	list = slices.DeleteFunc(list, func(w durablekeys.Waiting) bool { return w.ID <= cursor })
	if len(list) > limit {
		return list[:limit], list[limit-1].ID, nil
	}
	return list, "", nil
}

// Tasks implements [durablekeys.Repairer]. Each key has a task that fails, and a result.
func (*Repairer) Tasks(_ context.Context, _ *fsm.Keyspace, key, cursor string, limit int) (list []durablekeys.WaitingTask, next string, _ error) {
	at := time.Unix(2e9, 0).UTC()
	list = []durablekeys.WaitingTask{
		{
			ID: failingTask, Name: "x\x1b[2J", JSON: `{"total":5}`, Since: at, Timeout: time.Minute,
			Attempts: 5, Used: 2, Failures: 2, LastError: "status 500", NextTry: at.Add(time.Minute),
		},
		{ID: "2b3c4d5e6f708192a3b4c5d6e7f8091a", JSON: "null", IsEnded: true, Result: `"paid"`, Since: at, Timeout: time.Minute, Attempts: 5},
	}
	if key == parkedKey {
		list[0].LastError = durablekeys.DescribeFailure(durablekeys.StatusParked)
	}

	list = slices.DeleteFunc(list, func(t durablekeys.WaitingTask) bool { return t.ID <= cursor })
	if len(list) > limit {
		return list[:limit], list[limit-1].ID, nil
	}
	return list, "", nil
}

// Backlogs implements [durablekeys.Repairer]. Three keys have tasks, and the last, which is not text, has the most.
func (*Repairer) Backlogs(_ context.Context, _ *fsm.Keyspace, q durablekeys.BacklogQuery) ([]durablekeys.Backlog, error) {
	list := []durablekeys.Backlog{{Key: "alice", Count: 2, Bytes: 15}, {Key: "bob/1", Count: 3, Bytes: 20}, {Key: "x\x1b[2J\xff", Count: 1000, Bytes: 2 << 20}}
	list = slices.DeleteFunc(list, func(b durablekeys.Backlog) bool { return b.Key <= q.After })
	if q.IsRanking {
		slices.Reverse(list)
	}
	return list[:min(q.Limit, len(list))], nil
}

// Measure implements [durablekeys.Sizer]. "bob" has receipts and messages, and "ghost" has nothing but receipts.
func (*Repairer) Measure(_ context.Context, _ *fsm.Keyspace, keys durablekeys.KeyRange, limit int) (list []durablekeys.KeySizes, hasMore bool, _ error) {
	list = []durablekeys.KeySizes{
		{Key: "bob", Receipts: durablekeys.Size{Count: 3, Bytes: 3 << 10}, Messages: durablekeys.Size{Count: 2, Bytes: 28}},
		{Key: "ghost", Receipts: durablekeys.Size{Count: 8, Bytes: 2 << 20}},
	}

	list = slices.DeleteFunc(list, func(k durablekeys.KeySizes) bool {
		isInRange := k.Key > keys.After && k.Key >= keys.First && (keys.Last == "" || k.Key <= keys.Last)
		return !isInRange || !strings.HasPrefix(k.Key, keys.Prefix) || !keys.Only.Selects(k.Key == "bob")
	})
	return list[:min(limit, len(list))], len(list) > limit, nil
}

// DropResponses implements [durablekeys.Sizer].
func (*Repairer) DropResponses(context.Context, *fsm.Keyspace) (durablekeys.Size, error) {
	return durablekeys.Size{Count: 11, Bytes: 2 << 20}, nil
}
