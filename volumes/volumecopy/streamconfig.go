package volumecopy

import (
	"context"
	"time"
)

// Tree is a directory that is saved or extracted.
type Tree struct {
	// Name identifies it in the stream, and is a valid name of a file.
	Name string
	Dir  string
	// InstanceOwner, if set, is the user as which the node runs programs. If both [Save] and [Extract] have one,
	// the files of the first become those of the second.
	InstanceOwner *Owner
}

// SaveConfig is what [Save] needs.
type SaveConfig struct {
	Trees []Tree
	// Pause is called once, and returns when all writers have stopped; nil says that nothing writes.
	// Unless it fails, resume is called once, perhaps from another goroutine. An error of resume says that
	// the pause did not hold.
	Pause func(ctx context.Context) (resume func() error, err error)
	// PauseLimit is how long after the return of Pause resume is called at the latest; 0 for 5 s.
	PauseLimit time.Duration
	// SpoolDir is outside the trees. It gets a file without a name for the changes that are read in the pause.
	SpoolDir string
	// Free returns what is free on the disk of SpoolDir; nil asks the file system.
	Free func() (Space, error)
	// Progress, if set, is called with what was done since its last call, for each file and each piece that
	// is read, but not in the pause. Files and Bytes count the first round.
	Progress func(Progress)
}

// ExtractConfig is what [Extract] needs.
type ExtractConfig struct {
	// Tree returns the existing, empty directory for a tree of the stream. Nothing else may write to it.
	// It is called for all trees before the first is written. A tree without a Dir is checked and skipped.
	Tree func(name string) (Tree, error)
	// AsCurrentUser gives all files to this process's user, and takes the setuid and setgid bits from regular ones.
	AsCurrentUser bool
	// Tolerate, if set, is told of each owner, setuid or setgid bit, time or extended attribute that this process
	// or the file system cannot set, and the file goes without it. Otherwise the extraction fails.
	Tolerate func(problem error)
	// Free returns what is free on the disk of the trees; nil asks their file systems.
	Free func() (Space, error)
	// Progress, if set, is called with what was done since its last call.
	Progress func(Progress)
}

// Contents describes a stream.
type Contents struct {
	// Trees are the names of its trees.
	Trees []string
	// Empty are the trees in which no regular file has any bytes.
	Empty []string
	// Files counts their names of any type, and Bytes is the size of their regular files.
	Files, Bytes int64
	// Disk estimates the most that [Extract] takes.
	Disk Space
}

// Saved is the result of [Save].
type Saved struct {
	Contents
	// Paused is the time from the return of Pause, which may first wait for other work, to that of resume.
	Paused time.Duration
}
