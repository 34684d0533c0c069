package docker

import (
	"strings"

	"github.com/distribution/reference"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/deploy/permit"
)

// keptPrefix begins the tag that keeps a pinned image; the hex digits of its pin follow.
const keptPrefix = "paceline-"

// imageRef is an image's reference as a template spells it, with the repository that the name stands for.
type imageRef struct {
	fsm.Image
	repository reference.Named
}

func parseRef(text string) (imageRef, error) {
	parsed, err := fsm.ParseImage(text)
	if err != nil {
		return imageRef{}, err
	}

	repository, err := reference.ParseNormalizedNamed(parsed.Name)
	if err != nil {
		return imageRef{}, fsm.Errorf(fsm.Invalid, "image", "", "%.100q is not a valid name: %v", text, err)
	}
	return imageRef{Image: parsed, repository: repository}, nil
}

func (r imageRef) byTag() string    { return r.Name + ":" + r.Tag }
func (r imageRef) byDigest() string { return r.Name + "@" + r.Digest }

// kept returns the tag under which an engine keeps the image of this pin.
func (r imageRef) kept() string {
	return r.Name + ":" + keptPrefix + strings.TrimPrefix(r.Digest, "sha256:")
}

// pinnedTo returns the reference with a digest.
func (r imageRef) pinnedTo(digest string) imageRef {
	r.Digest = digest
	return r
}

// sameRepository parses a reference that the engine or an archive lists, if it is in r's repository.
func (r imageRef) sameRepository(text string) (reference.Named, bool) {
	other, err := reference.ParseNormalizedNamed(text)
	return other, err == nil && other.Name() == r.repository.Name()
}

// sameTag reports whether a listed reference is r's tag, however it spells the repository.
func (r imageRef) sameTag(text string) bool {
	other, _ := r.sameRepository(text)
	tagged, ok := other.(reference.NamedTagged)
	return ok && tagged.Name() == r.repository.Name() && tagged.Tag() == r.Tag
}

// allowedImage parses an image's reference, and refuses one that the operator has not allowed.
func (d *Driver) allowedImage(text string) (imageRef, error) {
	ref, err := parseRef(text)
	switch {
	case err != nil:
	case strings.HasSuffix(ref.repository.Name(), "/"+artifactImages):
		err = fsm.Errorf(fsm.Forbidden, "image", ref.Name, "is reserved for artifacts; set the template's artifact instead")
	case strings.HasSuffix(ref.repository.Name(), "/"+ownImages):
		err = fsm.Errorf(fsm.Forbidden, "image", ref.Name, "is reserved for the node's own helpers; use another name")
	case !permit.AllowsImage(d.cfg.Images, ref.Name):
		err = fsm.Errorf(fsm.Forbidden, "image", ref.Name, "is not allowed on node %s; start the node with --docker-allow-image %s", d.cfg.Node, ref.Name)
	}
	return ref, err
}

// AnyoneCanPublish reports whether an image's name has the form USER/NAME. It names no registry, so
// it stands for a local image or for one that anybody could have put into the default registry.
func AnyoneCanPublish(image string) bool {
	ref, err := parseRef(image)
	if err != nil {
		return false
	}
	return ref.Name == reference.Path(ref.repository) && !strings.HasPrefix(ref.Name, "library/")
}
