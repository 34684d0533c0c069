package docker

import (
	"context"
	"slices"

	"github.com/moby/moby/api/types/mount"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// fillVolumes gives new volumes the image's files at their paths, if the template asks for that. It returns the
// volumes as they are afterwards.
func (d *Driver) fillVolumes(ctx context.Context, s driver.Spec, img image, who runAs) ([]driver.Volume, error) {
	volumes := slices.Clone(s.Mounts.Volumes)
	for k, v := range volumes {
		if v.New == nil || !settingsOf(s).ImageDefaults {
			continue
		}

		fill := driver.Fill{Copy: func(dir string) error { return d.copyFromImage(ctx, img, v.Path, dir) }}
		if o, isNumeric := parseOwner(who.user); who.isReplaced && isNumeric { // it could not write the files of the image's user
			fill.Owner = &driver.Owner{UID: o.uid, GID: o.gid}
		}
		if err := v.New.Fill(ctx, fill); err != nil {
			return nil, fsm.Errorf(fsm.Unavailable, "volume", v.Name, "cannot be filled: %v", err)
		}
		volumes[k].KnownEmpty = false
	}
	return volumes, nil
}

// copyFromImage has the engine copy an image's files at a path into an empty directory, with their owners. It does that
// when it creates a container with a volume of its own kind, which here stands for the directory.
func (d *Driver) copyFromImage(ctx context.Context, img image, path, dir string) error {
	backing := &mount.Driver{Name: "local", Options: map[string]string{"type": "none", "o": "bind", "device": dir}}
	volume := mount.Mount{Type: mount.TypeVolume, Target: path, VolumeOptions: &mount.VolumeOptions{DriverConfig: backing}}
	return d.withScratch(ctx, img, []mount.Mount{volume}, func(*container) error { return nil })
}
