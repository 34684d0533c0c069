package docker

import (
	"context"
	"crypto/sha256"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/distribution/reference"
	imagetypes "github.com/moby/moby/api/types/image"
	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/frozen"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// imageTimeout bounds the pulling or loading of an image.
const imageTimeout = 10 * time.Minute

// image is what the engine says about one.
type image struct {
	imagetypes.InspectResponse
	reference string // by which it was found
}

// hasTagIn reports whether the image has any tag in a reference's repository.
func (i image) hasTagIn(ref imageRef) bool {
	return slices.ContainsFunc(i.RepoTags, func(text string) bool {
		other, same := ref.sameRepository(text)
		_, tagged := other.(reference.Tagged)
		return same && tagged
	})
}

// registryDigest returns the image's digest in a reference's repository, if the engine can prove that
// the image was pulled from there or pushed to it. Any other image counts as local.
//
// The classic store lists a digest only after a pull or a push. The containerd store lists the image's
// ID as the digest of every tag, so there only the image's identity is proof, which older engines lack.
func (i image) registryDigest(ref imageRef) (digest string, proven bool) {
	for _, text := range i.RepoDigests {
		other, same := ref.sameRepository(text)
		digested, ok := other.(reference.Digested)
		if same && ok && digested.Digest().String() != i.ID {
			return digested.Digest().String(), true
		}
	}

	if i.Identity == nil {
		return "", false
	}
	for _, pull := range i.Identity.Pull {
		if _, same := ref.sameRepository(pull.Repository); same {
			return i.ID, true
		}
	}
	return "", false
}

// content is a digest of the image's files and settings. Unlike the ID, it is the same in both stores.
func (i image) content() string {
	parts := []any{i.Architecture, i.RootFS.Layers}
	if i.Config != nil {
		c := i.Config
		parts = append(parts, c.User, c.WorkingDir, c.StopSignal, c.Entrypoint, c.Cmd, c.Env, c.ExposedPorts, c.Volumes, c.Labels)
	}

	// %q prints maps in order, and does not tell null from empty, in which the stores differ.
	return fmt.Sprintf("%x", sha256.Sum256([]byte(frozen.Sprintf("%q", parts))))
}

func (d *Driver) inspectImage(ctx context.Context, name string) (image, error) {
	img := image{reference: name}
	err := d.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
		found, err := api.ImageInspect(ctx, name)
		img.InspectResponse = found.InspectResponse
		return err
	})
	return img, err
}

// keep gives an image the tag of a pin, so that it is still found after the next build has taken its own tag.
func (d *Driver) keep(ctx context.Context, img image, pin imageRef) error {
	return d.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
		_, err := api.ImageTag(ctx, client.ImageTagOptions{Source: img.ID, Target: pin.kept()})
		return err
	})
}

// obtainImage returns the image of an instance, once the engine has it.
func (d *Driver) obtainImage(ctx context.Context, s driver.Spec) (img image, err error) {
	ctx, cancel := context.WithTimeout(ctx, imageTimeout)
	defer cancel()
	if s.ArtifactDir != "" {
		img, err = d.load(ctx, s.ArtifactDir, s.Image)
	} else {
		img, err = d.findOrPull(ctx, s.Image, s.RegistryLogin)
	}
	if err == nil && img.Architecture != runtime.GOARCH {
		err = fsm.Errorf(fsm.Invalid, "image", s.Image, "is built for %s; rebuild it for %s", img.Architecture, runtime.GOARCH)
	}
	return img, err
}

// findOrPull fetches an image from its registry, unless the engine has it.
func (d *Driver) findOrPull(ctx context.Context, text, login string) (image, error) {
	ref, err := d.allowedImage(text)
	if err != nil {
		return image{}, err
	}
	if ref.Digest == "" {
		return d.findOrPullTag(ctx, ref, login)
	}

	img, err := d.findPinned(ctx, ref)
	if !isNotFound(err) {
		return img, err
	}

	if err := d.checkNoLocalImage(ctx, ref); err != nil {
		return image{}, err
	}
	return d.pull(ctx, ref, ref.byDigest(), login)
}

// findOrPullTag serves a template that was stored without a pin.
func (d *Driver) findOrPullTag(ctx context.Context, ref imageRef, login string) (image, error) {
	img, err := d.inspectImage(ctx, ref.byTag())
	if !isNotFound(err) {
		return img, err
	}

	// The pull would set the tag, and a registry would decide what a pin stands for.
	if strings.HasPrefix(ref.Tag, keptPrefix) && len(ref.Tag) == len(keptPrefix)+2*sha256.Size {
		return image{}, fsm.Errorf(fsm.Forbidden, "image", ref.String(), "has a tag that is reserved for pinned images; use another tag")
	}
	return d.pull(ctx, ref, ref.byTag(), login)
}

// findPinned looks for a pin in the engine: as a tag that keeps it, as an ID, and as a registry's digest.
func (d *Driver) findPinned(ctx context.Context, ref imageRef) (image, error) {
	img, err := d.inspectImage(ctx, ref.kept())
	if !isNotFound(err) {
		return img, err
	}

	// Without the test of the name, an allowed name with the ID of any other image would pass.
	img, err = d.inspectImage(ctx, ref.Digest)
	if err == nil && img.hasTagIn(ref) {
		return img, d.keep(ctx, img, ref)
	}
	return d.inspectImage(ctx, ref.byDigest())
}

// checkNoLocalImage refuses a pull in place of a local image with the same tag. The tag was pinned
// without this node, or before the node had the image.
func (d *Driver) checkNoLocalImage(ctx context.Context, ref imageRef) error {
	if ref.Tag == "" {
		return nil
	}

	img, err := d.inspectImage(ctx, ref.byTag())
	if isNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}

	if _, proven := img.registryDigest(ref); proven {
		return nil
	}
	return fsm.Errorf(fsm.Unavailable, "image", ref.byTag(),
		"is a local image on node %s, and not the pinned one; deploy the tag again to use it, or remove it with `docker rmi` to allow a pull", d.cfg.Node)
}
