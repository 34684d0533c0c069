package sim

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/fsm"
)

// buggyCrons lets the leader start a scheduled time twice, or pass over it.
type buggyCrons struct {
	node.Cluster
	bug Bug
}

// Propose implements [scaling.Cluster].
func (b *buggyCrons) Propose(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	fire, isFire := c.(fsm.FireCron)
	switch {
	case !isFire:
		return b.Cluster.Propose(ctx, c)
	case b.bug == BugSkippedStart:
		return b.skipToThePresent(ctx, fire)
	}

	result, err := b.Cluster.Propose(ctx, c)
	if err == nil && time.Since(fire.ScheduledAt) < time.Second {
		b.forget(ctx, fire)
	}
	return result, err
}

// skipToThePresent advances a cron's schedule without a run or a result.
func (b *buggyCrons) skipToThePresent(ctx context.Context, fire fsm.FireCron) (fsm.Result, error) {
	row, err := b.State().LookupCron(fire.Group, fire.Cron)
	if err != nil {
		return fsm.Result{}, err
	}

	paused := *row
	paused.Paused = true
	_, _ = b.Cluster.Propose(ctx, fsm.PutCron{Cron: paused})
	return b.Cluster.Propose(ctx, fsm.PutCron{Cron: *row})
}

// forget sets a cron's schedule back to before a start, once its run has had time to begin.
func (b *buggyCrons) forget(ctx context.Context, fire fsm.FireCron) {
	_ = pause(ctx, 2*time.Second)
	row, err := b.State().LookupCron(fire.Group, fire.Cron)
	if err != nil {
		return
	}

	before := fire.ScheduledAt.Add(-time.Second)
	_, _ = b.Cluster.Propose(ctx, fsm.RecordCronBlocked{Term: fire.Term, Group: row.Group, Cron: row.Name, Revision: row.Revision, Since: before})
	_, _ = b.Cluster.Propose(ctx, fsm.ResetCron{Group: row.Group, Cron: row.Name})
}
