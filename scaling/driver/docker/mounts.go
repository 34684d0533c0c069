package docker

import (
	"maps"
	"path/filepath"
	"slices"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// addFiles gives a container its secrets and its uploaded files, all read-only.
func (c *container) addFiles(req client.ContainerCreateOptions, s driver.Spec) error {
	binds := slices.Clone(s.Binds)
	if len(s.Files) > 0 {
		dir, err := c.writeSecrets(s.Files)
		if err != nil {
			return fsm.Errorf(fsm.Unavailable, "instance", s.ID, "cannot get its secrets: %v", err)
		}

		binds = append(binds, driver.Bind{Source: dir, Path: secretsMount})
		for _, name := range slices.Sorted(maps.Keys(s.FilePaths)) {
			binds = append(binds, driver.Bind{Source: filepath.Join(dir, name), Path: s.FilePaths[name]})
		}
	}

	for _, b := range binds {
		req.HostConfig.Mounts = append(req.HostConfig.Mounts, mount.Mount{Type: mount.TypeBind, Source: b.Source, Target: b.Path, ReadOnly: true})
	}
	return nil
}

// checkNesting refuses a mount inside a volume, unless the node trusts its deployers (CVE-2021-30465, CVE-2024-45310).
func (d *Driver) checkNesting(s driver.Spec) error {
	if s.MountInVolume == "" || d.allowsRoot() {
		return nil
	}
	return fsm.Errorf(fsm.Forbidden, "mount", s.MountInVolume, "is inside a volume, which node %s allows only with --trust-deployers or --docker-allow-root", d.cfg.Node)
}
