package agent

import (
	"context"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// fetchFiles brings the files that a template mounts to this node.
func (a *Agent) fetchFiles(ctx context.Context, t *fsm.Template) (binds []driver.Bind, _ error) {
	for _, m := range t.Files {
		dir, err := a.artifactDir(ctx, m.Artifact)
		if err != nil {
			return nil, err
		}
		if err := checkFileMount(t, m, dir); err != nil {
			return nil, err
		}
		binds = append(binds, driver.Bind{Source: filepath.Join(dir, m.File), Path: m.Path})
	}
	return binds, nil
}

// checkFileMount compares a mount with its unpacked artifact. The engine would follow a link, perhaps to a file of the host.
func checkFileMount(t *fsm.Template, m fsm.FileMount, dir string) error {
	if m.File != "" {
		info, err := os.Lstat(filepath.Join(dir, m.File))
		if err != nil || !info.Mode().IsRegular() {
			return fsm.Errorf(fsm.Invalid, "artifact", fsm.ShortDigest(m.Artifact), "has no regular file %q to mount at %s", m.File, m.Path)
		}
		return nil
	}

	points := t.MountPaths()
	for _, point := range points {
		if enclosingMount(points, point) != m.Path {
			continue
		}

		inner := strings.TrimPrefix(point, m.Path+"/")
		if _, err := os.Lstat(filepath.Join(dir, filepath.FromSlash(inner))); err != nil {
			return fsm.Errorf(fsm.Invalid, "mount", point, "is inside the read-only directory %s, which lacks %q; create it there, empty, and deploy again", m.Path, inner)
		}
	}
	return nil
}

// enclosingMount returns the nearest of some mount points above an absolute path, or "/".
func enclosingMount(points []string, inner string) string {
	dir := path.Dir(inner)
	for dir != "/" && !slices.Contains(points, dir) {
		dir = path.Dir(dir)
	}
	return dir
}

// fetchSeeds gives the volumes that are still to be seeded their files. Later launches do not depend on the artifact.
func (w *worker) fetchSeeds(ctx context.Context, t *fsm.Template) (err error) {
	vs := w.agent.cfg.Cluster.State().AttachedVolumes(w.rowOrEmpty().Group)
	for k, m := range t.Volumes {
		if !vs.AwaitsSeed(m) {
			continue
		}
		if w.mounts.Volumes[k].SeedDir, err = w.fetch(ctx, m.Seed); err != nil {
			return err
		}
	}
	return nil
}
