package driver

import (
	"context"
	"net/netip"
)

// Only some drivers have these abilities, so the agent finds them by type assertion.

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
