package driver

import "context"

// HelperDriver is a [VolumeDriver] whose instances may write files that the node's own user cannot read.
type HelperDriver interface {
	// StartHelper runs the node's binary with some arguments. It sees only dirs, has no network, and may read, write and
	// own all files in them. stop kills it. The error is [errors.ErrUnsupported] if this binary cannot be a helper.
	StartHelper(ctx context.Context, args []string, dirs []HelperDir) (stop func(), err error)
}

// HelperDir is a directory of the node that a helper sees.
type HelperDir struct {
	// Source is its path on the node, and Path that in the helper.
	Source, Path string
	ReadOnly     bool
}

// Filler gives a new volume its first files.
type Filler interface {
	// Fill puts all files into the volume, or none. It is done once for a volume.
	Fill(ctx context.Context, f Fill) error
}

// Fill is what a new volume is filled with.
type Fill struct {
	// Copy writes the files into an empty directory, which is not the volume yet.
	Copy func(dir string) error
	// Owner, if set, gets all of them.
	Owner *Owner
}

// Owner is a user and a group, by number.
type Owner struct{ UID, GID int }
