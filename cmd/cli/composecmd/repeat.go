package composecmd

import (
	"context"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
)

// Docker Compose starts every container that has exited, so up and start run completed services and tasks again.

// repeatUnchanged begins to run the services again that an apply has left completed, and retries the tasks that it has left
// failed. It gives their items the rollouts to wait for. Dependencies come first, so that their dependents wait for them.
func (p *project) repeatUnchanged(ctx context.Context, items []fsm.PlanItem) error {
	for _, m := range slices.Concat(p.waves(p.members)...) {
		k := slices.IndexFunc(items, func(i fsm.PlanItem) bool { return i.Kind == fsm.KindGroup && i.Name == m.Name })
		if k < 0 || m.Deleting || compose.IsStopped(m.Group) { // a stopped one runs again when it is started
			continue
		}

		switch {
		case items[k].Rollout == 0 && m.hasCompleted:
			r, err := p.client.RestartGroup(ctx, m.Name, client.WithReason("compose up"))
			if err != nil {
				return err
			}
			items[k].Rollout = r.ID
			p.out.Notef("%s has completed, and runs again", m.service)
		case items[k].Rollout != 0:
			if err := p.retryFailedTask(ctx, m, items[k].Rollout); err != nil {
				return err
			}
		}
	}
	return nil
}

// retryFailedTask runs a task again if its rollout waits for an answer about a failed run. A run whose outcome is unknown
// stays the user's decision.
func (p *project) retryFailedTask(ctx context.Context, m *member, rollout int) error {
	if compose.HasSize(m.Group) {
		return nil
	}

	r, err := p.client.GetRollout(ctx, m.Name, rollout, command.Strong)
	if err != nil || r.AsksAbout == 0 {
		return err
	}
	run, err := p.client.GetRun(ctx, m.Name, r.AsksAbout, command.Strong)
	if err != nil || run.State != fsm.RunFailed {
		return err
	}

	p.out.Notef("%s has failed, and runs again", m.service)
	_, err = p.client.AnswerRun(ctx, m.Name, run.ID, fsm.RetryRun)
	return err
}

// repeatCompleted runs the members of a wave again that had completed when the project was read, and waits for them.
func (p *project) repeatCompleted(ctx context.Context, wave []*member) error {
	completed := slices.DeleteFunc(slices.Clone(wave), func(m *member) bool { return !m.hasCompleted || m.Deleting })
	return p.rollAgain(ctx, completed, "compose start")
}
