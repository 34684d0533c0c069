package httpapitest

import (
	"context"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/job"
)

// Jobs knows the totals of keyspace "orders". Jobs over "endless" tell their progress until their client goes.
type Jobs struct {
	// Ended, unless it is nil, is told when an endless one ends.
	Ended chan struct{}
}

// Run implements [httpapi.Jobs].
func (j Jobs) Run(ctx context.Context, keyspace string, s job.Spec, progress func(job.Progress)) (*job.Result, error) {
	progress(job.Progress{Done: 8, Shards: 16, Keys: 2})
	switch keyspace {
	case "orders":
		r := &job.Result{Value: 1204.5, Keys: 4, Skipped: 1, Example: "alice", Why: "it has no /total", Tasks: 16, Retried: 2}
		switch {
		case s.Reduce == job.Top:
			r.Value = []job.Value{{Key: "order/7", Value: 1200}, {Key: "order/8", Value: 4.5}}
		case s.By != "":
			r.Value = map[string]any{"de": 224.5, "fr": 980}
		}
		return r, nil
	case "endless":
		for ctx.Err() == nil {
			progress(job.Progress{Shards: 16})
		}
		j.Ended <- struct{}{}
		return nil, ctx.Err()
	}
	return nil, fsm.Errorf(fsm.NotFound, "keyspace", keyspace, "does not exist")
}
