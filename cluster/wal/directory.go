package wal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/durable"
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
func (d Directory) SetAside() (string, error) {
	info, err := os.Lstat(d.Path())
	if err != nil {
		return "", err
	}
	if !info.IsDir() { // a new directory would be on another disk than the link's target
		return "", fmt.Errorf("%s is a symbolic link", d)
	}

	// os.Rename refuses to replace a directory.
	to := d.Path() + setAsideSuffix + time.Now().UTC().Format("20060102T150405Z")
	if err := os.Rename(d.Path(), to); err != nil {
		return "", err
	}
	return to, durable.SyncDir(filepath.Dir(to))
}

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
