package silence

import (
	"sync"
	"time"
)

// Calls records when a node's owners have called their storage or another key. The zero value is ready, and its methods
// may be called concurrently.
type Calls struct {
	mu     sync.Mutex
	owners map[string]calling
}

type calling struct {
	open    int
	endedAt time.Time
}

// Begin records the start of an owner's call.
func (c *Calls) Begin(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.owners == nil {
		c.owners = map[string]calling{}
	}
	c.owners[id] = calling{open: c.owners[id].open + 1}
}

// End records the end of that call.
func (c *Calls) End(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.owners[id] = calling{open: c.owners[id].open - 1, endedAt: time.Now()}
}

// AddTo sets [Seen.Called], by instance. A call that is still open has just been made. It forgets the owners that have ended.
func (c *Calls) AddTo(owners map[string]Seen, hasEnded func(id string) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, calls := range c.owners {
		seen := owners[id]
		switch {
		case calls.open > 0:
			seen.Called = 1
		case hasEnded(id):
			delete(c.owners, id)
			continue
		default:
			seen.Called = max(time.Since(calls.endedAt), 1)
		}
		owners[id] = seen
	}
}
