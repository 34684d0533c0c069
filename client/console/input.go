package console

import (
	"context"
	"sync"
)

// inputQueue holds the input that a command has not accepted yet: at most one window.
type inputQueue struct {
	changed chan struct{}

	mu      sync.Mutex
	data    []byte
	pending int // added and not yet released
	ended   bool
}

func newInputQueue() *inputQueue { return &inputQueue{changed: make(chan struct{}, 1)} }

func (q *inputQueue) add(b []byte) error {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.ended {
		return errProtocol("input after its end")
	}
	if q.pending+len(b) > window {
		return errProtocol("more input than the client had credit for")
	}

	q.data = append(q.data, b...)
	q.pending += len(b)
	notify(q.changed)
	return nil
}

func (q *inputQueue) end() {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.ended = true
	notify(q.changed)
}

// take waits for a change, and returns the queued input and whether it is the last. It reuses the memory of spare.
func (q *inputQueue) take(ctx context.Context, spare []byte) (data []byte, ended bool) {
	select {
	case <-q.changed:
	case <-ctx.Done():
		return nil, false
	}

	q.mu.Lock()
	defer q.mu.Unlock()

	data, q.data = q.data, spare[:0]
	return data, q.ended
}

// release makes space for more input.
func (q *inputQueue) release(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.pending -= n
}

func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
