//go:build linux

package process

import (
	"context"
	"crypto/rand"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/filetree"
	"github.com/pacelinehq/paceline/scaling/driver"
)

var _ driver.FileDater = (*Driver)(nil)

// copyPrefix begins the name of an instance's own copy of its artifact.
const copyPrefix = "artifact-"

// resolve returns the file to execute for a command, if the sandbox permits it.
func (d *Driver) resolve(artifact, command string) (string, error) {
	return resolveCommand(artifact, command, d.resolveAllowed)
}

// reachable returns a directory with the files of an artifact that the instance's user can reach. Where
// the data directory is closed to that user, it is a copy beside the home, which ends with the instance.
// Landlock does not cover that place, so the copy has a secret name in a directory that only the node can list.
func (d *Driver) reachable(artifact, home string) (string, error) {
	if artifact == "" || d.homes == d.cfg.Dir {
		return artifact, nil
	}
	dir := filepath.Join(filepath.Dir(home), copyPrefix+rand.Text())
	if err := os.CopyFS(dir, os.DirFS(artifact)); err != nil {
		return "", err
	}
	if err := copyModes(artifact, dir); err != nil {
		return "", err
	}
	return dir, filetree.SetModTime(context.Background(), dir, filetree.ModTime(artifact))
}

// DateFiles implements [driver.FileDater]. The shared tree of an artifact is its store's to date.
func (d *Driver) DateFiles(ctx context.Context, id string, modified time.Time) error {
	i, err := d.get(id)
	if err != nil {
		return err
	}

	dir := i.record().Artifact
	isCopy := strings.HasPrefix(filepath.Base(dir), copyPrefix)
	if !isCopy || !filetree.ModTime(dir).Before(modified) {
		return nil
	}
	return filetree.SetModTime(ctx, dir, modified)
}

// copyModes gives the files of a copy the permissions of their originals.
func copyModes(artifact, dir string) error {
	return fs.WalkDir(os.DirFS(artifact), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.Type() == fs.ModeSymlink {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		return os.Chmod(filepath.Join(dir, name), info.Mode().Perm())
	})
}

// execPath returns the path by which a file is executed from the artifact's directory. It hides the name
// of a copy: the path of a script gets into a command line, which everybody can read.
func (d *Driver) execPath(artifact, file string) string {
	if rest, inside := strings.CutPrefix(file, artifact+"/"); inside && artifact != "" && d.homes != d.cfg.Dir {
		return "./" + rest
	}
	return file
}
