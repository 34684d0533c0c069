package turns

import (
	"context"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// A request that waits or runs counts with its size and requestOverhead. So a key's queue holds about 1,000 small ones.
	requestOverhead = 16 << 10
	maxKeyQueue     = 16 << 20
	maxGroupQueue   = 512 << 20
)

// queueLimits bounds the memory of the requests at one leader.
type queueLimits struct {
	mu      sync.Mutex
	byKey   map[keyID]int
	byGroup map[string]int
}

// enter counts a request, or refuses it. One that only reads has no key here, because it waits in no key's queue.
func (q *queueLimits) enter(k keyID, size int) error {
	q.mu.Lock()
	defer q.mu.Unlock()

	switch {
	case k.key != "" && q.byKey[k] >= maxKeyQueue:
		return fsm.Errorf(fsm.Exhausted, "", "", "too many requests are waiting for this key")
	case q.byGroup[k.group] >= maxGroupQueue:
		return fsm.Errorf(fsm.Exhausted, "", "", "too many requests are waiting for this service's keys")
	}

	q.add(k, size+requestOverhead)
	return nil
}

func (q *queueLimits) leave(k keyID, size int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.add(k, -size-requestOverhead)
}

func (q *queueLimits) add(k keyID, bytes int) {
	if q.byKey == nil {
		q.byKey, q.byGroup = map[keyID]int{}, map[string]int{}
	}
	addTo(q.byKey, k, bytes)
	addTo(q.byGroup, k.group, bytes)
}

// addTo changes a count, and forgets one that is 0.
func addTo[K comparable](counts map[K]int, k K, n int) {
	counts[k] += n
	if counts[k] == 0 {
		delete(counts, k)
	}
}

// semaphores has one semaphore for each name that is in use. Each admits its callers in the order of their arrival.
type semaphores[Name comparable] struct {
	mu     sync.Mutex
	byName map[Name]*semaphore
}

type semaphore struct {
	places chan struct{}
	users  int // those that have a place, or wait for one
}

// acquire waits for one of a name's places, for at most a time. The first user sets their number. release must follow a success.
func (s *semaphores[Name]) acquire(ctx context.Context, name Name, places int, most time.Duration) (release func(), err error) {
	sem := s.join(name, places)
	release = func() {
		<-sem.places
		s.leave(name, sem)
	}

	select {
	case sem.places <- struct{}{}:
		return release, nil
	default:
	}

	limit := time.NewTimer(most)
	defer limit.Stop()
	select {
	case sem.places <- struct{}{}:
		return release, nil
	case <-limit.C:
	case <-ctx.Done():
	}

	s.leave(name, sem)
	return nil, fsm.Errorf(fsm.Unavailable, "", "", "the key's turn has not come in time")
}

func (s *semaphores[Name]) join(name Name, places int) *semaphore {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.byName == nil {
		s.byName = map[Name]*semaphore{}
	}
	sem := s.byName[name]
	if sem == nil {
		sem = &semaphore{places: make(chan struct{}, places)}
		s.byName[name] = sem
	}
	sem.users++
	return sem
}

func (s *semaphores[Name]) leave(name Name, sem *semaphore) {
	s.mu.Lock()
	defer s.mu.Unlock()

	sem.users--
	if sem.users == 0 {
		delete(s.byName, name)
	}
}

// isAwaited reports whether somebody waits for one of a name's places.
func (s *semaphores[Name]) isAwaited(name Name) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	sem := s.byName[name]
	return sem != nil && sem.users > cap(sem.places)
}

// waiting calls visit for each name with the number of those that wait for a place.
func (s *semaphores[Name]) waiting(visit func(name Name, waiting int)) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for name, sem := range s.byName {
		visit(name, max(0, sem.users-cap(sem.places)))
	}
}
