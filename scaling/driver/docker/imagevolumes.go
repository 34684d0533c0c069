package docker

import (
	"context"
	"encoding/json"
	"maps"
	"os"
	"path"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// The limits of what is reported of an image's VOLUME paths.
const (
	maxImageVolumes    = 32
	maxImageVolumePath = 512
)

// ImageVolumes returns the VOLUME paths of an image that the engine has, or of the one in an unpacked archive. It pulls and loads nothing.
func (d *Driver) ImageVolumes(ctx context.Context, name, artifactDir string) ([]string, error) {
	if artifactDir != "" {
		return archiveVolumes(artifactDir, name)
	}

	ref, err := d.allowedImage(name)
	if err != nil {
		return nil, err
	}

	var img image
	if ref.Digest == "" {
		img, err = d.inspectImage(ctx, ref.byTag())
	} else {
		img, err = d.findPinned(ctx, ref)
	}
	return img.volumes(), err
}

func archiveVolumes(dir, name string) ([]string, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, fsm.Errorf(fsm.Unavailable, "artifact", "", "cannot be read: %v", err)
	}
	defer root.Close() //nolint:errcheck // only read

	a := &archive{root: root}
	if err := a.choose(name); err != nil {
		return nil, badArchive(err)
	}

	var img struct {
		Config struct{ Volumes map[string]struct{} }
	}
	if err := json.Unmarshal(a.config, &img); err != nil {
		return nil, badArchive(err)
	}
	return cleanPaths(img.Config.Volumes), nil
}

func (i image) volumes() []string {
	if i.Config == nil {
		return nil
	}
	return cleanPaths(i.Config.Volumes)
}

// cleanPaths returns paths in the form that those of mounts have, in order.
func cleanPaths(declared map[string]struct{}) (paths []string) {
	for p := range maps.Keys(declared) {
		paths = append(paths, path.Clean("/"+p[:min(len(p), maxImageVolumePath)]))
	}

	slices.Sort(paths)
	paths = slices.Compact(paths)
	return paths[:min(len(paths), maxImageVolumes)]
}

// warnOfAnonymousVolumes logs the VOLUME paths at which the engine makes a volume that is deleted with the container.
func (d *Driver) warnOfAnonymousVolumes(s driver.Spec, img image) {
	paths := slices.DeleteFunc(img.volumes(), func(p string) bool {
		return slices.ContainsFunc(s.Mounts.Volumes, func(v driver.Volume) bool { return v.Path == p })
	})
	if len(paths) > 0 {
		d.cfg.Logger.Warn("an image declares a VOLUME at which no volume is mounted; what is written there is deleted with the container",
			"group", s.Group, "instance", s.ID, "paths", paths)
	}
}
