package docker

import (
	"context"
	"net/http"
	"net/url"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// imageTimeout bounds the pulling or loading of an image.
const imageTimeout = 10 * time.Minute

// image is what the engine says about one.
type image struct {
	reference             string // by which it was found
	ID, Architecture      string
	RepoTags, RepoDigests []string
	Config                struct{ ExposedPorts object }
}

// port returns the TCP port of an image that exposes exactly one, or 0.
func (i image) port() (port int) {
	if len(i.Config.ExposedPorts) == 1 {
		for exposed := range i.Config.ExposedPorts {
			port, _ = strconv.Atoi(strings.TrimSuffix(exposed, "/tcp"))
		}
	}
	return port
}

// hasName reports whether the engine knows the image under a name, with any tag.
func (i image) hasName(name string) bool {
	return slices.ContainsFunc(i.RepoTags, func(tag string) bool {
		ref, _ := fsm.ParseImage(tag)
		return ref.Name == name
	})
}

func (d *Driver) inspectImage(ctx context.Context, reference string) (image, error) {
	img := image{reference: reference}
	err := d.engine.call(ctx, http.MethodGet, "/images/"+reference+"/json", nil, &img)
	return img, err
}

// allowedImage parses an image's reference, and refuses one that the operator has not allowed.
func (d *Driver) allowedImage(text string) (fsm.Image, error) {
	ref, err := fsm.ParseImage(text)
	allows := func(pattern string) bool {
		return pattern == "*" || pattern == ref.Name || strings.HasSuffix(pattern, "/") && strings.HasPrefix(ref.Name, pattern)
	}
	switch {
	case err != nil:
	case strings.HasSuffix("/"+ref.Name, "/"+artifactImages):
		err = fsm.Errorf(fsm.Forbidden, "image", ref.Name, "is reserved for artifacts; set the template's artifact instead")
	case !slices.ContainsFunc(d.cfg.Images, allows):
		err = fsm.Errorf(fsm.Forbidden, "image", ref.Name, "is not allowed on node %s; start the node with --docker-allow-image %s", d.cfg.Node, ref.Name)
	}
	return ref, err
}

// Resolve returns an image's reference with the digest that its tag stands for now. It pulls nothing.
func (d *Driver) Resolve(ctx context.Context, text string) (string, error) {
	ref, err := d.allowedImage(text)
	if err != nil || ref.Digest != "" {
		return text, err
	}
	local, absent := d.inspectImage(ctx, ref.String())
	if absent != nil || len(local.RepoDigests) > 0 { // it was not built here
		var found struct{ Descriptor struct{ Digest string } }
		err := d.engine.call(ctx, http.MethodGet, "/distribution/"+ref.String()+"/json", nil, &found)
		if err == nil {
			ref.Digest = found.Descriptor.Digest
			return ref.String(), nil
		}
		// While a registry is down, the engine's copy may be older than what runs.
		if err = registryError(ref, err); absent != nil || fsm.KindOf(err) != fsm.NotFound {
			return "", err
		}
	}
	ref.Digest = local.ID
	return ref.String(), d.keep(ctx, ref)
}

// keep gives an image without a registry a tag of its own, so that it still has its name after the next build.
func (d *Driver) keep(ctx context.Context, ref fsm.Image) error {
	query := url.Values{"repo": {ref.Name}, "tag": {"paceline-" + strings.TrimPrefix(ref.Digest, "sha256:")}}
	return d.engine.call(ctx, http.MethodPost, "/images/"+ref.Digest+"/tag?"+query.Encode(), nil, nil)
}

// registryError blames the template if the registry has answered that it has no such image.
func registryError(ref fsm.Image, err error) error {
	if hasStatus(err, http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound) ||
		mentions(err, "manifest unknown", "name unknown", "no matching manifest", "access denied", "unauthorized", "no basic auth") {
		return fsm.Errorf(fsm.NotFound, "image", ref.String(), "does not exist or requires a login").
			WithHint("check the name and tag, or upload a `docker save` archive as the template's artifact")
	}
	return err
}

// obtainImage returns the image of an instance, once the engine has it.
func (d *Driver) obtainImage(ctx context.Context, s driver.Spec) (img image, err error) {
	ctx, cancel := context.WithTimeout(ctx, imageTimeout)
	defer cancel()
	if s.ArtifactDir != "" {
		img, err = d.load(ctx, s.ArtifactDir, s.Image)
	} else {
		img, err = d.pull(ctx, s.Image)
	}
	if err == nil && img.Architecture != runtime.GOARCH {
		err = fsm.Errorf(fsm.Invalid, "image", s.Image, "is built for %s; rebuild it for %s", img.Architecture, runtime.GOARCH)
	}
	return img, err
}

// pull fetches an image from its registry, unless the engine has it.
func (d *Driver) pull(ctx context.Context, text string) (image, error) {
	ref, err := d.allowedImage(text)
	if err != nil {
		return image{}, err
	}
	if ref.Digest != "" {
		ref.Tag = ""
		// Without the test of the name, an allowed name with the id of any other image would pass.
		if img, err := d.inspectImage(ctx, ref.Digest); err == nil && img.hasName(ref.Name) {
			return img, d.keep(ctx, ref)
		}
	}
	if img, err := d.inspectImage(ctx, ref.String()); !hasStatus(err, http.StatusNotFound) {
		return img, err
	}
	if err := d.engine.await(ctx, "/images/create?fromImage="+url.QueryEscape(ref.String()), nil); err != nil {
		return image{}, registryError(ref, err)
	}
	return d.inspectImage(ctx, ref.String())
}
