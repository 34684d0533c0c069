package templateapi

import (
	"context"

	"github.com/distribution/reference"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// Images resolves the tags of container images, and inspects the images.
type Images interface {
	// ResolveImage returns an image's reference with its digest.
	ResolveImage(ctx context.Context, image string) (string, error)
	// ResolvePrivateImage is ResolveImage with a secret that holds USER:PASSWORD for the image's registry.
	ResolvePrivateImage(ctx context.Context, image string, login *fsm.Secret) (string, error)
	// ImageVolumes returns the VOLUME paths of the image that a group runs with a template. known is false if no node can tell.
	ImageVolumes(ctx context.Context, group string, t *fsm.Template) (paths []string, known bool)
	// ImageHasHealthCheck reports whether the image that a group runs with a template is known to have one.
	ImageHasHealthCheck(ctx context.Context, group string, t *fsm.Template) bool
}

// prepareForDriver refuses a template that its driver cannot run, and adds the digest to its image's
// tag: a version then means the same program on every node, and after every rollback.
func (h *Handlers) prepareForDriver(c *api.Call, t *fsm.Template) error {
	if t.Driver != fsm.DriverDocker && t.Driver != fsm.DriverWebhook && len(t.SecurityGroups) == 0 {
		return nil
	}
	if err := fsm.CheckDriver(t); err != nil {
		return err
	}
	if t.Driver != fsm.DriverDocker || t.Artifact != "" {
		return nil
	}
	if ref, err := fsm.ParseImage(t.Image); err != nil || ref.Digest != "" || h.deps.Images == nil {
		return err
	}
	s, err := c.StrongState() // a node that is behind may know an old level, or lack the registry secret
	if err != nil {
		return err
	}
	if err := s.CheckLevel(fsm.PutTemplate{Template: *t}); err != nil { // before a registry is asked in vain
		return err
	}

	if t.RegistrySecret != "" {
		t.Image, err = h.resolvePrivateImage(c, s, t)
	} else {
		t.Image, err = h.deps.Images.ResolveImage(c.Ctx, t.Image)
	}
	return err
}

// resolvePrivateImage pins an image with the template's registry secret. The caller chooses the
// registry, which gets the secret now, so everything that guards the secret is checked before the write.
func (h *Handlers) resolvePrivateImage(c *api.Call, s *fsm.State, t *fsm.Template) (string, error) {
	login, err := s.RegistrySecretFor(c.Caller.Actor(), t)
	if err != nil {
		return "", err
	}

	// An operator may plan, but not use secrets: the login goes only where a deployer has sent it.
	stored, exists := s.Templates.Get(t.Name)
	sameUse := exists && stored.RegistrySecret == t.RegistrySecret && sameRegistry(stored.Image, t.Image)
	if !sameUse && !c.HasRole(api.Deployer) {
		return "", fsm.Errorf(fsm.Forbidden, "secret", t.RegistrySecret, "can be sent to a new registry only with role %s, but the token has role %s", api.Deployer, c.Caller.Role).
			WithHint("use a token with role %s, or specify the image by digest", api.Deployer)
	}

	return h.deps.Images.ResolvePrivateImage(c.Ctx, t.Image, login)
}

// sameRegistry reports whether two images are valid references to one registry.
func sameRegistry(a, b string) bool {
	first, errFirst := reference.ParseNormalizedNamed(a)
	second, errSecond := reference.ParseNormalizedNamed(b)
	return errFirst == nil && errSecond == nil && reference.Domain(first) == reference.Domain(second)
}

// dropProgram prepares a container's template for a patch: a new image or artifact replaces both old ones.
// The login stays only for an image of the same registry, so that no other one gets it by accident.
func dropProgram(row, patch map[string]any) {
	names := func(field string) bool { return patch[field] != nil && patch[field] != "" }
	if (row["driver"] == fsm.DriverDocker || patch["driver"] == fsm.DriverDocker) && (names("image") || names("artifact")) {
		before, _ := row["image"].(string)
		after, _ := patch["image"].(string)
		if !sameRegistry(before, after) {
			delete(row, "registrySecret")
		}

		delete(row, "image")
		delete(row, "artifact")
	}
}
