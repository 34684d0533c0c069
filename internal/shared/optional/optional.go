// Package optional has the optional interfaces that one layer asserts and another implements. Exported interfaces
// cannot gain methods, so a later feature arrives by type assertion, and is silently skipped if the methods drift apart.
// Package node sees both sides, and checks at compile time that the values which it wires implement these interfaces.
//
// An optional interface whose implementation its own package can name is declared and checked there.
package optional

import (
	"context"
	"net/netip"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// StrongReader is a cluster that can read a state with every committed change.
type StrongReader interface {
	StrongState(ctx context.Context) (*fsm.State, error)
}

// FilesCaller is a cluster that can make calls on the stream for large files.
type FilesCaller interface {
	CallFiles(ctx context.Context, node, method string, request []byte) ([]byte, error)
}

// Connections is a cluster that notices when the process of another node dies.
type Connections interface {
	Disconnected(node string) bool
}

// Crashes is a cluster that can tell at once that the process of another node has died.
type Crashes interface {
	StreamEnded() <-chan struct{}
	RefusesConnections(ctx context.Context, node string) bool
}

// Listener is a cluster that knows when it last heard from another node.
type Listener interface {
	HeardWithin(node string, d time.Duration) bool
}

// Witness is a cluster that can check an instance from a node other than its own.
type Witness interface {
	// Ask makes one health check, and returns the node that made it, or "" if none could. The error of a check that
	// has timed out matches [context.DeadlineExceeded].
	Ask(ctx context.Context, i *fsm.Instance, c fsm.HealthCheck) (by string, err error)
}

// Departures is a view of the nodes that knows which of them have shut down gracefully.
type Departures interface {
	HasLeft(node string) bool
}

// StoreProber can tell a node's store that is closed from one that responds late.
type StoreProber interface {
	Probe(ctx context.Context, node string) (serves, isClosed bool)
}

// StoreChecks knows whether a store's replicas were compared with others since it read them from its disk.
type StoreChecks interface {
	IsChecked(ctx context.Context, node string) bool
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

// ExitConfirmer is a driver that can find out whether an instance has exited by itself.
type ExitConfirmer interface {
	// ConfirmExit returns an error unless it is sure of that. The kind Unavailable blames the node.
	ConfirmExit(ctx context.Context, id string) error
}

// PortLister is a driver that knows on which TCP ports an instance listens.
type PortLister interface {
	ListeningPorts(ctx context.Context, id string) ([]int, error)
}

// PortOwner is a driver whose instances share the machine's ports with other programs.
type PortOwner interface {
	// IsPortTaken reports whether a process outside an instance certainly listens at the instance's address.
	IsPortTaken(id string) bool
	// Listeners returns the addresses on which an instance's processes are seen to listen, sorted.
	Listeners(id string) []netip.AddrPort
}

// PausingVolumes are volumes that pause the instances of a group while its files are backed up.
type PausingVolumes interface {
	// PreventPause waits until a group is not paused, and keeps it so until release is called. paused is the
	// length of all of its pauses so far.
	PreventPause(ctx context.Context, group string) (paused time.Duration, release func(), err error)
}
