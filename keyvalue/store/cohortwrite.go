package store

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// abortPercent is the share of a node's memory limit at which a reshard is aborted: just before eviction begins.
const abortPercent = evictPercent - 2

// target is a shard that a cohort fills. The cohort's cursors say what it has, as long as nobody else has changed it.
type target struct {
	shard *shard
	high  replica.Number // after the cohort's last write
}

// isIntact reports whether the cohort may go on with a target. The caller has the shard's lock.
func (t *target) isIntact() bool {
	_, high := t.shard.Has()
	return t.shard.Leads() && t.shard.isReshardTarget() && high == t.high
}

// release gives a target up. If this store leads it, a new cohort begins again.
func (c *cohort) release(n int) {
	s := c.targets[n].shard
	delete(c.targets, n)

	s.mu.Lock()
	s.cohort = nil
	s.mu.Unlock()
	wake(c.e.resharder.wake)
}

func (c *cohort) releaseLost() {
	for n, t := range c.targets {
		t.shard.mu.Lock()
		isIntact := t.isIntact()
		t.shard.mu.Unlock()

		if !isIntact {
			c.release(n)
		}
	}
}

// lock locks a target when it takes writes and isReady says so. Otherwise it releases the target, because the cursors have
// moved on without it.
func (c *cohort) lock(ctx context.Context, n int, isReady func(*shard) bool) (*target, bool) {
	t, exists := c.targets[n]
	if !exists {
		return nil, false
	}

	for {
		leads, err := c.e.lockForWrite(ctx, t.shard) // after an error, replicas are missing and may come back
		isLost := err == nil && !(leads && t.isIntact())
		if leads && !isLost && isReady(t.shard) {
			return t, true
		}
		if leads {
			t.shard.mu.Unlock()
		}

		if isLost || !async.Sleep(ctx, retryEvery) {
			c.release(n)
			return nil, false
		}
	}
}

// write adds entries of the sources to their targets, or aborts the reshard if they do not fit.
func (c *cohort) write(ctx context.Context, entries []*Entry) {
	byTarget := map[int][]*Entry{}
	for _, e := range entries {
		n, _ := sharding.ShardOf(c.layout, e.Key) // the source has checked it
		byTarget[n] = append(byTarget[n], e)
	}

	for _, n := range slices.Sorted(maps.Keys(byTarget)) {
		t, isLocked := c.lock(ctx, n, func(*shard) bool { return true })
		if !isLocked {
			continue
		}

		reason := c.lacksCapacity(t.shard, byTarget[n])
		if reason == "" {
			c.writeLocked(t, byTarget[n])
		}
		t.shard.mu.Unlock()

		if reason != "" {
			c.abort(ctx, reason)
			return
		}
	}
}

func (c *cohort) writeLocked(t *target, entries []*Entry) {
	s := t.shard
	before := s.footprint().bytes
	s.WriteMoved(entries)
	_, t.high = s.Has()

	s.noteWritten(growth{resident: s.footprint().bytes - before})
	c.e.spread(s)
}

// wipe deletes some keys from all targets.
func (c *cohort) wipe(ctx context.Context, isDoomed func(key string) bool) {
	for _, n := range slices.Sorted(maps.Keys(c.targets)) {
		for from, hasMore := "", true; hasMore; {
			from, hasMore = c.wipePage(ctx, n, from, isDoomed)
		}
	}
}

func (c *cohort) wipePage(ctx context.Context, n int, from string, isDoomed func(key string) bool) (next string, hasMore bool) {
	// A scan sees only what is committed.
	t, isLocked := c.lock(ctx, n, func(s *shard) bool { return !s.Waits() })
	if !isLocked {
		return "", false
	}
	defer t.shard.mu.Unlock()

	var d deletions
	examined := 0
	now := c.e.cluster.Now()
	t.shard.Items().Scan(from, func(e item) bool {
		if d.isFull() || examined == pullExamined {
			next, hasMore = e.Key, true
			return false
		}

		examined++
		if isDoomed(e.Key) {
			d.add(t.shard, e, now)
		}
		return true
	})

	c.writeLocked(t, d.list)
	return next, hasMore
}

// lacksCapacity returns why a target must not get some entries; "" if it may. The caller has its lock.
func (c *cohort) lacksCapacity(s *shard, entries []*Entry) (reason string) {
	bytes := int64(0)
	for _, entry := range entries {
		bytes += s.sizeOfNew(entry).resident
	}

	st := c.e.seen.Load()
	for _, store := range s.receivers() {
		if r := c.e.estimate(store); reaches(r.Bytes+bytes, r.Limit, abortPercent) {
			return fmt.Sprintf("node %s reached %d%% of its memory limit of %d MiB for keys and values", st.NodeWith(store), abortPercent, r.Limit>>20)
		}
	}

	if full, _ := c.e.space.fullReplica(s); full != 0 {
		return fmt.Sprintf("the disk of node %s is full", st.NodeWith(full))
	}
	return ""
}

// abort ends the reshard. If the cluster does not hear of that, a new cohort tries again.
func (c *cohort) abort(ctx context.Context, reason string) {
	ctx = fsm.WithActor(ctx, "store of "+c.e.node)
	_, err := c.e.cluster.Propose(ctx, fsm.AbortReshard{Keyspace: c.k.Name, Generation: c.generation, Reason: reason})
	if err != nil {
		async.Sleep(ctx, reopenPause)
	}

	for n := range c.targets {
		c.release(n)
	}
}
