package insync

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/internal/slowness"
)

// Shard is what the leader of a shard knows at one moment. Stores are named by their numbers.
type Shard struct {
	Now    time.Time
	Memory Memory

	Self    uint64
	InSync  []uint64 // the stores that have every committed write
	Targets []uint64 // the stores that should have the shard, the intended leader first
	// Stores describes each store in InSync or Targets.
	Stores []Store
	// HasTargetWithoutStore is set if the shard is planned on a node that has no store. Targets omits that node.
	HasTargetWithoutStore bool
	MinInSync             int

	// Committed is the number of the last committed entry. If a later entry exists, Waits is set, and Awaited
	// lists the stores that lack it.
	Committed uint64
	Waits     bool
	Awaited   []uint64
	// Patience is how long an entry may wait for a silent store. It grows in a large, busy cluster.
	Patience time.Duration

	IsProvisional bool // the leader's replica is unchecked, so a better one may still take over
	IsJoining     bool // a join was proposed, and its outcome is unknown
	IsHandingOver bool // a hand-over was proposed, and writes wait for its outcome
	IsExhausted   bool // the epoch is running out of entry numbers
	HasUnsent     bool // a store still lacks entries, or a commit number that is due

	ExpectsSplit  bool // a split was announced a moment ago
	IsHeld        bool // writes are held for a split
	IsHoldOverdue bool // the split for which they are held has not come in time

	IsShuttingDown bool

	// RunsTurns says that a program is working on a message or an alarm, whose reply only this leader can commit.
	RunsTurns bool

	// MayHandOver and MayDrop are the pacing of planned moves, which all shards of the store share.
	MayHandOver bool
	MayDrop     bool
}

// Store is what the leader knows of one store, which may be its own.
type Store struct {
	Number uint64
	Node   string // empty if no node has the store any more
	// Silence is how long the store has left a call unanswered. For the leader's own store, it is how long its disk has.
	Silence time.Duration

	IsDown    bool // its node is declared down, or is not a member
	IsDrained bool // its node is drained, and may be about to stop
	IsBanned  bool // it was dropped recently for being unresponsive
	IsSlow    bool // it keeps taking much longer than its peers to acknowledge writes
	IsFull    bool // its disk is full, and the shard is stored on disk
	Streams   bool // it is a follower that gets new entries as they come, and needs no copy first
	MayJoin   bool // it is not in sync, and has caught up

	// IsUnsteady is set if it has lately lost the lead by repeated failures.
	IsUnsteady bool
	// IsReadmitted is set while it has asked to be in sync even if it is slow, as an erasure needs.
	IsReadmitted bool
}

// Memory is what one decision leaves for the next. A new epoch begins with only LeadsSince set.
type Memory struct {
	LeadsSince   time.Time
	JoinProposed time.Time
	// CatchUpBegan is when a store that should join was first seen streaming. It is zero after a join.
	CatchUpBegan time.Time
	// Paused is when writes last began to wait, so that another store can catch up with them.
	Paused time.Time
	// ExtraPause lengthens that pause, if a slow store has to catch up.
	ExtraPause time.Duration

	// WaitsSince is when entries began to wait behind the entry with the number Committed. It is zero while none waits.
	WaitsSince time.Time
	Committed  uint64
	// Stuck is an unresponsive node that cannot be dropped, so that writes would wait for it in vain. It is empty if there is none.
	Stuck string
}

// PausesWrites reports whether new writes have to wait for a store to catch up.
func (m *Memory) PausesWrites(now time.Time) bool { return now.Sub(m.Paused) < pause+m.ExtraPause }

// Successor returns the store that should lead if this one shuts down, or 0 if none can.
func (s *Shard) Successor() uint64 {
	return s.firstInSync(func(o Store) bool { return o.Number != s.Self && !o.IsDown && !o.IsBanned })
}

// firstInSync returns the first in-sync store that matches, or 0.
func (s *Shard) firstInSync(matches func(Store) bool) uint64 {
	for _, number := range s.InSync {
		if matches(s.store(number)) {
			return number
		}
	}
	return 0
}

func (s *Shard) store(number uint64) Store {
	for i := range s.Stores {
		if s.Stores[i].Number == number {
			return s.Stores[i]
		}
	}
	return Store{Number: number}
}

// hasSpare reports whether a store can be dropped without stopping writes.
func (s *Shard) hasSpare() bool { return len(s.InSync) > s.MinInSync }

// lacksTarget reports whether a planned replica is not in sync yet, and is not left out for being slow.
func (s *Shard) lacksTarget() bool {
	isMissing := func(number uint64) bool { return !slices.Contains(s.InSync, number) && !s.avoidsSlow(s.store(number)) }
	return s.HasTargetWithoutStore || slices.ContainsFunc(s.Targets, isMissing)
}

// isAsPlanned reports whether the first target leads, and as many stores are in sync as are planned.
func (s *Shard) isAsPlanned() bool {
	return slices.Index(s.Targets, s.Self) == 0 && len(s.InSync) >= len(s.Targets)
}

// fullInSync returns the last in-sync store whose disk is full, or 0, and whether the other stores are enough for writes.
func (s *Shard) fullInSync() (full uint64, othersSuffice bool) {
	others := len(s.InSync)
	for _, number := range s.InSync {
		if s.store(number).IsFull {
			full = number
			others--
		}
	}
	return full, others >= s.MinInSync
}

// avoidsFull reports whether a store's disk is full, and the shard can do without it.
func (s *Shard) avoidsFull(o Store) bool {
	if !o.IsFull {
		return false
	}

	_, othersSuffice := s.fullInSync()
	return othersSuffice
}

// avoidsSlow reports whether a store is slow, and the shard can do without it. A store that lacks a copy is not avoided,
// because it could not stand in for another. Nor is one for which a drain waits.
func (s *Shard) avoidsSlow(o Store) bool {
	hasCopy := o.Streams || slices.Contains(s.InSync, o.Number)
	if !o.IsSlow || !hasCopy || s.hasDrainedTargetBeside(o) {
		return false
	}

	sound := 0
	for _, number := range s.InSync {
		if s.isSound(s.store(number)) {
			sound++
		}
	}
	return sound >= slowness.CopiesBeside(s.MinInSync)
}

// hasDrainedTargetBeside reports whether another store keeps the shard on a drained node, because no node can take it.
// That drain ends only when all other targets are in sync.
func (s *Shard) hasDrainedTargetBeside(o Store) bool {
	return slices.ContainsFunc(s.Targets, func(number uint64) bool { return number != o.Number && s.store(number).IsDrained })
}

// leavesOut reports whether a store should be out of sync for being slow.
func (s *Shard) leavesOut(o Store) bool { return s.avoidsSlow(o) && !o.IsReadmitted }

// isSound reports whether a store acknowledges writes quickly, and is meant to keep the shard.
func (s *Shard) isSound(o Store) bool {
	isFaulty := o.IsSlow || o.IsFull || o.IsDown || o.isSilentFor(s.Patience) || o.Node == s.Memory.Stuck
	return !isFaulty && slices.Contains(s.Targets, o.Number)
}

// patienceWith returns how long an entry may wait for a store. A slow follower is in sync only because it is needed.
func (s *Shard) patienceWith(o Store) time.Duration {
	if o.IsSlow && o.Number != s.Self {
		return s.Patience + slowAllowance
	}
	return s.Patience
}

// needsStandby reports whether a drop would leave too few copies, and a slow store could join first. That store has got
// the writes, so it usually joins in a moment.
func (s *Shard) needsStandby() bool {
	return len(s.InSync) <= slowness.CopiesBeside(s.MinInSync) && slices.ContainsFunc(s.Stores, func(o Store) bool {
		return o.IsSlow && !o.IsDown && !o.IsFull && !slices.Contains(s.InSync, o.Number)
	})
}

// intendedLeader returns the first target that is not left out for being slow, or 0.
func (s *Shard) intendedLeader() uint64 {
	for _, number := range s.Targets {
		if !s.avoidsSlow(s.store(number)) {
			return number
		}
	}
	return 0
}

// isSilentFor reports whether a store has been silent for longer than a limit. A store without a node always has.
func (o Store) isSilentFor(limit time.Duration) bool { return o.Node == "" || o.Silence > limit }
