package repair

import (
	"context"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
)

// Kind returns the scheduled work that finishes interrupted repairs.
func (r Repairer) Kind() scheduler.Kind {
	return scheduler.Kind{Name: "cleanup", First: entries.FirstCleanup, IsInternal: true, Deliver: r.takeOver}
}

// takeOver finds out whether a key needs a renewal, and finishes its repairs.
func (r Repairer) takeOver(ctx context.Context, job scheduler.Job) scheduler.Result {
	b := batch{Repairer: r, group: job.Group, keyspace: job.Shard.Keyspace}
	unrenewed, err := b.sweep(ctx, job.Key, 0)
	if err == nil {
		err = b.finish(ctx, []cleanup{{key: job.Key, unrenewed: unrenewed}})[0]
	}
	return scheduler.Result{Err: err}
}
