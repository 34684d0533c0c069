package docker

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/imagelayer"
)

const (
	// artifactImages is the name of all images that come from artifacts.
	artifactImages = "paceline-artifact"
	maxManifest    = 4 << 20
)

// load brings the image of an unpacked `docker save` archive into the engine, unless the engine has it.
func (d *Driver) load(ctx context.Context, dir, name string) (image, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return image{}, fsm.Errorf(fsm.Unavailable, "artifact", "", "cannot be read: %v", err)
	}
	defer root.Close() //nolint:errcheck // only read
	a := &archive{root: root}
	if err := a.choose(name); err != nil {
		return image{}, badArchive(err)
	}
	if err := d.lock(ctx, a.tag); err != nil {
		return image{}, err
	}
	defer d.unlock(a.tag)
	if img, err := d.inspectImage(ctx, a.tag); !isNotFound(err) {
		return img, err
	}
	switch err := a.verify(ctx); {
	case ctx.Err() != nil:
		return image{}, unavailable("timed out loading the image")
	case errors.Is(err, imagelayer.ErrTooLarge):
		return image{}, fsm.Errorf(fsm.Invalid, "artifact", "", "cannot be loaded: %v; %s", err, imagelayer.Remedy)
	case err != nil:
		return image{}, badArchive(err)
	}
	r, w := io.Pipe()
	var writer sync.WaitGroup
	writer.Go(func() { w.CloseWithError(a.write(w)) })
	err = d.engine.stream(ctx, func(ctx context.Context, api *client.Client) error {
		progress, err := api.ImageLoad(ctx, r, client.ImageLoadWithQuiet(true))
		if err != nil {
			return err
		}
		return awaitProgress(progress)
	})
	_ = r.Close()
	writer.Wait()
	if mentions(err, "invalid", "unexpected eof", "cannot load", "cannot unmarshal") {
		err = badArchive(err)
	}
	if err != nil {
		return image{}, err
	}

	img, err := d.inspectImage(ctx, a.tag)
	if err == nil {
		d.noteAdded(a.tag, img.ID, fsm.DigestPrefix+filepath.Base(dir))
	}
	return img, err
}

func badArchive(err error) error {
	return fsm.Errorf(fsm.Invalid, "artifact", "", "is not a valid `docker save` archive: %v", err)
}

// manifest is one image in an archive's manifest.json.
type manifest struct {
	Config           string
	RepoTags, Layers []string
}

// archive is one image of an artifact. The engine never sees the archive's own manifests: their
// tags could replace an image that the operator runs with privileges.
type archive struct {
	root            *os.Root
	config          []byte
	tag             string
	layers, digests []string
	// unpacked describes the layers, once they are verified.
	unpacked []imagelayer.Layer
}

// choose reads the archive's only image, or the one with a name.
func (a *archive) choose(name string) (err error) {
	var list []manifest
	if _, err := a.readJSON("manifest.json", &list); err != nil {
		return err
	}
	count := len(list)
	if name != "" {
		ref, err := parseRef(name)
		if err != nil {
			return err
		}
		list = slices.DeleteFunc(list, func(m manifest) bool { return ref.Digest != "" || !slices.ContainsFunc(m.RepoTags, ref.sameTag) })
		if len(list) == 0 {
			return fmt.Errorf("it contains no image %s; use one of its tags, or omit the template's image or artifact", name)
		}
	}
	if len(list) != 1 {
		return fmt.Errorf("it contains %d images; save only one, or choose one with the template's image", count)
	}
	var config struct {
		RootFS struct {
			Digests []string `json:"diff_ids"`
		}
	}
	if a.config, err = a.readJSON(list[0].Config, &config); err != nil {
		return err
	}
	// The directory is named by the artifact's digest. An archive with another's configuration must not find that one's image loaded.
	sum := sha256.Sum256(slices.Concat([]byte(filepath.Base(a.root.Name())), a.config))
	a.tag, a.layers, a.digests = fmt.Sprintf("%s:%x", artifactImages, sum), list[0].Layers, config.RootFS.Digests
	if len(a.layers) != len(a.digests) || len(a.layers) > imagelayer.MaxLayers {
		return fmt.Errorf("it contains %d layers, and its image lists %d; at most %d are allowed", len(a.layers), len(a.digests), imagelayer.MaxLayers)
	}
	return nil
}

// read calls use with the content and the size of a file. No path or link leads out of the archive.
func (a *archive) read(name string, use func(io.Reader, int64) error) error {
	f, err := a.root.Open(name)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // only read
	info, err := f.Stat()
	if err == nil {
		err = use(f, info.Size())
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

func (a *archive) readJSON(name string, v any) (raw []byte, err error) {
	err = a.read(name, func(r io.Reader, _ int64) (err error) {
		if raw, err = io.ReadAll(io.LimitReader(r, maxManifest)); err != nil {
			return err
		}
		return json.Unmarshal(raw, v)
	})
	return raw, err
}

// verify bounds the layers, and compares each with its digest. The engine does not if it has that layer already, which would give
// an archive the files of other images.
func (a *archive) verify(ctx context.Context) (err error) {
	a.unpacked, err = imagelayer.Describe(ctx, anyPath{a.root}, a.layers)
	if err != nil {
		return err
	}

	for k, layer := range a.unpacked {
		if layer.Digest != a.digests[k] {
			return fmt.Errorf("%s: does not match its digest", a.layers[k])
		}
	}
	return nil
}

// anyPath opens the files of an archive also by paths such as ./layer.tar, which [os.Root.FS] refuses.
type anyPath struct{ root *os.Root }

// Open implements [fs.FS].
func (p anyPath) Open(name string) (fs.File, error) { return p.root.Open(name) }

// readLayer is read for a verified layer. It unpacks zstd, which engines before version 23 cannot.
func (a *archive) readLayer(k int, use func(io.Reader, int64) error) error {
	return a.read(a.layers[k], func(r io.Reader, size int64) error {
		if !a.unpacked[k].IsZstd {
			return use(r, size)
		}

		content, _, err := imagelayer.Unpack(r)
		if err != nil {
			return err
		}
		return errors.Join(use(content, a.unpacked[k].Size), content.Close())
	})
}

// write makes a new archive of the image, in which every name is the driver's own.
func (a *archive) write(w io.Writer) error {
	out := tar.NewWriter(w)
	add := func(name string, r io.Reader, size int64) error {
		err := out.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: size})
		if err == nil {
			_, err = io.Copy(out, r)
		}
		return err
	}
	m := manifest{Config: "config.json", RepoTags: []string{a.tag}}
	for k := range a.layers {
		m.Layers = append(m.Layers, fmt.Sprintf("%d.tar", k))
		if err := a.readLayer(k, func(r io.Reader, size int64) error { return add(m.Layers[k], r, size) }); err != nil {
			return err
		}
	}
	raw, err := json.Marshal([]manifest{m})
	return errors.Join(err, add(m.Config, bytes.NewReader(a.config), int64(len(a.config))),
		add("manifest.json", bytes.NewReader(raw), int64(len(raw))), out.Close())
}
