package turns

import (
	"sync"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// A request that waits or runs counts with its size and requestOverhead. So a key's queue holds about 1,000 small ones.
	requestOverhead = 16 << 10
	maxKeyQueue     = 16 << 20
	maxGroupQueue   = 512 << 20
)

// requestMemory bounds the memory of the requests at one leader.
type requestMemory struct {
	mu      sync.Mutex
	byKey   map[keyID]int
	byGroup map[string]int
}

// enter counts a request, or refuses it. One that only reads has no key here, because it waits in no key's queue.
func (q *requestMemory) enter(k keyID, size int) error {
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

func (q *requestMemory) leave(k keyID, size int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.add(k, -size-requestOverhead)
}

func (q *requestMemory) add(k keyID, bytes int) {
	if q.byKey == nil {
		q.byKey, q.byGroup = map[keyID]int{}, map[string]int{}
	}
	addTo(q.byKey, k, bytes)
	addTo(q.byGroup, k.group, bytes)
}

// addTo changes a count, and forgets one that is 0.
func addTo[K comparable](counts map[K]int, k K, n int) {
	if sum := counts[k] + n; sum != 0 {
		counts[k] = sum
	} else {
		delete(counts, k)
	}
}
