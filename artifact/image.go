package artifact

import (
	"context"
	"encoding/json"
	"errors"
	"os"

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

	var images []struct{ Layers []string }
	if json.Unmarshal(readHead(root, "manifest.json", maxManifest), &images) != nil || len(images) == 0 {
		return nil
	}

	for _, image := range images {
		err = imagelayer.Check(ctx, root.FS(), image.Layers)
		if !errors.Is(err, imagelayer.ErrTooLarge) && !errors.Is(err, imagelayer.ErrCompression) {
			return nil
		}
	}
	return invalid("cannot run on a node: %v", err).WithHint(imagelayer.Remedy)
}
