package wal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// setAsideSuffix follows the name of a directory that was set aside.
const setAsideSuffix = ".damaged-"

// Directory is the path of a directory that holds a log.
type Directory string

// Path returns the path.
func (d Directory) Path() string { return string(d) }

// IsDamage reports whether an error is a [*DamagedError].
func (Directory) IsDamage(err error) bool {
	_, is := errors.AsType[*DamagedError](err)
	return is
}

// SetAside renames the directory, whose log must be closed, and returns its new path. All files go in one step:
// what is left of a log without some of them might open.
// It discards a staged log first, which [Directory.Resume] would otherwise take for the successor.
func (d Directory) SetAside() (string, error) {
	if err := d.DiscardStaged(); err != nil {
		return "", err
	}
	return d.moveAside()
}

func (d Directory) moveAside() (string, error) {
	info, err := os.Lstat(d.Path())
	if err != nil {
		return "", err
	}
	if !info.IsDir() { // a new directory would be on another disk than the link's target
		return "", immovableError{fmt.Errorf("%s is a symbolic link", d)}
	}

	// A rename refuses to replace a directory.
	to := d.Path() + setAsideSuffix + time.Now().UTC().Format("20060102T150405Z")
	err = rename(d.Path(), to)
	if errors.Is(err, syscall.EBUSY) || errors.Is(err, syscall.EXDEV) { // a mount point, or a lower layer of an overlay
		err = immovableError{err}
	}
	if err != nil {
		return "", err
	}
	return to, nil
}

// immovableError says why a directory can never be renamed. It matches [errors.ErrUnsupported].
type immovableError struct{ error }

func (e immovableError) Unwrap() []error { return []error{e.error, errors.ErrUnsupported} }

// SetAsideCopies returns the paths to which the directory was set aside, as far as they still exist.
func (d Directory) SetAsideCopies() (paths []string) {
	parent, name := filepath.Split(d.Path())
	entries, _ := os.ReadDir(filepath.Clean(parent)) // a disk that cannot be read is reported elsewhere
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), name+setAsideSuffix) {
			paths = append(paths, parent+e.Name())
		}
	}
	return paths
}
