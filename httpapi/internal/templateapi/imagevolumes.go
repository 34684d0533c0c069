package templateapi

import (
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// planImagesTimeout bounds the inspection of all images of a plan. Those that are left by then are not known.
const planImagesTimeout = 3 * time.Second

// DeployedImage reports on the image of a group that was just deployed; nil for other drivers.
func (h *Handlers) DeployedImage(c *api.Call, g *fsm.Group) *client.ImageReport {
	t, err := c.Cluster().State().TemplateAt(g.Template, g.Version)
	if err != nil {
		return nil
	}
	return h.inspectPulledImage(c.Ctx, g.Name, t)
}

// InspectPlannedImages reports on the images of the groups that a plan creates or changes.
func (h *Handlers) InspectPlannedImages(c *api.Call, plan *fsm.Plan) {
	ctx, cancel := context.WithTimeout(c.Ctx, planImagesTimeout)
	defer cancel()

	for k, item := range plan.Items {
		if t := item.GroupTemplate(); t != nil {
			plan.Items[k].Image = h.inspectPulledImage(ctx, item.Name, t)
		}
	}
}

// inspectPulledImage returns nil for other drivers. An archive is left for later, since a node would have to fetch it first.
func (h *Handlers) inspectPulledImage(ctx context.Context, group string, t *fsm.Template) *client.ImageReport {
	switch {
	case t.Driver != fsm.DriverDocker:
		return nil
	case t.Artifact != "":
		return &client.ImageReport{}
	}
	return h.InspectImage(ctx, group, t)
}

// InspectImage counts only a mount at the very path: the engine makes an anonymous volume also inside another mount.
func (h *Handlers) InspectImage(ctx context.Context, group string, t *fsm.Template) *client.ImageReport {
	if h.deps.Images == nil || t.Driver != fsm.DriverDocker {
		return &client.ImageReport{}
	}

	declared, known := h.deps.Images.ImageVolumes(ctx, group, t)
	report := &client.ImageReport{Known: known}
	for _, path := range declared {
		if !slices.Contains(t.MountPaths(), path) && !fsm.IsReservedMountPath(path) {
			report.UnmountedVolumes = append(report.UnmountedVolumes, path)
		}
	}

	if known && t.HealthCheck == nil && !t.ContainerOrDefault().ImageDefaults {
		report.IgnoredHealthCheck = h.deps.Images.ImageHasHealthCheck(ctx, group, t)
	}
	return report
}
