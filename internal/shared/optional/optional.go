// Package optional has the optional interfaces that one layer asserts and another implements. Exported interfaces
// cannot gain methods, so a later feature arrives by type assertion, and is silently skipped if the methods drift apart.
// Package node sees both sides, and checks at compile time that the values which it wires implement these interfaces.
//
// An optional interface whose implementation its own package can name is declared and checked there.
package optional

import (
	"context"
)

// FilesCaller is a cluster that can make calls on the stream for large files.
type FilesCaller interface {
	CallFiles(ctx context.Context, node, method string, request []byte) ([]byte, error)
}

// BoundedLog is a store's log that knows how many more bytes it can hold.
type BoundedLog interface {
	Free() (int64, error)
}

// SegmentedLog is a store's log that deletes only whole files of records.
type SegmentedLog interface {
	// EndSegment has the next append begin a new file.
	EndSegment()
}

// ReplayedLog is a store's log that is read while it opens. Replay is its first call, and take must not keep a record.
type ReplayedLog interface {
	Replay(take func(at uint64, record []byte) error) error
}

// PartLog is a store's log that reads parts of records, without checking them.
type PartLog interface {
	ReadPart(at uint64, offset int, b []byte) error
	// ReadCachedPart never waits for the disk.
	ReadCachedPart(at uint64, offset int, b []byte) (isRead bool)
}

// EagerLog is a test's log that can have its store leave every value in it, also small ones and those of ordinary keyspaces.
type EagerLog interface {
	KeepsEveryValue() bool
}
