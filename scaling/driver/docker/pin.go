package docker

import (
	"context"

	"github.com/pacelinehq/paceline/fsm"
)

// Stored is what a tag stands for in one engine. The zero value says that the engine lacks the tag.
type Stored struct {
	// Content is equal for copies of one image, also in different image stores.
	Content string `json:"content,omitempty"`
	// Pin is the reference with the image's ID. It is set only for a local image: one that is not
	// known to come from the tag's registry.
	Pin string `json:"pin,omitempty"`
}

// Lookup returns what an image's tag stands for in the engine. It asks no registry and changes nothing.
func (d *Driver) Lookup(ctx context.Context, text string) (Stored, error) {
	ref, err := d.allowedImage(text)
	if err != nil {
		return Stored{}, err
	}

	img, err := d.inspectImage(ctx, ref.byTag())
	if isNotFound(err) {
		return Stored{}, nil
	}
	if err != nil {
		return Stored{}, err
	}

	stored := Stored{Content: img.content()}
	if _, proven := img.registryDigest(ref); !proven {
		stored.Pin = ref.pinnedTo(img.ID).String()
	}
	return stored, nil
}

// Keep makes the pin of a local image stand for this engine's copy, which has another ID if the pin
// comes from the other image store. The pin's tag must still have the content that [Driver.Lookup] returned.
func (d *Driver) Keep(ctx context.Context, local Stored) error {
	ref, err := d.allowedImage(local.Pin)
	if err != nil {
		return err
	}

	img, err := d.inspectImage(ctx, ref.byTag())
	if err != nil {
		return err
	}
	if img.content() != local.Content {
		return fsm.Errorf(fsm.Unavailable, "image", ref.byTag(), "has just changed on node %s", d.cfg.Node)
	}
	return d.keep(ctx, img, ref)
}

// ResolveWithLogin returns an image's reference with the digest that its tag stands for now. It pulls nothing.
// login is USER:PASSWORD for the image's registry, or "".
func (d *Driver) ResolveWithLogin(ctx context.Context, text, login string) (string, error) {
	ref, err := d.allowedImage(text)
	if err != nil || ref.Digest != "" {
		return text, err
	}

	img, err := d.inspectImage(ctx, ref.byTag())
	if err != nil && !isNotFound(err) {
		return "", err // the engine may have a local image
	}

	pulled, proven := img.registryDigest(ref)
	if err == nil && !proven {
		pin := ref.pinnedTo(img.ID)
		return pin.String(), d.keep(ctx, img, pin)
	}

	digest, err := d.askRegistry(ctx, ref, login)
	if err == nil {
		return ref.pinnedTo(digest).String(), nil
	}

	// A private image was pulled by hand. Its digest in the registry is the same in both stores. An
	// unreachable registry does not count: the engine's copy may be older than what runs.
	if proven && login == "" && fsm.KindOf(err) == fsm.NotFound {
		pin := ref.pinnedTo(pulled)
		return pin.String(), d.keep(ctx, img, pin)
	}
	return "", err
}
