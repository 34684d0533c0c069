package turns

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// waiter is a call that waits for a late response.
type waiter struct {
	// request and call are the id and the ticket of a [request].
	request string
	call    uint64

	woken       chan struct{}
	isWithdrawn atomic.Bool
}

func (w *waiter) wake() {
	select {
	case w.woken <- struct{}{}:
	default:
	}
}

// sleep waits for a wake or for a time, and reports whether the call should go on.
func (w *waiter) sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()

	select {
	case <-w.woken:
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err() == nil && !w.isWithdrawn.Load()
}

// waiters has those of one leader, and bounds their number.
type waiters struct {
	mu      sync.Mutex
	byKey   map[keyID][]*waiter
	byGroup map[string]int
}

func newWaiters() *waiters {
	return &waiters{byKey: map[keyID][]*waiter{}, byGroup: map[string]int{}}
}

// enter adds a waiter, or refuses it.
func (s *waiters) enter(k keyID, request string, call uint64) (*waiter, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case len(s.byKey[k]) >= durablekeys.MaxKeyWaiters:
		return nil, fsm.Errorf(fsm.Exhausted, "", "", "too many requests are waiting for a response from this key")
	case s.byGroup[k.group] >= durablekeys.MaxGroupWaiters:
		return nil, fsm.Errorf(fsm.Exhausted, "", "", "too many requests are waiting for a response from this service's keys")
	}

	w := &waiter{request: request, call: call, woken: make(chan struct{}, 1)}
	s.byKey[k] = append(s.byKey[k], w)
	addTo(s.byGroup, k.group, 1)
	return w, nil
}

func (s *waiters) leave(k keyID, w *waiter) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.byKey[k] = slices.DeleteFunc(s.byKey[k], func(other *waiter) bool { return other == w })
	if len(s.byKey[k]) == 0 {
		delete(s.byKey, k)
	}
	addTo(s.byGroup, k.group, -1)
}

// wake makes all calls of a request read its receipt.
func (s *waiters) wake(k keyID, request string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, w := range s.byKey[k] {
		if w.request == request {
			w.wake()
		}
	}
}

// withdraw ends the wait of a call whose client has left.
func (s *waiters) withdraw(k keyID, call uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, w := range s.byKey[k] {
		if w.call == call {
			w.isWithdrawn.Store(true)
			w.wake()
		}
	}
}

// Waiters returns, for each group that has any, how many calls wait at this node for a late response.
func (r *Runner) Waiters() map[string]int {
	s := r.cfg.waiters
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.byGroup)
}
