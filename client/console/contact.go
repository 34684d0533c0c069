package console

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// leaderTimeout is how long a console outlasts its node's contact with a leader. Its token may have been revoked meanwhile.
const leaderTimeout = 30 * time.Second

// Replica is a node's copy of the replicated state.
type Replica interface {
	// Stale is the time since it had everything that a leader had committed.
	Stale() time.Duration
}

// WhileInContact returns a context that ends when a node has been cut off for too long.
func WhileInContact(parent context.Context, node string, r Replica) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	go func() {
		for async.Sleep(ctx, time.Second) {
			if r.Stale() >= leaderTimeout {
				cancel(fsm.Errorf(fsm.NoLeader, "node", node, "has not heard from a leader for %s", leaderTimeout).WithHint("see: paceline cluster status"))
			}
		}
	}()
	return ctx, func() { cancel(nil) }
}

// ErrShutdown is why the consoles of a node end when it stops.
func ErrShutdown(node string) error {
	return fsm.Errorf(fsm.Unavailable, "node", node, "is shutting down")
}
