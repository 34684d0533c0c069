package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// warnOfImage prints the paths at which the containers of a group would lose what they write. The report may be nil.
func (d *deployment) warnOfImage(report *client.ImageReport) {
	d.imageIsUnknown = report != nil && !report.Known
	if report == nil {
		return
	}

	if report.IgnoredHealthCheck {
		_, _ = fmt.Fprintln(d.Err, "note: the image's HEALTHCHECK is ignored; to use it, deploy with --image-defaults")
	}
	for _, path := range report.UnmountedVolumes {
		_, _ = printf(d.Err, "warning: %s\n", unmountedVolumeText(path))
	}
	if len(report.UnmountedVolumes) > 0 {
		_, _ = fmt.Fprintln(d.Err, "to keep files from now on, deploy with --volume NAME:PATH for each path; a new volume starts empty")
	}
}

// warnOfFetchedImage asks again about an image that no node had at the deploy.
func (d *deployment) warnOfFetchedImage(ctx context.Context) {
	if !d.imageIsUnknown {
		return
	}

	report, err := d.c.GroupImage(ctx, d.name, strong)
	if err == nil { // the deploy has succeeded either way
		d.warnOfImage(report)
	}
}

func unmountedVolumeText(path string) string {
	return fmt.Sprintf("the image declares VOLUME %s, but no volume is mounted there, so its files are deleted with each instance", cleanField(path))
}

// warnOfPlannedImages is [deployment.warnOfImage] for the groups of a plan.
func (a *app) warnOfPlannedImages(plan *fsm.Plan) {
	for _, i := range plan.Items {
		a.warnIfUnlaunchable(i)
		if i.Image != nil {
			a.warnOfGroupImage(i.Name, i.Image)
		}
	}
}

// warnOfAppliedImages asks again about the images that no node had at the plan. The nodes refuse to launch the
// groups in guarded without their volumes.
func (a *app) warnOfAppliedImages(ctx context.Context, c *client.Client, plan *fsm.Plan, guarded []string) {
	for _, i := range plan.Items {
		if i.Image == nil || i.Image.Known {
			continue
		}

		report, err := c.GroupImage(ctx, i.Name, strong, client.Once())
		switch {
		case err != nil: // the files are applied either way
		case slices.Contains(guarded, i.Name) && len(report.UnmountedVolumes) > 0:
			paths := cleanField(strings.Join(report.UnmountedVolumes, ", "))
			_, _ = printf(a.Err, "warning: group %s cannot start without a volume for its image's VOLUME %s; the next apply adds one\n", i.Name, paths)
		default:
			a.warnOfGroupImage(i.Name, report)
		}
	}
}

func (a *app) warnOfGroupImage(group string, report *client.ImageReport) {
	if report.IgnoredHealthCheck {
		_, _ = printf(a.Err, "note: group %s: the image's HEALTHCHECK is ignored; to use it, set container.imageDefaults\n", group)
	}
	for _, path := range report.UnmountedVolumes {
		_, _ = printf(a.Err, "warning: group %s: %s\n", group, unmountedVolumeText(path))
	}
	if len(report.UnmountedVolumes) > 0 {
		_, _ = fmt.Fprintln(a.Err, "to keep files from now on, add each path to the template's volumes; a new volume starts empty")
	}
}

func (a *app) warnIfUnlaunchable(i fsm.PlanItem) {
	if i.Unlaunchable != "" {
		_, _ = printf(a.Err, "warning: no node may launch group %s: %s\n", i.Name, cleanField(i.Unlaunchable))
	}
}
