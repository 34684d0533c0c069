package store

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// keepStale is how long after its return a node keeps the replicas that no plan has given back to it. See ADR 115.
const keepStale = time.Minute

// staleKeeper decides how long a node that has returned keeps replicas that it would otherwise delete.
type staleKeeper struct {
	e *engine
	// returned is when the store saw its first state, or last learned that its node was down. It is nil before that.
	returned atomic.Pointer[time.Time]
}

// wasDown reports whether this node is declared down in a state, or may have been since an older one. A node that
// was cut off may never see the states in between, so any change of its own state counts.
func (sk *staleKeeper) wasDown(old, st *fsm.State) bool {
	before, wasKnown := old.Nodes.Get(sk.e.node)
	now, isKnown := st.Nodes.Get(sk.e.node)
	if !wasKnown || !isKnown {
		return false
	}
	return now.State == fsm.NodeStateDown || !now.Since.Equal(before.Since)
}

// noteReturn begins the time in which the store keeps stale replicas.
func (sk *staleKeeper) noteReturn() { sk.returned.Store(new(time.Now())) }

// returnedWithin reports whether the store has opened, or its node has returned, less than some time ago.
func (sk *staleKeeper) returnedWithin(d time.Duration) bool {
	returned := sk.returned.Load()
	return returned != nil && time.Since(*returned) < d
}

// keeps reports whether the node has returned so recently that plans may still give it its old shards.
func (sk *staleKeeper) keeps() bool { return sk.returnedWithin(keepStale) }

// dropUnplanned deletes a stale replica unless a plan has given the shard back. The caller has the shard's lock.
func (sk *staleKeeper) dropUnplanned(s *shard) {
	if s.IsStale() && !slices.Contains(s.Targets(), sk.e.number) {
		s.DropStale()
	}
}

// mayBeRecovered reports whether a keyspace has a shard that needs a recovery, or the cluster does not respond.
func (sk *staleKeeper) mayBeRecovered(ctx context.Context, keyspace uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, holdsTimeout/2) // the node that asks must still get its response
	defer cancel()
	st, err := sk.e.cluster.StrongState(ctx)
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

// erase deletes the stale replicas of a keyspace, and waits for the disk. A recovery counts them as empty, and may
// appoint this store. After a crash they would no longer be stale, and would serve keys that were deleted since.
func (sk *staleKeeper) erase(ctx context.Context, keyspace uint64) error {
	sk.e.seeing.Lock() // or a split could hide shards
	sk.e.each(func(s *shard) {
		if s.id.Keyspace == keyspace {
			s.DropStale()
		}
	})
	sk.e.seeing.Unlock()

	return sk.e.writer.flush(ctx)
}

// yield deletes stale replicas while memory or disk space is short. Replicas that a plan has given back go only when
// memory is nearly full: their full copies would take the same memory again, and push out the next ones.
func (sk *staleKeeper) yield() {
	sk.whileShort(WarnPercent, sk.dropUnplanned)
	sk.whileShort(forgetAllPercent, (*shard).DropStale)
}

// whileShort calls free with one shard after the other, as long as the disk is full or memory is at a percentage of its limit.
func (sk *staleKeeper) whileShort(percent int64, free func(*shard)) {
	isShort := func() bool {
		return sk.e.space.full.Load() || reaches(sk.e.memory.bytes.Load(), sk.e.memory.limit, percent)
	}
	if !isShort() {
		return
	}

	sk.e.each(func(s *shard) {
		if isShort() {
			free(s)
		}
	})
}
