package docker

import (
	"archive/tar"
	"context"
	"crypto/sha256"
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/client"
)

const (
	// ownImages is the name of the images that have nothing but the node's binary. No template can use it.
	ownImages = "paceline-node"
	// ownProgram is where they have it.
	ownProgram = "/paceline"
)

// errNotStatic is the error of a binary that needs the machine's libraries.
var errNotStatic = fmt.Errorf("the node's binary cannot run in a container; build it with CGO_ENABLED=0: %w", errors.ErrUnsupported)

// ownName is the reference of the image of this process's binary, once it is known.
var ownName struct {
	sync.Mutex
	text string
}

func ownImageName() (name string, err error) {
	ownName.Lock()
	defer ownName.Unlock()

	if ownName.text == "" { // a failure may pass
		ownName.text, err = nameOwnImage()
	}
	return ownName.text, err
}

func nameOwnImage() (string, error) {
	binary, err := os.Open(ownBinary)
	if err != nil {
		return "", unavailable("cannot get the node's binary: %v", err)
	}
	defer binary.Close() //nolint:errcheck // only read

	if !isStatic(binary) {
		return "", errNotStatic
	}

	sum := sha256.New()
	if _, err := io.Copy(sum, binary); err != nil {
		return "", unavailable("cannot get the node's binary: %v", err)
	}
	return fmt.Sprintf("%s:%x", ownImages, sum.Sum(nil)), nil
}

func isStatic(binary io.ReaderAt) bool {
	program, err := elf.NewFile(binary)
	return err == nil && !slices.ContainsFunc(program.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP })
}

// CanRunHelpers reports whether this process's binary runs in a container that has nothing else.
func CanRunHelpers() bool {
	binary, err := os.Open(ownBinary)
	if err != nil {
		return false
	}
	defer binary.Close() //nolint:errcheck // only read

	return isStatic(binary)
}

// ownImage returns a local image with the node's binary at [ownProgram], and makes it if the engine lacks it. It has no
// entry point and no user. For a binary that is not static, the error is [errors.ErrUnsupported].
func (d *Driver) ownImage(ctx context.Context) (string, error) {
	name, err := ownImageName()
	if err != nil {
		return "", err
	}

	ctx, cancel := context.WithTimeout(ctx, imageTimeout)
	defer cancel()
	if err := d.lock(ctx, name); err != nil {
		return "", err
	}
	defer d.unlock(name)

	if _, err := d.inspectImage(ctx, name); !isNotFound(err) {
		return name, err
	}
	if err := d.importOwnImage(ctx, name); err != nil {
		return "", err
	}
	d.removeOwnImagesExcept(ctx, name)
	return name, nil
}

func (d *Driver) importOwnImage(ctx context.Context, name string) error {
	return withOwnBinary(ownProgram, func(archive io.Reader) error {
		return d.engine.stream(ctx, func(ctx context.Context, api *client.Client) error {
			progress, err := api.ImageImport(ctx, client.ImageImportSource{Source: archive, SourceName: "-"}, name, client.ImageImportOptions{})
			if err != nil {
				return err
			}
			return awaitProgress(progress)
		})
	})
}

// removeOwnImagesExcept removes the images of other versions. The engine keeps those that a container has.
func (d *Driver) removeOwnImagesExcept(ctx context.Context, keep string) {
	_ = d.engine.call(ctx, func(ctx context.Context, api *client.Client) error { // the next version tries again
		list, err := api.ImageList(ctx, client.ImageListOptions{Filters: client.Filters{}.Add("reference", ownImages)})
		for _, img := range list.Items {
			if len(img.RepoTags) == 1 && img.RepoTags[0] != keep && isOld(img.Created) {
				_, _ = api.ImageRemove(ctx, img.RepoTags[0], client.ImageRemoveOptions{PruneChildren: true})
			}
		}
		return err
	})
}

// isOld spares an image that another node on the same engine has just made, and is about to run.
func isOld(created int64) bool { return time.Since(time.Unix(created, 0)) > imageTimeout }

// withOwnBinary calls use with a tar archive that has the node's binary under the last element of a path.
func withOwnBinary(file string, use func(archive io.Reader) error) error {
	binary, err := os.Open(ownBinary)
	if err != nil {
		return unavailable("cannot get the node's binary: %v", err)
	}
	defer binary.Close() //nolint:errcheck // only read

	archive, w := io.Pipe()
	defer archive.Close() //nolint:errcheck // it ends the writer
	go func() { w.CloseWithError(writeProgram(w, path.Base(file), binary)) }()
	return use(archive)
}

func writeProgram(w io.Writer, name string, binary *os.File) error {
	info, err := binary.Stat()
	if err != nil {
		return err
	}

	archive := tar.NewWriter(w)
	if err := archive.WriteHeader(&tar.Header{Name: name, Mode: 0o555, Size: info.Size()}); err != nil {
		return err
	}
	if _, err := io.Copy(archive, binary); err != nil {
		return err
	}
	return archive.Close()
}
