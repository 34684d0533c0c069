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
	img, err := d.peek(ctx, name, artifactDir)
	return img.volumes(), err
}

// ImageHasHealthCheck reports whether such an image has a HEALTHCHECK.
func (d *Driver) ImageHasHealthCheck(ctx context.Context, name, artifactDir string) (bool, error) {
	img, err := d.peek(ctx, name, artifactDir)
	return img.healthCheck() != nil, err
}

// peek returns an image with at least its configuration.
func (d *Driver) peek(ctx context.Context, name, artifactDir string) (image, error) {
	if artifactDir != "" {
		return peekArchive(artifactDir, name)
	}

	ref, err := d.allowedImage(name)
	switch {
	case err != nil:
		return image{}, err
	case ref.Digest == "":
		return d.inspectImage(ctx, ref.byTag())
	}
	return d.findPinned(ctx, ref)
}

func peekArchive(dir, name string) (img image, _ error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return image{}, fsm.Errorf(fsm.Unavailable, "artifact", "", "cannot be read: %v", err)
	}
	defer root.Close() //nolint:errcheck // only read

	a := &archive{root: root}
	if err := a.choose(name); err != nil {
		return image{}, badArchive(err)
	}

	file := struct{ Config any }{&img.Config}
	if err := json.Unmarshal(a.config, &file); err != nil {
		return image{}, badArchive(err)
	}
	return img, nil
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

// anonymousVolumes returns the VOLUME paths at which the engine would make a volume that is deleted with the container,
// except those that are called temporary.
func anonymousVolumes(s driver.Spec, img image) []string {
	covered := slices.Concat(s.MountPaths, settingsOf(s).TemporaryPaths)
	return slices.DeleteFunc(img.volumes(), func(at string) bool { return slices.Contains(covered, at) || fsm.IsReservedMountPath(at) })
}

// checkAnonymousVolumes enforces [fsm.Container.RequireVolumes] and [fsm.Group.KeepsImageVolumes].
// A copy from a backup lacks the volumes of other groups, and is thrown away.
func checkAnonymousVolumes(s driver.Spec, img image) error {
	paths := anonymousVolumes(s, img)
	isRequired := settingsOf(s).RequireVolumes || s.KeepsImageVolumes
	if len(paths) == 0 || !isRequired || s.Isolated {
		return nil
	}
	return fsm.Errorf(fsm.Invalid, "image", "", "declares VOLUME %.100q, whose files would be lost with the container; "+
		"deploy or apply again to add a volume, or call the path temporary: %s", paths[0], settingsOf(s).TemporaryFlags(paths...))
}

func (d *Driver) warnOfAnonymousVolumes(s driver.Spec, img image) {
	if paths := anonymousVolumes(s, img); len(paths) > 0 {
		d.cfg.Logger.Warn("an image declares a VOLUME at which no volume is mounted; what is written there is deleted with the container",
			"group", s.Group, "instance", s.ID, "paths", paths)
	}
}
