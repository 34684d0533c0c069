package artifact

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path"

	"github.com/pacelinehq/paceline/internal/input/imagelayer"
)

// checkImage refuses an unpacked archive of `docker save` if no node would unpack any of its images. Other files pass, and so does a
// damaged archive: a program's own manifest.json may look like one.
func checkImage(ctx context.Context, dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer closeQuietly(root)

	images := ImageLayers(root)
	if len(images) == 0 {
		return nil
	}

	for _, layers := range images {
		err = imagelayer.Check(ctx, root.FS(), layers)
		if !errors.Is(err, imagelayer.ErrTooLarge) && !errors.Is(err, imagelayer.ErrCompression) {
			return nil
		}
	}
	return invalid("cannot run on a node: %v", err).WithHint(imagelayer.Remedy)
}

// ImageLayers returns the names of each image's layers in an unpacked archive of `docker save`; nil for other files.
func ImageLayers(root *os.Root) (images [][]string) {
	var manifest []struct{ Layers []string }
	if json.Unmarshal(readHead(root, "manifest.json", maxManifest), &manifest) != nil {
		return nil
	}

	for _, image := range manifest {
		for k, name := range image.Layers {
			image.Layers[k] = path.Clean(name)
		}
		images = append(images, image.Layers)
	}
	return images
}
