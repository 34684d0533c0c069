package api

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Cluster is the replicated state, which every handler may read and propose commands to.
type Cluster interface {
	fsm.Cluster
	// Now is the cluster's time, which the times in the state are compared with.
	Now() time.Time
	// WaitIndex returns a state whose index is at least index.
	WaitIndex(ctx context.Context, index uint64) (*fsm.State, error)
	// StrongState returns a state that reflects every write that was
	// acknowledged before the call.
	StrongState(ctx context.Context) (*fsm.State, error)
	// LeaderState returns a state at least as new as the leader's.
	LeaderState(ctx context.Context) (*fsm.State, error)
	// Halted returns why this node must not respond from its state; nil if it
	// may.
	Halted() error
	// Confirmed reports whether a leader has confirmed this node's state since
	// the node started. Until then, a row that the state lacks may exist.
	Confirmed() bool
	// Stale is the age of this node's state.
	Stale() time.Duration
	// HasLevel reports whether the node serves: its state is at [fsm.OldestLevel] or above.
	HasLevel() bool
	// AwaitLevel waits for that. If ctx ends first, its error says why the node does not serve.
	AwaitLevel(ctx context.Context) error
}
