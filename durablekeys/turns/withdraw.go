package turns

import (
	"context"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// A call between nodes cannot be cancelled, so the entry withdraws a request whose client has left with a second call.

const (
	// withdrawAfter is how long a request waits before its client is checked. One that has only closed its sending side looks
	// as if it had left, and still expects a quick response.
	withdrawAfter = time.Second
	withdrawCheck = 100 * time.Millisecond
)

// clientWatch finds out whether a request's client has left.
type clientWatch struct {
	timer *time.Timer

	mu sync.Mutex
	// client is nil once the request has ended, because its connection may then serve another.
	client  durablekeys.Client
	hasLeft bool
}

// watch withdraws a request once its client, which may be nil, has left. [clientWatch.stop] must follow.
func (c *Client) watch(ctx context.Context, r *request, client durablekeys.Client) *clientWatch {
	w := &clientWatch{client: client}
	w.timer = time.AfterFunc(withdrawAfter, func() {
		for ok := true; ok; ok = async.Sleep(ctx, withdrawCheck) {
			if w.check() {
				_, _ = c.CallLeader(ctx, r.group, r.key, r.encodeWithdrawal()) // repeated, as it may overtake the request
			}
		}
	})
	return w
}

// check asks the client, and reports whether it has left.
func (w *clientWatch) check() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hasLeft = w.client != nil && w.client.HasLeft()
	return w.hasLeft
}

// hasSeenItLeave returns the result of the last check.
func (w *clientWatch) hasSeenItLeave() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.hasLeft
}

func (w *clientWatch) stop() {
	w.timer.Stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.client = nil
}

func errWithdrawn() error { return fsm.Errorf(durablekeys.Withdrawn, "", "", "the client has left") }
