package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
)

// Tests replace these to see the order of the calls, and to make them fail.
var (
	fsync = (*os.File).Sync
	link  = os.Link
)

// SyncFile makes the content of a file durable that was written in another way.
func SyncFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(fsync(f), f.Close())
}

// SyncDir makes the creations, renames and removals in a directory durable.
func SyncDir(path string) error { return syncDir(os.Open(path)) }

// SyncRoot is [SyncDir] for a directory that is open.
func SyncRoot(dir *os.Root) error { return syncDir(dir.Open(".")) }

func syncDir(dir *os.File, openErr error) error {
	if openErr != nil {
		return openErr
	}
	if runtime.GOOS == "windows" { // it cannot sync a directory
		return dir.Close()
	}
	return errors.Join(fsync(dir), dir.Close())
}

// syncDirIfPossible is for directories that users choose. Some file systems do not sync directories, and a user
// may be allowed to write a directory but not to open it.
func syncDirIfPossible(path string) error {
	err := SyncDir(path)
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

// Rename moves a file or a directory whose content is synced already, and syncs the directories of both names.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	if err := SyncDir(parent(to)); err != nil {
		return err
	}
	if parent(from) == parent(to) {
		return nil
	}
	return SyncDir(parent(from))
}

// MkdirAll is [os.MkdirAll] that also syncs the name of each directory that it creates.
func MkdirAll(path string, perm fs.FileMode) error {
	var missing []string
	for dir := filepath.Clean(path); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		missing = append(missing, dir)
	}

	if err := os.MkdirAll(path, perm); err != nil {
		return err
	}
	for _, dir := range missing {
		if err := syncDirIfPossible(filepath.Dir(dir)); err != nil {
			return err
		}
	}
	return nil
}

// parent is the directory of a file. Unlike [filepath.Dir], it leaves ".." after a symbolic link to the system.
func parent(path string) string {
	dir, _ := filepath.Split(path)
	return dir + "."
}
