package driver

import (
	"context"
	"net/netip"
	"time"
)

// Only some drivers have these abilities, so the agent finds them by type assertion.

// ExitConfirmer is a driver that can find out whether an instance has exited by itself.
type ExitConfirmer interface {
	// ConfirmExit returns an error unless it is sure of that. The kind Unavailable blames the node.
	ConfirmExit(ctx context.Context, id string) error
}

// FileDater is a driver that may give an instance its own copy of an artifact.
type FileDater interface {
	// DateFiles raises the modification time of the files in that copy, if there is one.
	DateFiles(ctx context.Context, id string, modified time.Time) error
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

// CallerFinder is a driver that can tell which of its instances has opened a TCP connection to this machine.
type CallerFinder interface {
	// FindCaller returns the ID of that instance, or "" in any doubt. The connection waits meanwhile, so a driver does
	// nothing slow unless isSuspect is true for one of its instances. It may overlook the others.
	FindCaller(ctx context.Context, from, to netip.AddrPort, isSuspect func(id string) bool) (id string)
}
