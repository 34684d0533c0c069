package httpapi

import (
	"context"

	"github.com/pacelinehq/paceline/fsm"
)

// Images knows what the tags of container images stand for.
type Images interface {
	// ResolveImage returns an image's reference with its digest.
	ResolveImage(ctx context.Context, image string) (string, error)
}

// prepareForDriver refuses a template that its driver cannot run, and adds the digest to its image's
// tag: a version then means the same program on every node, and after every rollback.
func (c *call) prepareForDriver(t *fsm.Template) error {
	if t.Driver != fsm.DriverDocker && t.Driver != fsm.DriverWebhook && len(t.SecurityGroups) == 0 {
		return nil
	}
	if err := fsm.CheckDriver(t); err != nil {
		return err
	}
	if t.Driver != fsm.DriverDocker || t.Artifact != "" {
		return nil
	}
	if ref, err := fsm.ParseImage(t.Image); err != nil || ref.Digest != "" || c.s.cfg.Images == nil {
		return err
	}
	s, err := c.fresh(c.s.cfg.Cluster.StrongState) // a node that is behind may know an old level, and too few nodes
	if err != nil {
		return err
	}
	if err := s.CheckLevel(fsm.PutTemplate{Template: *t}); err != nil { // before a registry is asked in vain
		return err
	}
	t.Image, err = c.s.cfg.Images.ResolveImage(c.ctx, t.Image)
	return err
}

// dropProgram prepares a container's template for a patch: a new image or artifact replaces both old ones.
func dropProgram(row, patch map[string]any) {
	names := func(field string) bool { return patch[field] != nil && patch[field] != "" }
	if (row["driver"] == fsm.DriverDocker || patch["driver"] == fsm.DriverDocker) && (names("image") || names("artifact")) {
		delete(row, "image")
		delete(row, "artifact")
	}
}
