package cli

import (
	"context"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// plan is the end of a deploy with --dry-run. It has a route of its own, so no node can mistake it for a deploy.
func (d *deployment) plan(ctx context.Context, opts []client.Option) error {
	req := client.DeployPlanRequest{Template: d.template, Group: d.group, Upload: d.upload.Artifact, MountedUploads: d.mounted}
	plan, err := d.c.PlanDeploy(ctx, d.name, req, opts...)
	if err != nil {
		return err
	}

	for _, i := range plan.Items {
		d.warnIfUnlaunchable(i)
		d.warnOfImage(i.Image)
	}

	hasEffect := func(i fsm.PlanItem) bool { return i.Result != fsm.PlanUnchanged }
	if slices.ContainsFunc(plan.Items, hasEffect) {
		return d.showDiff(plan, "dry run: nothing was uploaded or changed")
	}
	return d.showDiff(plan, "dry run: no settings would change")
}
