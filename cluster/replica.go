package cluster

import (
	"context"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// stopReason is why a node has stopped applying entries.
//
//	applying ──corrupt entry, digest differs──► stopped (heals) ──state of a peer──► applying
//	    └──────entry of a newer version───────► stopped (until a newer binary)
type stopReason struct {
	err   error
	heals bool
	// majority has the nodes whose digests agree, if this node's differs.
	majority []string
}

// replica is this node's copy of the state, and how far it has come. Every part reads it; only
// the [applier] changes it.
type replica struct {
	machine *fsm.Machine
	clock   *clock
	changes changeRing
	recent  recentBatches
	fresh   freshness
	spans   termSpans
	watch   stopwatch // of the running apply
	// pos is the index up to which this node has applied. Unlike the state's
	// index it also counts Raft's configuration entries.
	pos atomic.Uint64
	// ownPos is pos without the copies of the [mirror].
	ownPos atomic.Uint64
	moved  async.Signal
	stop   atomic.Pointer[stopReason]
	alarm  atomic.Value    // a string: what the comparison of digests has found
	ended  <-chan struct{} // closed when the node has stopped
}

func newReplica(k *clock, ended <-chan struct{}) *replica {
	return &replica{machine: fsm.NewMachine(), clock: k, ended: ended}
}

// State returns this node's state without waiting. It may be old; see [Cluster.Stale].
func (r *replica) State() *fsm.State { return r.machine.State() }

// Now returns the cluster's time as this node knows it. Compare it with the times
// in the state, because machines' clocks differ.
func (r *replica) Now() time.Time {
	t, _ := r.clock.now()
	if s := r.State().Time(); s.After(t) {
		return s
	}
	return t.UTC()
}

// ClockAhead returns how far the cluster's time is ahead of the median of the members' clocks, as it is
// after they were set back. Only a leader that has read a quorum of the clocks knows that.
func (r *replica) ClockAhead() (d time.Duration, known bool) { return r.clock.ahead() }

// Halted returns the reason why this node's state must not be read, or nil. The
// node has then stopped applying the log, because its state may be wrong or an
// entry is of a newer version.
func (r *replica) Halted() error {
	if why := r.stop.Load(); why != nil {
		return notServing(why.err)
	}
	return nil
}

// Watch yields the changes after index from, one set for each entry with changes,
// and continues until ctx ends. It ends with [ErrLagged] when the node no longer
// has all changes after from: then read [Cluster.State] and watch from its index.
// After a restore it yields one set with Reset.
func (r *replica) Watch(ctx context.Context, from uint64) iter.Seq2[fsm.ChangeSet, error] {
	return r.changes.watch(ctx, r.ended, from)
}

// WaitIndex returns this node's state once it has applied up to index.
func (r *replica) WaitIndex(ctx context.Context, index uint64) (*fsm.State, error) {
	if err := r.waitFor(ctx, notice{index: index}); err != nil {
		return nil, readError(err)
	}
	return r.State(), nil
}

// position returns the index up to which this node has applied.
func (r *replica) position() uint64 { return r.pos.Load() }

// ownPosition returns the index up to which this node's log is known to be the committed one.
func (r *replica) ownPosition() uint64 { return r.ownPos.Load() }

// advance moves the position forward and wakes those who wait for it.
func (r *replica) advance(to uint64) {
	r.ownPos.Store(max(r.ownPos.Load(), to))
	r.advanceCopy(to)
}

// advanceCopy is advance for a state that is ahead of the log, which may still hold entries that were never committed.
func (r *replica) advanceCopy(to uint64) {
	if to > r.pos.Load() {
		r.pos.Store(to)
		r.moved.Fire()
	}
}

// waitFor waits until this node has applied up to an index, with an entry of at
// least the given term. The term matters after a node's log was replaced: it has
// then applied other entries up to the same index.
func (r *replica) waitFor(ctx context.Context, n notice) (halted error) {
	if !r.waitUntil(ctx, func() bool {
		halted = r.Halted() // read once: a node that has just healed may still be behind
		return halted != nil || r.position() >= n.index && r.State().Term() >= n.term
	}) {
		return ctx.Err()
	}
	return halted
}

// waitUntil waits for a condition of this replica, and reports false when ctx ends first.
func (r *replica) waitUntil(ctx context.Context, holds func() bool) bool {
	for !holds() {
		if moved := r.moved.Wait(); !holds() && !waitChange(ctx, moved, 0) {
			return false
		}
	}
	return true
}

// heard records how far a leader has committed.
func (r *replica) heard(n notice) { r.fresh.heard(time.Now(), n, r.State().Term(), r.position()) }

// asOf returns the latest time up to which the state is known to be complete.
func (r *replica) asOf() time.Time { return r.fresh.asOf(r.State().Term(), r.position()) }

// freshness tracks when a state had last caught up with the leader.
type freshness struct {
	mu     sync.Mutex
	caught time.Time // the state has all entries committed by then
	told   notice    // a later commit index of the leader, which the state has not reached
	toldAt time.Time // when the leader said so; zero for no notice
}

// heard records a leader's commit index, given the term and position of the
// state.
func (f *freshness) heard(now time.Time, n notice, term, position uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.settle(term, position)
	if f.toldAt.IsZero() || n.term > f.told.term {
		f.told, f.toldAt = n, now
	}
}

// asOf returns the latest time up to which a state with this term and position is
// complete.
func (f *freshness) asOf(term, position uint64) time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.settle(term, position)
	return f.caught
}

// settle checks whether the state has caught up with the last notice. It must
// also have an entry of that leader's term, because a new leader does not know
// how far the log is committed before it has committed an entry itself.
func (f *freshness) settle(term, position uint64) {
	if !f.toldAt.IsZero() && term >= f.told.term && position >= f.told.index {
		f.caught, f.toldAt = f.toldAt, time.Time{}
	}
}
