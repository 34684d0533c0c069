package driver

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
)

// Volume is a directory of the node that outlives the instances that use it. No driver creates or deletes one.
type Volume struct {
	Name string
	// ID identifies the directory, also among those of other nodes.
	ID string
	// Dir is the directory's absolute path on the node.
	Dir string
	// Path is where a container mounts it; empty for a process.
	Path string
	// KnownEmpty says that the directory has no files, which the node's own user may be unable to see.
	KnownEmpty bool `json:"-"`
	// New is set if the volume has never had files, and nothing uses it. Both hold for one launch, and are in no record.
	New Filler `json:"-"`
	// ReadOnly keeps a container from writing to it.
	ReadOnly bool
	// Shared says that other groups may use it, and Guest that it is another group's. Only the owner fills a new volume
	// and gives it a user.
	Shared, Guest bool
	// SeedDir has the files that a new volume begins with; empty for none.
	SeedDir string
}

// IsEmpty reports whether the volume is known to have no more than a new file system has.
func (v Volume) IsEmpty() bool {
	if v.KnownEmpty {
		return true
	}

	dir, err := os.Open(v.Dir)
	if err != nil {
		return false
	}
	defer dir.Close() //nolint:errcheck // only read

	names, err := dir.Readdirnames(2)
	return errors.Is(err, io.EOF) || (err == nil && slices.Equal(names, []string{"lost+found"}))
}

// Bind is a file or a directory of the node that a container can read.
type Bind struct {
	// Source is its absolute path on the node, and Path that in the container.
	Source, Path string
}

// Mounts are the volumes of one instance.
type Mounts struct {
	Volumes []Volume
	// Dir has a link to each volume, under its name. It is $PACELINE_VOLUMES of a process, and empty for a container.
	Dir string
}

// VolumeDriver is a [Driver] that gives instances their [Spec.Mounts]. No other driver is asked to start an instance with volumes.
type VolumeDriver interface {
	// VolumeUsers returns all that may write to any of some volumes of a group, now or without a further Start: instances
	// of any group by their ID, and anything else by a description. It fails if it cannot be sure.
	VolumeUsers(ctx context.Context, group string, volumes []Volume) ([]string, error)

	// VolumeOwner returns the user and group of instances with volumes. ok is false if they differ between templates.
	VolumeOwner() (uid, gid int, ok bool)
}

// Prefetcher is a [Driver] that can prepare a launch, so that the instance it replaces can run until the last moment.
type Prefetcher interface {
	// Prefetch fetches the program of a Spec, and fails if it is plain that Start would. The Spec has no ID, secrets or mounts.
	Prefetch(ctx context.Context, s Spec) error
}
