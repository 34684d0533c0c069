package volumecopy

import "context"

// The space that a copy leaves free, so that the node can still write its log.
const (
	reserveBytes  = 256 << 20
	reserveInodes = 1024
)

// Config is what a [Receiver] needs.
type Config struct {
	// Dir is the existing directory that becomes the copy. Nothing else may write to it.
	Dir string
	// Call delivers a request to [Sender.Serve] and returns its response. It is called concurrently.
	Call func(ctx context.Context, request []byte) ([]byte, error)
	// Free returns what is free on the disk of Dir; nil asks the file system.
	Free func() (Space, error)
	// Progress, if set, is called concurrently with what was done since its last call.
	Progress func(Progress)
}

// Space is an amount of disk space.
type Space struct {
	Bytes, Inodes int64
}

// Progress is an amount of work.
type Progress struct {
	// Files and Bytes are finished, whether they were copied or found unchanged.
	Files, Bytes int64
	// CopiedBytes were transferred.
	CopiedBytes int64
}

// Survey is the size of a tree.
type Survey struct {
	// Bytes is the sum of the sizes of its files.
	Bytes int64
	// Missing is the space that the copy needs beyond what it has.
	Missing Space
}

// Owner is a user and a group.
type Owner struct {
	UID uint32 `json:"uid"`
	GID uint32 `json:"gid"`
}

// PassOptions are the settings of one pass.
type PassOptions struct {
	// Final says that nothing writes to the source any more. The pass fails if something does.
	Final bool
	// From is a user and a group of the source that become To in the copy. Other IDs stay.
	From, To Owner
}
