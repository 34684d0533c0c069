package docker

import (
	"cmp"
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/moby/moby/api/types/mount"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// fillVolumes gives new volumes their seed, or the image's files at their paths if the template asks for that. It returns the
// volumes as they are afterwards.
func (d *Driver) fillVolumes(ctx context.Context, s driver.Spec, img image, who runAs) ([]driver.Volume, error) {
	volumes := slices.Clone(s.Mounts.Volumes)
	for k, v := range volumes {
		if v.New == nil || (v.SeedDir == "" && !startsAsImage(s, v)) {
			continue
		}

		fill, err := d.fillOf(ctx, v, img, who)
		if err != nil {
			return nil, err
		}
		if err := v.New.Fill(ctx, fill); err != nil {
			return nil, fsm.Errorf(fsm.Unavailable, "volume", v.Name, "cannot be filled: %v", err)
		}
		volumes[k].KnownEmpty = false
	}
	return volumes, nil
}

// startsAsImage reports whether a new volume gets the image's files and mode. One that stands in for the engine's own does.
func startsAsImage(s driver.Spec, v driver.Volume) bool {
	return settingsOf(s).ImageDefaults || fsm.IsImageVolume(v.Name, v.Path)
}

func (d *Driver) fillOf(ctx context.Context, v driver.Volume, img image, who runAs) (driver.Fill, error) {
	if v.SeedDir != "" {
		o, err := d.ownerFor(ctx, img, cmp.Or(who.user, img.user()))
		return driver.Fill{Copy: func(dir string) error { return copySeed(v.SeedDir, dir) }, Owner: &driver.Owner{UID: o.uid, GID: o.gid}}, err
	}

	fill := driver.Fill{Copy: func(dir string) error { return d.copyFromImage(ctx, img, v.Path, dir) }}
	if o, isNumeric := parseOwner(who.user); who.isReplaced && isNumeric { // it could not write the files of the image's user
		fill.Owner = &driver.Owner{UID: o.uid, GID: o.gid}
	}
	return fill, nil
}

// copySeed copies an unpacked artifact into an empty directory, writable for its owner and whatever the umask is.
func copySeed(seed, dir string) error {
	if err := os.CopyFS(dir, os.DirFS(seed)); err != nil {
		return err
	}

	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.Type() == fs.ModeSymlink {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}

		if info.Mode()&0o100 != 0 {
			return os.Chmod(path, 0o755)
		}
		return os.Chmod(path, 0o644)
	})
}

// copyFromImage has the engine copy an image's files at a path into an empty directory, with their owners. It does that
// when it creates a container with a volume of its own kind, which here stands for the directory.
func (d *Driver) copyFromImage(ctx context.Context, img image, path, dir string) error {
	backing := &mount.Driver{Name: "local", Options: map[string]string{"type": "none", "o": "bind", "device": dir}}
	volume := mount.Mount{Type: mount.TypeVolume, Target: path, VolumeOptions: &mount.VolumeOptions{DriverConfig: backing}}
	return d.withScratch(ctx, img, []mount.Mount{volume}, func(*container) error { return nil })
}
