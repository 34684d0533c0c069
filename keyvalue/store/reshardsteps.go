package store

import (
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// The steps of a switch, which the cluster's leader asks of the stores in this order.
const (
	stepReport      = "report"
	stepHoldSources = "hold"
	stepSealTargets = "seal"
	stepAwaitWrites = "await"
	// stepEndHolds follows any step that has failed.
	stepEndHolds = "release"
)

type stepRequest struct {
	Step       string `json:"step"`
	Keyspace   uint64 `json:"keyspace"`
	Generation uint64 `json:"generation"`
	// Ends, by source, are what the targets must have before they are sealed.
	Ends map[int]sourceEnd `json:"ends,omitempty"`
}

// sourceEnd is the last write of a source that is held.
type sourceEnd struct {
	Committed replica.Number `json:"committed"`
	Loss      uint64         `json:"loss,omitempty"`
}

// stepResult is about the shards that a store leads by the state with the revision Seen.
type stepResult struct {
	Seen uint64            `json:"seen"`
	Ends map[int]sourceEnd `json:"ends,omitempty"`
	// SourceKeys and TargetKeys count the values of both sides, and Current the targets that have caught up.
	SourceKeys int64 `json:"sourceKeys,omitempty"`
	TargetKeys int64 `json:"targetKeys,omitempty"`
	Current    int   `json:"current,omitempty"`
}

func (s *Store) serveReshard(ctx context.Context, q stepRequest) (stepResult, error) {
	e := s.engine.Load()
	if e == nil {
		return stepResult{}, errClosed()
	}

	ctx, cancel := context.WithTimeout(ctx, holdTimeout)
	defer cancel()
	return e.resharder.step(ctx, q)
}

func (r *resharder) step(ctx context.Context, q stepRequest) (result stepResult, err error) {
	switch q.Step {
	case stepAwaitWrites:
		return result, until(ctx, "the new shards do not take writes yet", func() bool { return r.takesWritesIn(q) })
	case stepEndHolds:
		r.expireHolds(q)
		return result, nil
	}

	st := r.e.seen.Load() // before any shard is held: what changes later ends the hold
	k, layout, err := reshardIn(st, q.Keyspace, q.Generation)
	if err != nil {
		return result, err
	}
	sources, hasSources := r.ledIn(st, k, k.IsReshardSource)
	targets, hasTargets := r.ledIn(st, layout, k.Reshard.Fills)
	if !hasSources || !hasTargets {
		return result, errShardsChange()
	}

	switch q.Step {
	case stepHoldSources:
		result.Ends, err = r.holdSources(ctx, sources)
	case stepSealTargets:
		err = r.sealTargets(ctx, targets, q.Ends)
	}

	result.Seen = st.Revision()
	result.count(sources, targets)
	return result, err
}

func errShardsChange() error {
	return fsm.Errorf(fsm.Unavailable, "", "", "the leaders of its shards are changing")
}

// ledIn returns those of some shards that this store leads in a state, and false if it has deleted one since.
func (r *resharder) ledIn(st *fsm.State, k *fsm.Keyspace, isWanted func(shard int) bool) (list []*shard, hasAll bool) {
	for n, row := range st.ReplicasOf(k.Name) {
		if row.Leader == r.e.number && isWanted(n) {
			list = append(list, r.e.shard(replica.IDOf(k, n)))
		}
	}
	return list, !slices.Contains(list, nil)
}

func (r *stepResult) count(sources, targets []*shard) {
	for _, s := range sources {
		s.mu.Lock()
		r.SourceKeys += int64(s.Values())
		s.mu.Unlock()
	}

	for _, s := range targets {
		s.mu.Lock()
		r.TargetKeys += int64(s.Values())
		if s.cohort != nil && s.cohort.isCurrent.Load() && !s.Held() {
			r.Current++
		}
		s.mu.Unlock()
	}
}

// until returns when a condition holds, or an error with a reason when ctx ends.
func until(ctx context.Context, reason string, holds func() bool) error {
	for !holds() {
		if !async.Sleep(ctx, heldPause) {
			return fsm.Errorf(fsm.Unavailable, "", "", "%s", reason)
		}
	}
	return nil
}

// holdSources pauses the writes to shards, and returns their last numbers once those are committed.
func (r *resharder) holdSources(ctx context.Context, sources []*shard) (map[int]sourceEnd, error) {
	ends := map[int]sourceEnd{}
	now := time.Now()

	return ends, until(ctx, "the store has uncommitted writes", func() bool {
		isDone := true
		for _, s := range sources {
			s.mu.Lock()
			isCommitted := s.isReshardSource() && r.e.hold(s, now)
			committed, _ := s.Position()
			ends[s.number] = sourceEnd{committed, s.Loss()}
			s.mu.Unlock()

			isDone = isDone && isCommitted
		}
		return isDone
	})
}

// sealTargets returns when shards have committed all that their sources have, and take no more.
func (r *resharder) sealTargets(ctx context.Context, targets []*shard, ends map[int]sourceEnd) error {
	byCohort := map[*cohort][]*shard{}
	for _, s := range targets {
		s.mu.Lock()
		byCohort[s.cohort] = append(byCohort[s.cohort], s)
		s.mu.Unlock()
	}
	if len(byCohort[nil]) > 0 {
		return errShardsChange()
	}

	for c, own := range byCohort {
		if err := c.seal(ctx, own, ends); err != nil {
			return err
		}
	}

	err := until(ctx, "the copy has uncommitted writes", func() bool {
		return !anyShard(targets, func(s *shard) bool { return s.Held() && s.Waits() })
	})

	// A hold that has ended meanwhile is not renewed. Its row has changed, which keeps the switch off.
	if err == nil && anyShard(targets, func(s *shard) bool { return !s.Held() || s.Waits() }) {
		return errShardsChange()
	}
	return err
}

// anyShard reports whether a condition holds for one of some shards. It is tested with the shard's lock.
func anyShard(shards []*shard, holds func(*shard) bool) bool {
	return slices.ContainsFunc(shards, func(s *shard) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return holds(s)
	})
}

// seal pulls up to the ends of the sources, and holds some of the cohort's targets.
func (c *cohort) seal(ctx context.Context, shards []*shard, ends map[int]sourceEnd) error {
	if !c.take(ctx) {
		return fsm.Errorf(fsm.Unavailable, "", "", "the copy is busy")
	}
	defer func() { <-c.turn }()

	lacksWrites := func(s *source) bool {
		end, isHeld := ends[s.number]
		return !isHeld || !s.cursor.Reaches(end.Committed, end.Loss)
	}
	err := until(ctx, "the copy has not caught up", func() bool {
		if slices.ContainsFunc(c.sources, lacksWrites) {
			c.pullAll(c.e.ctx, 0) // a write that ends with the request would cost its target's whole copy
		}
		return !slices.ContainsFunc(c.sources, lacksWrites)
	})
	if err != nil {
		return err
	}

	now := time.Now()
	for _, s := range shards {
		s.mu.Lock()
		t, isOwn := c.targets[s.number]
		isIntact := isOwn && t.isIntact()
		if isIntact {
			c.e.hold(s, now)
		}
		s.mu.Unlock()

		if !isIntact {
			return errShardsChange()
		}
	}
	return nil
}

// expireHolds has the holds of a reshard time out now. Writes go on only when [tender] has changed the shards' rows,
// which keeps the switch off, so this is safe at any time.
func (r *resharder) expireHolds(q stepRequest) {
	r.e.each(func(s *shard) {
		if s.id.Keyspace == q.Keyspace && s.Held() {
			s.held = time.Time{}
		}
	})
}

// takesWritesIn reports whether this store has seen a switch, and each new shard that it leads sends writes to its replicas.
func (r *resharder) takesWritesIn(q stepRequest) bool {
	k := keyspaceWithID(r.e.seen.Load(), q.Keyspace)
	if k == nil || k.Generation < q.Generation {
		return false
	}

	takesWrites := true
	r.e.each(func(s *shard) {
		isWaitedFor := func(store uint64) bool { return store != r.e.number && !s.Streams(store) }
		if s.id.Generation == q.Generation && s.Leads() && slices.ContainsFunc(s.Row().InSync, isWaitedFor) {
			takesWrites = false
		}
	})
	return takesWrites
}
