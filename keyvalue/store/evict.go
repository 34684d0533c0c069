package store

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// evictPercent is the share of a limit or a quota above which keys are evicted. The rest is headroom for bursts, and
	// for the keyspaces that do not evict.
	evictPercent = 90
	// evictionWait is how long a write at the limit waits for eviction.
	evictionWait = time.Second
	// evictionTries is how often a write is tried if eviction could avert its refusal.
	evictionTries = 3
)

// eviction returns the policy of a shard's keyspace; "" for none.
func (s *shard) eviction() string {
	if s.keyspace == nil {
		return ""
	}
	return s.keyspace.Eviction
}

// wakeEviction starts a sweep if any keyspace evicts.
func (m *memory) wakeEviction(st *fsm.State) {
	for _, k := range st.Keyspaces.All() {
		if k.Eviction != "" {
			wake(m.wakeSweep)
		}
	}
}

// eviction is the part of one sweep that evicts. Each leader takes the same fraction from each shard that is on a
// crowded node or in a crowded keyspace, so together they free the excess.
type eviction struct {
	engine *engine
	now    time.Time
	// The fractions as they were before this sweep evicted anything, by store and by keyspace.
	ofStore, ofKeyspace map[uint64]float64
	// owed is what is still to be evicted. Whole values are, so a shard may pay in advance for the next ones.
	owed float64
}

func newEviction(e *engine, now time.Time) *eviction {
	return &eviction{engine: e, now: now, ofStore: map[uint64]float64{}, ofKeyspace: map[uint64]float64{}}
}

// excess returns the fraction of the evictable bytes that has to go.
func excess(bytes, evictable, limit int64) float64 {
	if evictable <= 0 || !reaches(bytes, limit, evictPercent) {
		return 0
	}
	return min(1, float64(bytes-limit*evictPercent/100)/float64(evictable))
}

func (v *eviction) fraction(s *shard) float64 {
	fraction, known := v.ofKeyspace[s.id.Keyspace]
	if !known {
		bytes, evictable := s.keyspaceTotal()
		fraction = excess(bytes, evictable, s.keyspace.Quota())
		v.ofKeyspace[s.id.Keyspace] = fraction
	}

	for _, store := range s.receivers() {
		if _, known := v.ofStore[store]; !known {
			r := v.engine.estimate(store)
			v.ofStore[store] = excess(r.Bytes-r.Tombstones, r.Evictable, r.Limit)
		}
		fraction = max(fraction, v.ofStore[store])
	}
	return fraction
}

// evict deletes a shard's part of the excess, and reports whether that was more than a batch.
func (v *eviction) evict(s *shard) (more bool) {
	if s.eviction() == "" || !s.takesDeletions() {
		return false
	}

	share := v.fraction(s) * float64(s.footprint().evictable)
	v.owed += share
	if share == 0 || v.owed <= 0 {
		return false
	}

	var d deletions
	take := func(value item) bool {
		d.add(s, value, v.now)
		return float64(d.freed) < v.owed && !d.isFull()
	}
	if s.eviction() == fsm.EvictVolatileTTL {
		s.Items().ScanExpiring(take)
	} else {
		s.scanRandomly(take)
	}

	v.engine.writeDeletions(s, &d)
	v.owed = min(0, v.owed-float64(d.freed)) // what is left is no other shard's debt
	s.account.keyspace.evicted.Add(int64(len(d.list)))
	return d.isFull()
}

// scanRandomly yields each value once, each from a new random location, because neighboring keys often belong to one user.
// Once most picks hit a value that it has yielded, it yields the rest in order.
func (s *shard) scanRandomly(yield func(item) bool) {
	seen := map[string]bool{}
	more := true
	visit := func(value item) bool {
		if !seen[value.Key] {
			seen[value.Key] = true
			more = yield(value)
		}
		return more
	}

	for picks := 0; more && picks <= 2*len(seen); picks++ {
		s.Items().ScanAround(rand.IntN, func(value item) bool {
			visit(value)
			return false
		})
	}
	if more {
		s.Items().ScanAround(rand.IntN, visit)
	}
}

// awaitEviction lets a write wait while its shard has no capacity, and eviction is about to make some. It reports
// whether the time ran out.
func (e *engine) awaitEviction(ctx context.Context, s *shard) (isLate bool) {
	if !e.memory.evicts.Load() {
		return false
	}

	for range evictionWait / heldPause {
		if !e.evictionHelps(s) {
			return false
		}

		wake(e.memory.wakePolls)
		if !async.Sleep(ctx, heldPause) {
			break
		}
	}
	return true
}

// evictionHelps reports whether a shard has no capacity, and would have some without the keys that may be evicted.
func (e *engine) evictionHelps(s *shard) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !s.Leads() {
		return false
	}
	if s.isAtQuota() {
		bytes, evictable := s.keyspaceTotal()
		return bytes-evictable < s.keyspace.Quota()
	}

	store, isFull := e.fullReplica(s, 100)
	if !isFull {
		return false
	}
	r := e.estimate(store)
	return r.Evictable > 0 && r.Bytes-r.Evictable < r.Limit
}
