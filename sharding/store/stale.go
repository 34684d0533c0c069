package store

import (
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// keepStale is how long after its return a node keeps the replicas that no plan has given back to it. See ADR 115.
const keepStale = time.Minute

// wasDown reports whether this node is declared down in a state, or may have been since an older one. A node that
// was cut off may never see the states in between, so any change of its own state counts.
func (e *engine) wasDown(old, st *fsm.State) bool {
	before, wasKnown := old.Nodes.Get(e.node)
	now, isKnown := st.Nodes.Get(e.node)
	if !wasKnown || !isKnown {
		return false
	}
	return now.State == fsm.NodeStateDown || !now.Since.Equal(before.Since)
}

// noteReturn begins the time in which the store keeps stale replicas.
func (e *engine) noteReturn() { e.returned.Store(new(time.Now())) }

// keepsStale reports whether the node has returned so recently that plans may still give it its old shards.
func (e *engine) keepsStale() bool { return time.Since(*e.returned.Load()) < keepStale }

// dropUnplannedStale deletes a stale replica unless a plan has given the shard back. The caller has the shard's lock.
func (e *engine) dropUnplannedStale(s *shard) {
	if s.IsStale() && !slices.Contains(s.Targets(), e.number) {
		s.DropStale()
	}
}

// mayBeRecovered reports whether a keyspace has a shard that needs a recovery, or the cluster does not respond.
func (e *engine) mayBeRecovered(ctx context.Context, keyspace uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, holdsTimeout/2) // the node that asks must still get its response
	defer cancel()
	st, err := e.cluster.StrongState(ctx)
	if err != nil {
		return true
	}

	for name, k := range st.Keyspaces.All() {
		if k.ID == keyspace {
			return slices.ContainsFunc(st.ReplicasOf(name), func(row fsm.Replicas) bool { return needsRecovery(st, row) })
		}
	}
	return false
}

// eraseStale deletes the stale replicas of a keyspace, and waits for the disk. A recovery counts them as empty, and may
// appoint this store. After a crash they would no longer be stale, and would serve keys that were deleted since.
func (e *engine) eraseStale(ctx context.Context, keyspace uint64) error {
	e.seeing.Lock() // or a split could hide shards
	e.each(func(s *shard) {
		if s.id.Keyspace == keyspace {
			s.DropStale()
		}
	})
	e.seeing.Unlock()

	return e.writer.flush(ctx)
}

// yieldStale deletes stale replicas while memory or disk space is short. Replicas that a plan has given back go only when
// memory is nearly full: their full copies would take the same memory again, and push out the next ones.
func (e *engine) yieldStale() {
	e.whileShort(WarnPercent, e.dropUnplannedStale)
	e.whileShort(forgetAllPercent, (*shard).DropStale)
}

// whileShort calls free with one shard after the other, as long as the disk is full or memory is at a percentage of its limit.
func (e *engine) whileShort(percent int64, free func(*shard)) {
	isShort := func() bool { return e.space.full.Load() || reaches(e.memory.bytes.Load(), e.memory.limit, percent) }
	if !isShort() {
		return
	}

	e.each(func(s *shard) {
		if isShort() {
			free(s)
		}
	})
}
