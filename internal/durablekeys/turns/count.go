package turns

import (
	"maps"
	"sync"
)

// Count names a counter of turns.
type Count struct {
	Group string
	// Kind is that of the turn. Result is committed, read, replayed or failed.
	Kind, Result string
}

// turnCounts counts the turns since the node started.
type turnCounts struct {
	mu     sync.Mutex
	counts map[Count]uint64
}

func (c *turnCounts) add(t *turn, err error) {
	if result := t.result(err); result != "" {
		c.raise(Count{Group: t.group, Kind: t.name(), Result: result})
	}
}

func (c *turnCounts) raise(count Count) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.counts == nil {
		c.counts = map[Count]uint64{}
	}
	c.counts[count]++
}

// Counts returns the numbers of turns that this node has run.
func (r *Runner) Counts() map[Count]uint64 {
	r.counts.mu.Lock()
	defer r.counts.mu.Unlock()

	st := r.cfg.Cluster.State()
	maps.DeleteFunc(r.counts.counts, func(c Count, _ uint64) bool { return !st.Groups.Has(c.Group) })
	return maps.Clone(r.counts.counts)
}
