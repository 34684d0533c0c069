// Package devdir keeps the temporary directory of `paceline dev`, and cleans up after a dev that was killed.
//
// A dev locks a marker in its directory for as long as it runs. The kernel releases that lock however the process ends, so
// a marked directory that is not locked is a leftover. ADR 133 lists the conditions under which one is removed.
package devdir

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pacelinehq/paceline/internal/sys/filetree"
)

const (
	prefix = "paceline-dev-"
	// markerFile has the directory's own path and the chosen data directory, with separator between them.
	markerFile = "dev.lock"
	separator  = "\x00"
	// passable lets instances reach their volumes if they have another user, as those of root do.
	passable = 0o711
)

// Stop stops whatever still runs from the nodes in a directory. isDiscarded says that their data is removed next.
type Stop func(nodes string, isDiscarded bool) error

// Dir is the locked temporary directory of one dev.
type Dir struct {
	path string
	// kept is the data directory that the user has chosen; "" if the data is temporary too.
	kept   string
	marker *os.File
}

// Make creates and locks a temporary directory. Unless dataDir is "", it also creates that, for the nodes.
func Make(dataDir string) (_ *Dir, err error) {
	d := &Dir{}
	if dataDir != "" {
		d.kept, err = filepath.Abs(dataDir)
		if err != nil {
			return nil, err
		}
	}

	parent, err := tempDir()
	if err != nil {
		return nil, err
	}
	d.path, err = os.MkdirTemp(parent, prefix)
	if err != nil {
		return nil, err
	}

	if err := cmp.Or(os.Chmod(d.path, passable), d.mark()); err != nil {
		_ = d.marker.Close() // it may not be open
		return nil, errors.Join(err, os.RemoveAll(d.path))
	}

	if d.kept != "" { // the nodes' first file there reports a failure, with a hint
		_ = os.MkdirAll(d.kept, passable)
		_ = os.WriteFile(d.claim(), nil, 0o600) //archtest:ok it matters only while processes run
	}
	return d, nil
}

// tempDir returns the system's temporary directory in the one spelling that markers have.
func tempDir() (string, error) {
	dir, err := filepath.Abs(os.TempDir())
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(dir)
}

// mark locks the marker and then fills it, so that no start finds it filled and free. Without locks it stays empty.
func (d *Dir) mark() (err error) {
	d.marker, err = os.OpenFile(filepath.Join(d.path, markerFile), os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600) //archtest:ok a lock
	if err == nil && lock(d.marker) {
		_, err = d.marker.WriteString(d.path + separator + d.kept)
	}
	return err
}

// claim returns the file that shows that the chosen data directory is still the one that this dev has used.
func (d *Dir) claim() string { return filepath.Join(d.kept, "."+filepath.Base(d.path)) }

// Nodes returns the directory for the nodes' data.
func (d *Dir) Nodes() string { return cmp.Or(d.kept, d.path) }

// Scratch returns a path for the programs' temporary files. It does not exist yet.
func (d *Dir) Scratch() string { return filepath.Join(d.path, "source") }

// Close has the nodes' instances stopped, and removes the temporary directory. If it fails, the next start tries again.
func (d *Dir) Close(stop Stop) error {
	defer d.marker.Close() //nolint:errcheck // it only releases the lock

	if d.kept == "" || isOwn(d.claim(), 0) {
		if err := stop(d.Nodes(), d.kept == ""); err != nil {
			return err
		}
	}

	if d.kept != "" {
		_ = os.Remove(d.claim()) // without its temporary directory, it means nothing
	}
	return d.remove()
}

// Path returns that of the temporary directory.
func (d *Dir) Path() string { return d.path }

// remove deletes the marker last, so that a later start continues an interrupted removal.
func (d *Dir) remove() error {
	entries, err := os.ReadDir(d.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	for _, entry := range entries {
		if entry.Name() != markerFile {
			err = errors.Join(err, filetree.Remove(filepath.Join(d.path, entry.Name())))
		}
	}
	if err != nil {
		return err
	}
	return os.RemoveAll(d.path)
}
