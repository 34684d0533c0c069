package templateapi

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// InspectionTimeout bounds the inspection of all images of a request. Those that are left by then are not known.
const InspectionTimeout = 3 * time.Second

// DeployedImage reports on the image of a group that was just deployed; nil for other drivers.
func (h *Handlers) DeployedImage(c *api.Call, g *fsm.Group) *client.ImageReport {
	t, err := c.Cluster().State().TemplateAt(g.Template, g.Version)
	if err != nil {
		return nil
	}
	return h.inspectPulledImage(c.Ctx, c.Cluster().State(), g.Name, t)
}

// InspectPlannedImages reports on the images of the groups that a plan creates or changes.
func (h *Handlers) InspectPlannedImages(c *api.Call, plan *fsm.Plan) {
	ctx, cancel := context.WithTimeout(c.Ctx, InspectionTimeout)
	defer cancel()

	for k, item := range plan.Items {
		if t := item.GroupTemplate(); t != nil {
			plan.Items[k].Image = h.inspectPulledImage(ctx, c.Cluster().State(), item.Name, t)
		}
	}
}

// inspectPulledImage returns nil for other drivers. An archive is left for later, since a node would have to fetch it first.
func (h *Handlers) inspectPulledImage(ctx context.Context, s *fsm.State, group string, t *fsm.Template) *client.ImageReport {
	switch {
	case t.Driver != fsm.DriverDocker:
		return nil
	case t.Artifact != "":
		return &client.ImageReport{}
	}
	return h.InspectImage(ctx, s, group, t)
}

// InspectImage reports on the image that a group runs with a template.
func (h *Handlers) InspectImage(ctx context.Context, s *fsm.State, group string, t *fsm.Template) *client.ImageReport {
	declared, known := h.DeclaredVolumes(ctx, group, t)
	report := &client.ImageReport{Known: known, UnmountedVolumes: t.UnmountedVolumes(declared)}

	isRequired := t.ContainerOrDefault().RequireVolumes || (s.KeepsImageVolumes(group, t) && !t.IsJob())
	report.BlocksLaunch = isRequired && len(report.UnmountedVolumes) > 0

	if known && t.HealthCheck == nil && !t.ContainerOrDefault().ImageDefaults {
		report.IgnoredHealthCheck = h.deps.Images.ImageHasHealthCheck(ctx, group, t)
	}
	return report
}

// DeclaredVolumes returns the VOLUME paths of the image that a group runs with a template, if a node knows them.
func (h *Handlers) DeclaredVolumes(ctx context.Context, group string, t *fsm.Template) (paths []string, known bool) {
	if h.deps.Images == nil || t.Driver != fsm.DriverDocker {
		return nil, false
	}
	return h.deps.Images.ImageVolumes(ctx, group, t)
}
