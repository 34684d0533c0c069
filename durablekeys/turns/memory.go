package turns

import (
	"cmp"
	"math"
	"sync"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// A request that waits or runs counts with its size and requestOverhead. So a key's queue holds about 1,000 small ones.
	requestOverhead = 16 << 10
	maxKeyQueue     = 16 << 20
	maxGroupQueue   = 512 << 20
)

// memoryPool bounds the memory of the turns at one leader. Requests have one pool, and what turns have read has another. With
// one for both, waiting requests would take the memory that the running ones need to end.
type memoryPool struct {
	// One group may have three quarters of the limit, so that it cannot shut out all others.
	limit, groupLimit int
	// content names what fills the pool.
	content string

	mu      sync.Mutex
	total   int
	byKey   map[keyID]int
	byGroup map[string]int
}

// newMemoryPool returns a pool of some bytes; 0 stands for an unknown limit.
func newMemoryPool(bytes int64, content string) *memoryPool {
	limit := int(min(cmp.Or(bytes, math.MaxInt), math.MaxInt))
	return &memoryPool{limit: limit, groupLimit: min(limit/4*3, maxGroupQueue), content: content, byKey: map[keyID]int{}, byGroup: map[string]int{}}
}

// enter counts bytes, or refuses them. Whatever waits in no key's queue has no key here.
func (p *memoryPool) enter(k keyID, bytes int) error { return p.grow(k, 0, bytes) }

// grow raises one turn's bytes. Only the bytes of others can refuse that, so a turn that is alone always fits.
func (p *memoryPool) grow(k keyID, from, to int) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	switch {
	case k.key != "" && p.byKey[k]-from >= maxKeyQueue:
		return fsm.Errorf(fsm.Exhausted, "", "", "too many %s are waiting for this key", p.content)
	case p.byGroup[k.group]-from >= p.groupLimit:
		return fsm.Errorf(fsm.Exhausted, "", "", "too many %s are waiting for this service's keys", p.content)
	case p.total-from >= p.limit:
		return fsm.Errorf(fsm.Exhausted, "", "", "too many %s are waiting at the node that stores this key", p.content)
	}

	p.add(k, to-from)
	return nil
}

func (p *memoryPool) leave(k keyID, bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.add(k, -bytes)
}

func (p *memoryPool) add(k keyID, bytes int) {
	p.total += bytes
	addTo(p.byKey, k, bytes)
	addTo(p.byGroup, k.group, bytes)
}

// addTo changes a count, and forgets one that is 0.
func addTo[K comparable](counts map[K]int, k K, n int) {
	if sum := counts[k] + n; sum != 0 {
		counts[k] = sum
	} else {
		delete(counts, k)
	}
}
