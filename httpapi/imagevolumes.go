package httpapi

import (
	"context"
	"net/http"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// ImageInspector is an [Images] that can look into images.
type ImageInspector interface {
	// ImageVolumes returns the VOLUME paths of the image that a group runs with a template. known is false if no node can tell.
	ImageVolumes(ctx context.Context, group string, t *fsm.Template) (paths []string, known bool)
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
	return c.json(http.StatusOK, c.inspectImage(g, t))
}

// deployedImage reports on the image of a group that was just deployed; nil for other drivers. An archive is
// left for later, since a node would have to fetch it first.
func (c *call) deployedImage(g *fsm.Group) *client.ImageReport {
	t, err := c.s.cfg.Cluster.State().TemplateAt(g.Template, g.Version)
	switch {
	case err != nil || t.Driver != fsm.DriverDocker:
		return nil
	case t.Artifact != "":
		return &client.ImageReport{}
	}
	return c.inspectImage(g, t)
}

// inspectImage counts only a mount at the very path: the engine makes an anonymous volume also inside another mount.
func (c *call) inspectImage(g *fsm.Group, t *fsm.Template) *client.ImageReport {
	images, canInspect := c.s.cfg.Images.(ImageInspector)
	if !canInspect || t.Driver != fsm.DriverDocker {
		return &client.ImageReport{}
	}

	declared, known := images.ImageVolumes(c.ctx, g.Name, t)
	report := &client.ImageReport{Known: known}
	for _, path := range declared {
		if !slices.ContainsFunc(t.Volumes, func(m fsm.VolumeMount) bool { return m.Path == path }) {
			report.UnmountedVolumes = append(report.UnmountedVolumes, path)
		}
	}
	return report
}
