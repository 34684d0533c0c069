package cli

import (
	"context"
	"fmt"

	"github.com/pacelinehq/paceline/client"
)

// warnOfImage prints the paths at which the containers of a group would lose what they write. The report may be nil.
func (d *deployment) warnOfImage(report *client.ImageReport) {
	d.imageIsUnknown = report != nil && !report.Known
	if report == nil {
		return
	}

	for _, path := range report.UnmountedVolumes {
		_, _ = fmt.Fprintf(d.Err, "warning: the image declares VOLUME %s, but no volume is mounted there, so its files are deleted with each instance\n", clean(path))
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
