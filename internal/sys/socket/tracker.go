package socket

import (
	"context"
	"sync"
)

// Tracker holds open connections, so that a shutdown can wait for them and close them. The zero value is ready.
type Tracker[C comparable] struct {
	mu    sync.Mutex
	conns map[C]struct{}
	empty chan struct{} // closed when the last one goes, while somebody waits
}

// Add adds a connection, and reports false if there are already most.
func (s *Tracker[C]) Add(c C, most int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.conns) >= most {
		return false
	}
	if s.conns == nil {
		s.conns = map[C]struct{}{}
	}
	s.conns[c] = struct{}{}
	return true
}

// Remove removes a connection.
func (s *Tracker[C]) Remove(c C) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	if len(s.conns) == 0 && s.empty != nil {
		close(s.empty)
		s.empty = nil
	}
}

// Has reports whether a connection was added and not removed.
func (s *Tracker[C]) Has(c C) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.conns[c]
	return ok
}

// Len returns the number of connections.
func (s *Tracker[C]) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

// Wait waits until there are no connections or ctx ends, and returns how many are left.
func (s *Tracker[C]) Wait(ctx context.Context) int {
	s.mu.Lock()
	if len(s.conns) == 0 {
		s.mu.Unlock()
		return 0
	}
	if s.empty == nil {
		s.empty = make(chan struct{})
	}
	empty := s.empty
	s.mu.Unlock()
	select {
	case <-empty:
		return 0
	case <-ctx.Done():
		return s.Len()
	}
}

// Each calls do for every connection.
func (s *Tracker[C]) Each(do func(C)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		do(c)
	}
}
