package shardload

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// Window is the longest time for which a counter reports.
	Window = time.Minute
	// stepLength is the resolution of a counter. A report begins at the start of a step, so it covers up to one step more
	// than was asked for.
	stepLength = 5 * time.Second
)

// Layout identifies one numbering of a keyspace's shards. Counts of different layouts do not add up.
type Layout struct {
	// Created distinguishes the keyspace from earlier ones of its name. It is in milliseconds of Unix time.
	Created    int64  `json:"created"`
	Generation uint64 `json:"generation"`
	Shards     int    `json:"shards"`
}

// LayoutOf returns the present layout of a keyspace.
func LayoutOf(k *fsm.Keyspace) Layout {
	return Layout{Created: k.CreatedAt.UnixMilli(), Generation: k.Generation, Shards: k.Shards}
}

// Counter counts one proxy's requests for each shard of one layout. It is safe for concurrent use. Its times are
// readings of one monotonic clock.
type Counter struct {
	keyspace string
	layout   Layout
	began    time.Duration

	// open has the counts of the present step, by shard. Requests add to it without a lock.
	open []atomic.Uint32
	// openUntil is when that step ends, as a time.Duration.
	openUntil atomic.Int64

	mu     sync.Mutex
	closed []step // oldest first
}

// step is a part of the past, with only the shards that had requests.
type step struct {
	until  time.Duration
	counts []shardCount
}

type shardCount struct{ shard, requests uint32 }

// NewCounter returns a counter for the present layout of a keyspace.
func NewCounter(k *fsm.Keyspace, now time.Duration) *Counter {
	c := &Counter{keyspace: k.Name, layout: LayoutOf(k), began: now, open: make([]atomic.Uint32, k.Shards)}
	c.openUntil.Store(int64(c.stepStart(now) + stepLength))
	return c
}

// IsFor reports whether the counter, which may be nil, counts the present layout of a keyspace.
func (c *Counter) IsFor(k *fsm.Keyspace) bool {
	return c != nil && c.keyspace == k.Name && c.layout == LayoutOf(k)
}

// Add counts a request.
func (c *Counter) Add(shard int, now time.Duration) {
	if int64(now) >= c.openUntil.Load() {
		c.mu.Lock()
		c.advance(now)
		c.mu.Unlock()
	}
	c.open[shard].Add(1)
}

// Report returns the requests of the last so much time, or of [Window] if that is shorter.
func (c *Counter) Report(over, now time.Duration) Report {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advance(now)

	from := c.stepStart(now - min(max(over, 0), Window))
	r := Report{Layout: c.layout, Span: now - from, Requests: map[int]uint64{}}
	for _, s := range c.closed {
		if s.until <= from {
			continue
		}
		for _, count := range s.counts {
			r.Requests[int(count.shard)] += uint64(count.requests)
		}
	}
	for shard := range c.open {
		if requests := c.open[shard].Load(); requests > 0 {
			r.Requests[shard] += uint64(requests)
		}
	}
	return r
}

// advance closes the open step if its time is over, and drops the steps that no report can include. c.mu is held.
func (c *Counter) advance(now time.Duration) {
	ended := step{until: time.Duration(c.openUntil.Load())}
	if now < ended.until {
		return
	}

	for shard := range c.open {
		if c.open[shard].Load() > 0 {
			ended.counts = append(ended.counts, shardCount{uint32(shard), c.open[shard].Swap(0)})
		}
	}
	c.openUntil.Store(int64(c.stepStart(now) + stepLength))

	c.closed = append(c.closed, ended)
	c.closed = slices.DeleteFunc(c.closed, func(s step) bool { return s.until <= now-Window-stepLength })
}

// stepStart returns the start of the step that contains a time, or of the first step.
func (c *Counter) stepStart(at time.Duration) time.Duration {
	return c.began + max(at-c.began, 0).Truncate(stepLength)
}
