package sim

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turns"
)

// The bugs of tasks.
const (
	// BugEarlyTask: a task begins before the commit of the turn that has started it.
	BugEarlyTask Bug = "a task does not wait for its commit"
	// BugSecondResult: some turns of results leave their results in the store.
	BugSecondResult Bug = "a result takes effect twice"
)

// hasTasks reports whether a run has tasks. Any other bug is left to its own checks.
func (t *turnLoad) hasTasks() bool {
	bug := t.w.opt.Bug
	return bug == BugNone || bug == BugEarlyTask || bug == BugSecondResult
}

// plantInTasks returns the store with the planted bug of tasks, if there is one.
func (t *turnLoad) plantInTasks(s turns.Store) turns.Store {
	if bug := t.w.opt.Bug; bug == BugEarlyTask || bug == BugSecondResult {
		return buggyTaskStore{s, bug}
	}
	return s
}

type buggyTaskStore struct {
	turns.Store
	bug Bug
}

// Apply implements [turns.Store].
func (b buggyTaskStore) Apply(ctx context.Context, original *turns.Step) (turns.Pending, error) {
	step := *original
	commitsTurn := step.Lead != turns.Lead{}
	shard := &buggyTaskShard{keepsResult: b.bug == BugSecondResult && commitsTurn && oneIn(10)}
	step.Run = func(s entries.Shard, now time.Time) (entries.Result, error) {
		shard.Shard = s
		result, err := original.Run(shard, now)
		if shard.keepsResult {
			result.Scheduled = append(result.Scheduled, entries.FirstResult)
		}
		return result, err
	}

	pending, err := b.Store.Apply(ctx, &step)
	if pending != nil && b.bug == BugEarlyTask && shard.readsBody {
		pending = waitingWith(pending, func(context.Context) error { return nil })
	}
	return pending, err
}

// buggyTaskShard is one transaction with such a bug.
type buggyTaskShard struct {
	entries.Shard
	keepsResult, readsBody bool
}

// Get implements [entries.Shard].
func (b *buggyTaskShard) Get(name string) (string, bool) {
	b.readsBody = b.readsBody || name[0] == 'g'
	return b.Shard.Get(name)
}

// Delete implements [entries.Shard].
func (b *buggyTaskShard) Delete(name string) {
	if isOfResult := name[0] == 'j' || name[0] == 'g' || name[0] == 's'; !isOfResult || !b.keepsResult {
		b.Shard.Delete(name)
	}
}
