package store

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// All shards are swept every sweepEvery, and after minSweepPause if work is left or memory is short.
	sweepEvery    = time.Second
	minSweepPause = 20 * time.Millisecond
	// A sweep deletes at most maxSwept values of a shard, whose keys have about maxSweptBytes at most.
	maxSwept      = 4096
	maxSweptBytes = 512 << 10
	// multiRounds is after how many sweeps a shard of a multi keyspace has its turn, which costs a write to all its copies.
	multiRounds = 10

	// A tombstone spares a replica that has missed it a full copy. It is kept for keepDeletions while the shard lacks a
	// replica, for keepInSync while it does not, for keepWhenLow from WarnPercent, and not at all from forgetAllPercent.
	keepDeletions    = 10 * time.Minute
	keepInSync       = 10 * time.Second
	keepWhenLow      = time.Second
	forgetAllPercent = 95

	// historyPercent is the share of the limit that may be kept, beside the data, for replicas that lag.
	historyPercent = 12
)

// sweep frees memory until ctx ends: it deletes stale replicas and expired values, evicts, and drops tombstones and history.
func (e *engine) sweep(ctx context.Context) {
	tick := time.NewTicker(sweepEvery)
	defer tick.Stop()

	for round := 0; async.Sleep(ctx, minSweepPause); {
		select {
		case <-tick.C:
			round++
			e.sweepMulti(round)
			e.memory.pruneCounters(e.seen.Load())
		case <-e.memory.wakeSweep:
		case <-ctx.Done():
			return
		}

		if e.writer.waitRoom(ctx) == nil && e.sweepShards() {
			wake(e.memory.wakeSweep)
		}
	}
}

// needsSweep reports whether memory is short, and a sweep would free a good part of it.
func (m *memory) needsSweep() bool {
	hasTombstones := reaches(m.bytes.Load(), m.limit, forgetAllPercent) && reaches(m.tombstones.Load(), m.limit, 1)
	return hasTombstones || reaches(m.history.Load(), m.limit, historyPercent)
}

// sweepShards sweeps each shard once, and reports whether work is left.
func (e *engine) sweepShards() (more bool) {
	e.stale.yield() // first, so that no key is evicted for them

	now := e.cluster.Now()
	own := e.memory.totals()
	dropsHistory := reaches(e.memory.history.Load(), own.Limit, historyPercent)
	dropsStale := !e.stale.keeps()
	eviction := newEviction(e, now)

	e.each(func(s *shard) {
		if dropsHistory {
			s.dropHistory()
		}
		if dropsStale {
			e.stale.dropUnplanned(s)
		}

		if s.multi == nil {
			s.keepHistory(now)
			hasExpired := e.expire(s, now)
			hasVictims := eviction.evict(s)
			hasTombstones := s.forgetTombstones(now, own, e.seen.Load())
			more = more || hasExpired || hasVictims || hasTombstones
		} else {
			e.settleBacklog(s)
		}
		s.recount()
	})
	return more
}

// sweepMulti has copies forget what no member needs any more. Memory that is short anywhere makes them do so more
// often, but never sooner: a deleted value would come back.
func (e *engine) sweepMulti(round int) {
	now := e.cluster.Now().UnixMilli()
	isTight := e.memory.peers.Load().isTight || reaches(e.memory.bytes.Load(), e.memory.limit, WarnPercent)

	e.each(func(s *shard) {
		if s.multi == nil || s.isStaged() || (!isTight && s.id.Shard%multiRounds != round%multiRounds) {
			return
		}

		s.multi.Seen(e.seen.Load().Revision())
		s.multi.Forget(now)
	})
}

func (s *shard) dropHistory() {
	if s.multi != nil {
		s.multi.DropHistory()
		return
	}
	s.DropHistory()
}

// deletions is a batch of tombstones for one write.
type deletions struct {
	list     []*Entry
	keyBytes int
	freed    int64
}

func (d *deletions) add(s *shard, value item, now time.Time) {
	d.list = append(d.list, tombstone(value.Key, now.UnixMilli()))
	d.keyBytes += len(value.Key)
	d.freed += s.sizeOf(&value).resident
}

func (d *deletions) isFull() bool { return len(d.list) >= maxSwept || d.keyBytes >= maxSweptBytes }

// takesDeletions reports whether this store can write to a shard now.
func (s *shard) takesDeletions() bool {
	return s.Leads() && !s.IsProvisional() && !s.writesPaused() && !s.isStaged() && s.Pending() <= maxPending
}

func (e *engine) writeDeletions(s *shard, d *deletions) {
	if len(d.list) > 0 {
		s.Write(d.list...)
		s.noteWritten(growth{resident: -d.freed})
		e.spread(s)
	}
}

// expire deletes a batch of values that have expired, and reports whether there may be more.
func (e *engine) expire(s *shard, now time.Time) (more bool) {
	if !s.Expiring() || !s.takesDeletions() {
		return false
	}

	var d deletions
	s.Items().ScanExpiring(func(value item) bool {
		if value.IsLive(now.UnixMilli()) {
			return false
		}
		d.add(s, value, now)
		return !d.isFull()
	})

	e.writeDeletions(s, &d)
	return d.isFull()
}

// forgetTombstones drops a batch of those whose retention has passed, and reports whether there may be more.
func (s *shard) forgetTombstones(now time.Time, own report, st *fsm.State) (more bool) {
	if s.Size().TombstoneBytes == 0 {
		return false
	}

	before := s.oldTombstones(now)
	if s.Forget(before, math.MaxUint64) {
		return true
	}

	switch {
	case reaches(own.Bytes, own.Limit, forgetAllPercent):
		before = math.MaxInt64
	case s.isReshardSource():
	case reaches(own.Bytes, own.Limit, WarnPercent):
		before = now.Add(-keepWhenLow).UnixMilli()
	case s.hasAllReplicas(), s.isDurableOnEveryStore(st):
		before = now.Add(-keepInSync).UnixMilli()
	}
	return s.Forget(before, s.CopyPoint())
}

// oldTombstones returns the time, in milliseconds, before which no copy needs a deletion. A reshard needs all since its start.
func (s *shard) oldTombstones(now time.Time) int64 {
	before := now.Add(-keepDeletions).UnixMilli()
	if s.isReshardSource() {
		return min(before, s.keyspace.Reshard.StartedAt.UnixMilli())
	}
	return before
}

// isDurableOnEveryStore reports whether no store of a small cluster can have missed a deletion of durable keys. An erasure waits for those tombstones.
func (s *shard) isDurableOnEveryStore(st *fsm.State) bool {
	return st != nil && s.keyspace != nil && s.keyspace.IsDurable() && len(s.Row().InSync) == st.Stores.Len()
}

func (s *shard) hasAllReplicas() bool {
	inSync := s.Row().InSync
	if s.keyspace == nil || len(inSync) < s.keyspace.Replicas {
		return false
	}
	return !slices.ContainsFunc(s.Targets(), func(store uint64) bool { return !slices.Contains(inSync, store) })
}
