package docker

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// artifactImages is the name of all images that come from artifacts.
	artifactImages = "paceline-artifact"
	maxManifest    = 4 << 20
	maxLayers      = 127
	// maxExpansion is how many times its size a compressed layer may unpack to, beyond a MiB.
	maxExpansion = 100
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
	for k := range a.layers {
		if ctx.Err() != nil {
			return image{}, unavailable("timed out loading the image")
		}
		if err := a.verify(k); err != nil {
			return image{}, badArchive(err)
		}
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
	if len(a.layers) != len(a.digests) || len(a.layers) > maxLayers {
		return fmt.Errorf("it contains %d layers, and its image lists %d; at most %d are allowed", len(a.layers), len(a.digests), maxLayers)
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

// otherCompressions begin the streams that the engine would unpack without a limit: bzip2, xz and zstd.
var otherCompressions = []string{"BZh", "\xfd7zX", "\x28\xb5\x2f\xfd"}

// verify compares a layer with its digest. The engine does not if it has that layer already, which
// would give an archive the files of other images.
func (a *archive) verify(k int) error {
	return a.read(a.layers[k], func(r io.Reader, size int64) (err error) {
		buffered := bufio.NewReader(r)
		magic, _ := buffered.Peek(4) // a shorter file is not compressed
		begins := func(prefix string) bool { return strings.HasPrefix(string(magic), prefix) }
		if slices.ContainsFunc(otherCompressions, begins) || bytes.HasSuffix(magic, []byte("\x2a\x4d\x18")) { // a frame that zstd skips
			return errors.New("uses a compression other than gzip")
		}
		if r = buffered; begins("\x1f\x8b") {
			if r, err = gzip.NewReader(r); err != nil {
				return err
			}
		}
		sum := sha256.New()
		switch _, err := io.CopyN(sum, r, size*maxExpansion+1<<20); {
		case err == nil:
			return fmt.Errorf("unpacks to more than %d times its size", maxExpansion)
		case !errors.Is(err, io.EOF):
			return err
		case fmt.Sprintf("sha256:%x", sum.Sum(nil)) != a.digests[k]:
			return errors.New("does not match its digest")
		}
		return nil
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
	for k, layer := range a.layers {
		m.Layers = append(m.Layers, fmt.Sprintf("%d.tar", k))
		if err := a.read(layer, func(r io.Reader, size int64) error { return add(m.Layers[k], r, size) }); err != nil {
			return err
		}
	}
	raw, err := json.Marshal([]manifest{m})
	return errors.Join(err, add(m.Config, bytes.NewReader(a.config), int64(len(a.config))),
		add("manifest.json", bytes.NewReader(raw), int64(len(raw))), out.Close())
}
