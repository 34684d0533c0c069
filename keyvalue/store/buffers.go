package store

import (
	"context"
	"sync"
	"time"
)

const (
	// LargeRequest is the size from which a request needs [Store.ReserveBuffer].
	LargeRequest = 64 << 10
	// A node accepts one large request at a time for each limitPerBuffer bytes of its memory limit, and at least minBuffers.
	// A value is copied several times on its way to the replicas.
	limitPerBuffer = 16 << 20
	minBuffers     = 4
	// bufferLease is after how long a request no longer counts, so that clients that stall cannot block all others.
	bufferLease = 2 * time.Second
)

// newBuffers returns a semaphore for large requests; nil for no limit.
func newBuffers(limit int64) chan struct{} {
	if limit == 0 {
		return nil
	}
	return make(chan struct{}, max(minBuffers, limit/limitPerBuffer))
}

// ReserveBuffer waits until the node has the memory for one more large request, or until ctx ends. A server calls it before
// it reads the request from a client, and calls release when it has responded.
func (s *Store) ReserveBuffer(ctx context.Context) (release func()) {
	if s.buffers == nil {
		return func() {}
	}

	select {
	case s.buffers <- struct{}{}:
	case <-ctx.Done():
		return func() {}
	}

	free := sync.OnceFunc(func() { <-s.buffers })
	lease := time.AfterFunc(bufferLease, free)
	return func() {
		lease.Stop()
		free()
	}
}
