package store

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding"
)

// placementPatience is how long a store waits for a plan while the cluster has a leader. That is three
// of the coordinator's periodic passes: a leader of another release may never make the expected plan.
const placementPatience = 30 * time.Second

// placementBackoff is the pause between two checks for that plan.
var placementBackoff = async.Backoff{First: 50 * time.Millisecond, Max: time.Second}

// readiness tracks whether the store has received its shards since it was opened. See ADR 100.
type readiness struct {
	e *engine

	caughtUp atomic.Bool // see [Store.CaughtUp]; it is never cleared
	// placed and placedInMemory are set by [readiness.trackPlacement].
	placed, placedInMemory atomic.Bool
	silentSeconds          atomic.Int64 // see [readiness.countSilence]
}

// CaughtUp reports whether the store has had all shards that plans have given it since it opened. Until then the next node must
// not be restarted: it may be the last one with some data. Shards that the store cannot get do not count.
func (s *Store) CaughtUp() bool {
	e := s.engine.Load()
	if e == nil {
		return s.cannotTakePart()
	}
	return e.readiness.isCaughtUp()
}

func (rd *readiness) isCaughtUp() bool {
	if rd.caughtUp.Load() {
		return true
	}

	isPlaced, isPlacedInMemory := rd.placed.Load(), rd.placedInMemory.Load() // before the state is read, so that the state has the plan
	st := rd.e.cluster.State()
	self, isRegistered := st.Nodes.Get(rd.e.node)
	if !isRegistered {
		return false
	}

	isAnyMissing, isAnyObtainable := rd.missingShards(st, self)
	switch {
	case isAnyObtainable && !rd.isCopyingStalled():
		return false
	case !isPlaced: // it gets no further shards until the drain or the fault ends
		return self.Drained() || (isPlacedInMemory && hasDiskFault(self))
	case isAnyMissing || rd.isDiskUnfit(self): // not kept, because the obstacle may end
		return true
	}

	rd.caughtUp.Store(true)
	return true
}

// cannotTakePart reports whether a store that is not open has never had shards, and is not about to get any.
func (s *Store) cannotTakePart() bool {
	st := s.cfg.Cluster.State()
	_, wasAttached := st.StoreOn(s.cfg.Node)
	return !wasAttached && s.Failure() != nil
}

// missingShards reports whether this store lacks any shard that is planned for it, and whether one of them
// has both a source and a place here.
func (rd *readiness) missingShards(st *fsm.State, self *fsm.Node) (isAnyMissing, isAnyObtainable bool) {
	sources := map[uint64]bool{}
	for _, store := range st.Stores.All() {
		n, exists := st.Nodes.Get(store.Node)
		sources[store.Number] = exists && n.State != fsm.NodeStateDown && !isOutOfService(n)
	}
	isSource := func(store uint64) bool { return sources[store] }

	for name, k := range st.Keyspaces.All() {
		hasPlace := k.InMemory || !rd.isDiskUnfit(self)
		for _, r := range st.ReplicasOf(name) {
			if !slices.Contains(r.Target, rd.e.node) || slices.Contains(r.InSync, rd.e.number) {
				continue
			}
			if hasPlace && slices.ContainsFunc(r.InSync, isSource) {
				return true, true
			}
			isAnyMissing = true
		}
	}
	return isAnyMissing, false
}

// isDiskUnfit reports whether the store's disk accepts no further shards.
func (rd *readiness) isDiskUnfit(self *fsm.Node) bool {
	return hasDiskFault(self) || rd.e.space.refusesCopies.Load()
}

// isOutOfService reports whether a node has a condition under which its store serves nothing. For the node of
// an open store that follows the log, the fault is over: a condition outlasts its fault by some seconds.
func isOutOfService(n *fsm.Node) bool {
	_, has := n.Condition(fsm.ConditionStoreDamaged, fsm.ConditionStoreClosed, fsm.ConditionLogNotApplied)
	return has
}

// hasDiskFault reports whether a node that serves gets only shards that are kept in memory.
func hasDiskFault(n *fsm.Node) bool {
	_, has := n.ReplicaObstacle(&fsm.Keyspace{})
	return has && !isOutOfService(n)
}

// trackPlacement sets [readiness.placed] once the plans have considered this store. A node that was down is in no plan,
// so until then it seems to lack nothing. Plans that are made during a fault of its disk count only for keyspaces in memory.
func (rd *readiness) trackPlacement(ctx context.Context, memory sharding.MemoryReporter) {
	for self := rd.awaitPlacement(ctx, memory); self != nil; self = rd.awaitPlacement(ctx, memory) {
		rd.placedInMemory.Store(true)
		if !hasDiskFault(self) {
			rd.placed.Store(true)
			return
		}

		for self != nil && hasDiskFault(self) {
			if !async.Sleep(ctx, placementBackoff.Max) {
				return
			}
			self, _ = rd.e.cluster.State().Nodes.Get(rd.e.node)
		}
	}
}

// awaitPlacement returns the node's row for which the plans are complete, or nil when ctx ends. The leader
// records nothing when no plan changes, and therefore the store computes the leader's plan itself.
func (rd *readiness) awaitPlacement(ctx context.Context, memory sharding.MemoryReporter) *fsm.Node {
	planner := sharding.NewCoordinator(rd.e.cluster, rd.e.log)
	planner.LimitByMemory(memory)

	since := time.Now()
	for pause := placementBackoff.First; ; pause = placementBackoff.Next(pause) {
		st := rd.e.cluster.State()
		self, isRegistered := st.Nodes.Get(rd.e.node)
		isEligible := isRegistered && self.State == fsm.NodeStateReady

		switch {
		case isEligible && !isOutOfService(self) && planner.HasPlaced(ctx, st, rd.e.node):
			return self
		case !isEligible || rd.e.follows(ctx) != nil: // no plan can be expected
			since = time.Now()
		case time.Since(since) > placementPatience:
			rd.e.log.Warn("the leader has not planned the expected shards for this node; no longer waiting for them", "waited", placementPatience)
			return self
		}

		if !async.Sleep(ctx, pause) {
			return nil
		}
	}
}
