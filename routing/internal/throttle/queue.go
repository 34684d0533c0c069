package throttle

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Queue holds requests that wait for an instance, in order.
type Queue struct {
	waiting atomic.Int64
	mu      sync.Mutex
	list    []chan struct{}
}

// Len returns how many requests wait.
func (q *Queue) Len() int64 { return q.waiting.Load() }

// Join adds a waiter, and returns a channel that is closed at its turn. It returns nil if the queue is at its limit.
func (q *Queue) Join(limit int) chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.list) >= limit {
		return nil
	}
	ch := make(chan struct{})
	q.list = append(q.list, ch)
	q.waiting.Store(int64(len(q.list)))
	return ch
}

// Leave removes a waiter that gave up. One that got its turn meanwhile passes the
// turn on, or it would be lost.
func (q *Queue) Leave(ch chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	k := slices.Index(q.list, ch)
	if k < 0 {
		q.signalLocked(1)
		return
	}
	q.list = slices.Delete(q.list, k, k+1)
	q.waiting.Store(int64(len(q.list)))
}

// Signal lets the first n waiters try again.
func (q *Queue) Signal(n int) {
	if q.waiting.Load() == 0 {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.signalLocked(n)
}

func (q *Queue) signalLocked(n int) {
	n = min(n, len(q.list))
	for _, ch := range q.list[:n] {
		close(ch)
	}
	q.list = append(q.list[:0:0], q.list[n:]...)
	q.waiting.Store(int64(len(q.list)))
}

// Wait waits until a waiter's turn has come, and reports false when the time is over before that.
func (q *Queue) Wait(ctx context.Context, turn chan struct{}, most time.Duration) bool {
	select {
	case <-turn:
		return true
	case <-time.After(most):
	case <-ctx.Done():
	}
	q.Leave(turn)
	return false
}
