package userfile

import (
	"crypto/rand"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/pacelinehq/paceline/internal/sys/durable"
)

// Dir is a new directory that appears at its path when it is committed. It replaces nothing, and only its owner can
// enter it. Its owner defers [Dir.Discard].
type Dir struct {
	temp, path string
}

// CreateDir checks a path and begins a directory for it, under the name PATH.part-RANDOM.
func CreateDir(path string) (*Dir, error) {
	if trimmed := strings.TrimRight(path, string(filepath.Separator)); trimmed != "" {
		path = trimmed
	}
	if err := check(path, New); err != nil {
		return nil, err
	}

	d := &Dir{temp: path + ".part-" + rand.Text()[:10], path: path}
	if err := os.Mkdir(d.temp, 0o700); err != nil {
		return nil, &Error{Text: "cannot write " + path + ": " + reason(err), Err: err, CannotCreate: true}
	}
	return d, nil
}

// Mkdir makes a directory in it, and returns its present path.
func (d *Dir) Mkdir(name string) (string, error) {
	path := d.temp + string(filepath.Separator) + name
	return path, durable.MkdirAll(path, 0o700)
}

// Commit checks the path again, and moves the directory there. Its content must be synced already.
func (d *Dir) Commit() error {
	if err := check(d.path, New); err != nil {
		return err
	}
	return durable.Rename(d.temp, d.path)
}

// Discard removes the directory, unless it was committed.
func (d *Dir) Discard() {
	_ = filepath.WalkDir(d.temp, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() {
			_ = os.Chmod(path, 0o700) // it may be read-only
		}
		return nil
	})
	_ = os.RemoveAll(d.temp) // the caller is reporting a failure already
}
