package docker

import (
	"context"
	"encoding/base64"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/moby/moby/api/pkg/authconfig"
	"github.com/moby/moby/api/types/registry"
	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/scaling/instance/redact"
)

// credentials are a login for the registry of one image. The zero value is anonymous.
type credentials struct {
	// header is the value of X-Registry-Auth.
	header string
	// forms are the ways in which an error might quote the login.
	forms [][]byte
}

// credentialsFor reads USER:PASSWORD, which may end in a line break.
func credentialsFor(ref imageRef, login string) (credentials, error) {
	if login == "" {
		return credentials{}, nil
	}

	text, err := textfile.KeyText([]byte(login), "")
	if err != nil {
		return credentials{}, fsm.Errorf(fsm.Invalid, "image", ref.Name, "has a registry secret that cannot be read: %v, and store it with `paceline secret set`", err)
	}

	login = strings.TrimRight(string(text), "\r\n")
	user, password, _ := strings.Cut(login, ":")
	if user == "" || password == "" || strings.ContainsAny(user, "\r\n\"{") {
		return credentials{}, fsm.Errorf(fsm.Invalid, "image", ref.Name, "has a registry secret that is not USER:PASSWORD; store it in that form with `paceline secret set`")
	}

	server := reference.Domain(ref.repository)
	if server == "docker.io" {
		server = "index.docker.io" // the only spelling that all engines match with the default registry
	}
	header, err := authconfig.Encode(registry.AuthConfig{Username: user, Password: password, ServerAddress: server})
	basic := base64.StdEncoding.EncodeToString([]byte(login))
	return credentials{header: header, forms: [][]byte{[]byte(password), []byte(basic), []byte(header)}}, err
}

// explain blames the template if the registry has no such image for this login. Other errors are
// masked, because the engine quotes the registry, which may quote the request.
func (c credentials) explain(ref imageRef, err error) error {
	missing := refusedAs(err, errdefs.ErrUnauthenticated, errdefs.ErrPermissionDenied, errdefs.ErrNotFound) ||
		mentions(err, "manifest unknown", "name unknown", "no matching manifest", "access denied", "unauthorized", "no basic auth")

	switch {
	case missing && c.header == "":
		return fsm.Errorf(fsm.NotFound, "image", ref.String(), "does not exist or requires a login").
			WithHint("check the name and tag, name a login with --registry-secret, or upload a `docker save` archive as the template's artifact")
	case missing:
		return fsm.Errorf(fsm.NotFound, "image", ref.String(), "does not exist, or the registry has refused the login in the registry secret").
			WithHint("check the name and tag, and that the secret holds a valid USER:PASSWORD")
	case c.header == "":
		return err
	}
	return fsm.Errorf(fsm.KindOf(err), "", "", "%s", redact.New(c.forms...).Text(err.Error()))
}

// askRegistry returns the digest that a tag has in its registry.
func (d *Driver) askRegistry(ctx context.Context, ref imageRef, login string) (digest string, err error) {
	creds, err := credentialsFor(ref, login)
	if err != nil {
		return "", err
	}

	err = d.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
		found, err := api.DistributionInspect(ctx, ref.byTag(), client.DistributionInspectOptions{EncodedRegistryAuth: creds.header})
		if err != nil {
			return err
		}
		digest = found.Descriptor.Digest.String()
		return found.Descriptor.Digest.Validate()
	})
	if err != nil {
		return "", creds.explain(ref, err)
	}
	return digest, nil
}

// pull fetches an image by name, which is ref's tag or its digest.
func (d *Driver) pull(ctx context.Context, ref imageRef, name, login string) (image, error) {
	creds, err := credentialsFor(ref, login)
	if err != nil {
		return image{}, err
	}

	err = d.engine.stream(ctx, func(ctx context.Context, api *client.Client) error {
		progress, err := api.ImagePull(ctx, name, client.ImagePullOptions{RegistryAuth: creds.header})
		if err != nil {
			return err
		}
		return awaitProgress(progress)
	})
	if err != nil {
		return image{}, creds.explain(ref, err)
	}

	img, err := d.inspectImage(ctx, name)
	if err == nil {
		d.noteAdded(name, img.ID, ref.need())
	}
	return img, err
}
