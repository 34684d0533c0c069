package docker

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"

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

// checkNesting refuses a mount inside a volume that a container can write to, unless the node trusts its deployers.
// While runc prepares such a mount, another container can replace its parent by a link to the host (CVE-2021-30465,
// CVE-2024-45310).
func (d *Driver) checkNesting(s driver.Spec) error {
	if d.cfg.User == "" {
		return nil
	}

	paths := slices.Collect(maps.Values(s.FilePaths))
	for _, b := range s.Binds {
		paths = append(paths, b.Path)
	}
	for _, v := range s.Mounts.Volumes {
		paths = append(paths, v.Path)
	}

	for _, v := range s.Mounts.Volumes {
		k := slices.IndexFunc(paths, func(inner string) bool { return strings.HasPrefix(inner, v.Path+"/") })
		if k >= 0 {
			return fsm.Errorf(fsm.Forbidden, "mount", paths[k], "is inside volume %s, which node %s allows only with --trust-deployers or --docker-allow-root", v.Name, d.cfg.Node)
		}
	}
	return nil
}
