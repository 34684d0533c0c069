package composecmd

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/follow"
	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// patience is how long a service may take to stop or to start. It is twice the time that a first start has to pass its check.
const patience = 2 * fsm.ImageGrace

func (v *verbs) stop() *cobra.Command {
	cmd := v.memberVerb("stop", "Stop services, and keep their settings and volumes", "paceline compose stop\npaceline compose stop worker",
		func(ctx context.Context, p *project, named []string) error {
			members := p.choose(named)
			if err := p.stop(ctx, members); err != nil {
				return err
			}

			for _, m := range p.members {
				if len(named) == 0 && m.isOrphan && compose.HasSize(m.Group) {
					p.out.Notef("note: service %s is not in the files, and keeps running; to stop it, name it", m.service)
				}
			}
			return p.out.Say("project %s: %s stopped", p.name, countServers(members))
		})
	cmd.Long = cmd.Short + `.

Dependents stop first. A service stays stopped, whatever its minimum size and its policies, until
start, restart, up or an apply. Its crons are paused until then, but an apply resumes only those that
are in the files. A one-off service, a cron's command or a run that is under way continues.`
	return cmd
}

func (v *verbs) start() *cobra.Command {
	cmd := v.memberVerb("start", "Start stopped services at their earlier size", "paceline compose start\npaceline compose start worker",
		func(ctx context.Context, p *project, named []string) error {
			members, err := p.chooseCreated(named)
			if err != nil {
				return err
			}

			members = p.withStoppedDependencies(members)
			if err := p.start(ctx, members); err != nil {
				return err
			}
			return p.out.Say("project %s: %s started", p.name, countServers(members))
		})
	cmd.Long = cmd.Short + `.

It first starts the stopped services that the named ones depend on, and waits until they are healthy.
A service that has completed runs again, and the crons that stop has paused are resumed. To apply
changes of the files, use up.`
	return cmd
}

func (v *verbs) restart() *cobra.Command {
	cmd := v.memberVerb("restart", "Replace the containers of services, and start stopped ones", "paceline compose restart\npaceline compose restart web",
		func(ctx context.Context, p *project, named []string) error {
			members, err := p.chooseCreated(named)
			if err != nil {
				return err
			}
			if err := v.uploadEdits(ctx, p, members); err != nil {
				return err
			}
			if err := p.restart(ctx, members); err != nil {
				return err
			}
			return p.out.Say("project %s: %s restarted", p.name, countServers(members))
		})
	cmd.Long = cmd.Short + `.

Each restart is a rollout, so files outside volumes are lost. Mounted files that you have edited are
uploaded and rolled out, which needs a deployer's token. Nothing else changes: to apply the Compose
file or to build an image, use up.`
	cmd.Flags().Bool("no-deps", false, "has no effect: only the named services are restarted")
	return cmd
}

// servers returns the members that can be stopped and started. Tasks cannot, nor can services that were only run.
func servers(members []*member) []*member {
	return slices.DeleteFunc(slices.Clone(members), func(m *member) bool {
		return m.Deleting || (!compose.HasSize(m.Group) && !compose.IsStopped(m.Group))
	})
}

func countServers(members []*member) string { return format.Count(len(servers(members)), "service") }

// stop pauses the crons of members, stops the members, dependents first, and waits until their containers are gone.
func (p *project) stop(ctx context.Context, members []*member) error {
	for _, m := range members {
		if err := p.pauseCrons(ctx, m); err != nil {
			return err
		}
	}

	for _, wave := range slices.Backward(p.waves(servers(members))) {
		var meta client.Meta
		for _, m := range wave {
			if compose.IsStopped(m.Group) { // an interrupted command may have left its containers stopping
				continue
			}
			if _, err := p.client.PatchGroup(ctx, m.Name, compose.StopPatch(m.Group), client.Capture(&meta)); err != nil {
				return err
			}
		}
		if err := p.awaitWave(ctx, wave, "stopped", meta.Index); err != nil {
			return err
		}
	}
	return nil
}

// start gives stopped members their crons and their size again, dependents last, and waits until they are healthy.
// Members that have completed run again.
func (p *project) start(ctx context.Context, members []*member) error {
	for _, wave := range p.waves(members) {
		var meta client.Meta
		var started []*member
		for _, m := range wave {
			if err := p.resumeCrons(ctx, m); err != nil {
				return err
			}
			if !compose.IsStopped(m.Group) {
				continue
			}

			patch, err := compose.StartPatch(m.Group)
			if err != nil {
				return err
			}
			if _, err := p.client.PatchGroup(ctx, m.Name, patch, client.Capture(&meta)); err != nil {
				return err
			}
			started = append(started, m)
		}
		if err := p.awaitWave(ctx, started, "started", meta.Index); err != nil {
			return err
		}
		if err := p.repeatCompleted(ctx, wave); err != nil {
			return err
		}
	}
	return nil
}

// awaitWave waits until members have their desired size after the write with a log index, and reports each with a word.
func (p *project) awaitWave(ctx context.Context, wave []*member, word string, index uint64) error {
	for _, m := range wave {
		if err := await.Group(ctx, p.out, p.client, m.Name, fsm.Release{}, p.timeLeft(), index); err != nil {
			return err
		}
		p.out.Notef("%s %s", m.service, word)
	}
	return nil
}

// timeLeft returns how long to wait for one service.
func (p *project) timeLeft() time.Duration {
	if p.deadline.IsZero() {
		return patience
	}
	return max(time.Until(p.deadline).Round(time.Millisecond), time.Millisecond)
}

// restart replaces the containers of members, and starts those that are stopped or have completed, dependents last.
func (p *project) restart(ctx context.Context, members []*member) error {
	const reason = "compose restart"

	for _, wave := range p.waves(members) {
		var rolled, others []*member
		for _, m := range wave {
			isEditedTask := m.edits != nil && !compose.IsStopped(m.Group)
			if compose.HasSize(m.Group) || isEditedTask {
				rolled = append(rolled, m)
			} else {
				others = append(others, m)
			}
		}

		for _, m := range others {
			if m.edits == nil {
				continue
			}
			if _, err := p.deployEdits(ctx, m, client.WithReason(reason)); err != nil { // the start waits for its containers
				return err
			}
		}
		if err := p.start(ctx, others); err != nil {
			return err
		}
		for _, m := range rolled {
			if err := p.resumeCrons(ctx, m); err != nil {
				return err
			}
		}
		if err := p.rollAgain(ctx, rolled, reason); err != nil {
			return err
		}
	}
	return nil
}

// beginRestart begins a rollout of the version that a member has, with its edits if there are any.
func (p *project) beginRestart(ctx context.Context, m *member, opts ...client.Option) (*fsm.Rollout, error) {
	if m.edits != nil {
		r, err := p.deployEdits(ctx, m, opts...)
		if err != nil || r != nil {
			return r, err
		}
	}
	return p.client.RestartGroup(ctx, m.Name, opts...)
}

// rollAgain begins a restart of each member, and then follows them all.
func (p *project) rollAgain(ctx context.Context, members []*member, reason string) error {
	var meta client.Meta
	var rollouts []*fsm.Rollout
	for _, m := range members {
		r, err := p.beginRestart(ctx, m, client.WithReason(reason), client.Capture(&meta))
		if err != nil {
			return err
		}
		rollouts = append(rollouts, r)
	}

	if !p.deadline.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, p.deadline)
		defer cancel()
	}
	follower := follow.Follower{Out: p.out.OnStderr(), Client: p.client}
	for _, r := range rollouts {
		if err := follower.Follow(ctx, r, meta.Index, fsm.RolloutSucceeded); err != nil {
			return err
		}
	}
	return nil
}
