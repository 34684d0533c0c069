// Package filetree removes and dates directories that other programs have filled.
package filetree

import (
	"errors"
	"io/fs"
	"os"
)

// ownerOnly lets a directory's owner list and empty it.
const ownerOnly = 0o700

// Remove is [os.RemoveAll], also for directories that their owner has made read-only. It follows no link.
func Remove(dir string) error {
	failure := os.RemoveAll(dir)
	if !errors.Is(failure, fs.ErrPermission) {
		return failure
	}
	if info, err := os.Lstat(dir); err != nil || !info.IsDir() {
		return failure
	}

	_ = os.Chmod(dir, ownerOnly) // if this fails, so does the next step
	root, err := os.OpenRoot(dir)
	if err != nil {
		return failure
	}
	defer root.Close() //nolint:errcheck // nothing is written to it

	_ = fs.WalkDir(root.FS(), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() {
			_ = root.Chmod(name, ownerOnly) // what stays closed fails the removal
		}
		return nil
	})
	return os.RemoveAll(dir)
}
