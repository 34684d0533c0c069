package httpapi

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// planImagesTimeout bounds the inspection of all images of a plan. Those that are left by then are not known.
const planImagesTimeout = 3 * time.Second

// ImageInspector is an [Images] that can look into images.
type ImageInspector interface {
	// ImageVolumes returns the VOLUME paths of the image that a group runs with a template. known is false if no node can tell.
	ImageVolumes(ctx context.Context, group string, t *fsm.Template) (paths []string, known bool)
}

// HealthCheckInspector is an [ImageInspector] that can also find an image's HEALTHCHECK.
type HealthCheckInspector interface {
	// ImageHasHealthCheck reports whether the image that a group runs with a template is known to have one.
	ImageHasHealthCheck(ctx context.Context, group string, t *fsm.Template) bool
}

func groupImage(c *call) error {
	s, g, err := stateWith(c, c.group)
	if err != nil {
		return err
	}
	t, err := s.TemplateAt(g.Template, g.Version)
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, c.inspectImage(c.ctx, g.Name, t))
}

// deployedImage reports on the image of a group that was just deployed; nil for other drivers.
func (c *call) deployedImage(g *fsm.Group) *client.ImageReport {
	t, err := c.s.cfg.Cluster.State().TemplateAt(g.Template, g.Version)
	if err != nil {
		return nil
	}
	return c.inspectPulledImage(c.ctx, g.Name, t)
}

// inspectPlannedImages reports on the images of the groups that a plan creates or changes.
func (c *call) inspectPlannedImages(plan *fsm.Plan) {
	ctx, cancel := context.WithTimeout(c.ctx, planImagesTimeout)
	defer cancel()

	for k, item := range plan.Items {
		if t := item.GroupTemplate(); t != nil {
			plan.Items[k].Image = c.inspectPulledImage(ctx, item.Name, t)
		}
	}
}

// inspectPulledImage returns nil for other drivers. An archive is left for later, since a node would have to fetch it first.
func (c *call) inspectPulledImage(ctx context.Context, group string, t *fsm.Template) *client.ImageReport {
	switch {
	case t.Driver != fsm.DriverDocker:
		return nil
	case t.Artifact != "":
		return &client.ImageReport{}
	}
	return c.inspectImage(ctx, group, t)
}

// inspectImage counts only a mount at the very path: the engine makes an anonymous volume also inside another mount.
func (c *call) inspectImage(ctx context.Context, group string, t *fsm.Template) *client.ImageReport {
	images, canInspect := c.s.cfg.Images.(ImageInspector)
	if !canInspect || t.Driver != fsm.DriverDocker {
		return &client.ImageReport{}
	}

	declared, known := images.ImageVolumes(ctx, group, t)
	report := &client.ImageReport{Known: known}
	for _, path := range declared {
		if !slices.Contains(t.MountPaths(), path) && !fsm.IsReservedMountPath(path) {
			report.UnmountedVolumes = append(report.UnmountedVolumes, path)
		}
	}

	checks, canInspect := images.(HealthCheckInspector)
	if known && canInspect && t.HealthCheck == nil && !t.ContainerOrDefault().ImageDefaults {
		report.IgnoredHealthCheck = checks.ImageHasHealthCheck(ctx, group, t)
	}
	return report
}
