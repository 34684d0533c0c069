package deploycmd

import (
	"context"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/filecmd"
	"github.com/pacelinehq/paceline/fsm"
)

// rollOut follows the rollout of a deploy. If that fails for a VOLUME which the nodes have found only after the pull, it
// deploys once more, which adds the volume, or returns the reason why the group cannot have one.
func (d *deployment) rollOut(ctx context.Context, g *fsm.Group, detach bool, opts []client.Option, reason client.Option) error {
	failure := d.follow(ctx, g, detach)
	if failure == nil || !d.mayLackVolume {
		return failure
	}

	now, err := d.c.GetGroup(ctx, d.name, command.Strong)
	if err != nil {
		return failure
	}
	if _, err := d.c.GetRollout(ctx, d.name, g.Rollout+1, command.Strong); client.CodeOf(err) != fsm.NotFound {
		return failure // a second deploy would undo another user's
	}

	plan, err := d.c.PlanDeploy(ctx, d.name, client.DeployPlanRequest{Template: d.template, Group: d.group}, opts...)
	if filecmd.RefusesImageVolume(err) {
		return err
	}
	if err != nil || !slices.ContainsFunc(plan.Items, filecmd.AddsImageVolume) {
		return failure
	}

	d.out.Notef("note: the image that the nodes have just pulled declares a VOLUME; deploying again, with a volume for it")
	if d.out.ForPrograms() { // standard output already has the one document that a program expects
		d.out = d.out.OnStderr()
		d.follower.Out = d.out
	}
	g, err = d.write(ctx, append(opts, reason, client.IfRevision(now.Revision)))
	if err != nil {
		return err
	}
	return d.follow(ctx, g, detach)
}
