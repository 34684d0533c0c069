package insync

import (
	"cmp"
	"slices"
	"time"
)

const (
	// MinPatience is how long an entry waits for a silent store in a small or idle cluster. Writes are never paused
	// for a store that has been silent for longer.
	MinPatience = 500 * time.Millisecond
	// maxStandstill is how long an entry waits for a store that responds but does not accept it, because its state is behind.
	maxStandstill = 2 * time.Second
	// proposalTimeout is the time after which a proposed join counts as lost.
	proposalTimeout = 2 * time.Second
	// pause is how long writes wait for a store to catch up, and pauseEvery is the least time between two pauses.
	pause      = 150 * time.Millisecond
	pauseEvery = time.Second
	// slowAllowance is how much longer writes wait for a slow store. It may need two syncs, each of up to MinPatience.
	slowAllowance = 2 * MinPatience
	// leadsAtLeast is how long a store leads before a planned hand-over. The intended leader may just have been unreachable.
	leadsAtLeast = 2 * time.Second
)

// Action is a kind of change that the leader proposes to the cluster.
type Action uint8

// The actions.
const (
	None  Action = iota
	Renew        // give the shard a new version, which voids older proposals and ends a hold
	Join         // add the store to the in-sync set
	Drop         // remove the store from the in-sync set
	Lead         // let the store lead, in a new epoch
)

// Decision is at most one change to propose, and the effects that the leader applies at once.
type Decision struct {
	Action Action
	Store  uint64 // the subject of Join, Drop and Lead

	// Memory replaces the shard's memory. Writes are paused through it.
	Memory Memory

	Bans            bool // keep the dropped store out of all shards for a while
	EndsProvisional bool // make the leader's unchecked replica the shard's
	Rests           bool // skip the shard until something changes
	// UsesHandOver and UsesDrop count against the pacing of planned moves.
	UsesHandOver bool
	UsesDrop     bool
}

// Decide returns the next step from the stores that are in sync to the stores that should be. It does not change s.
//
// The cases are the priorities, the highest first. Each reports whether it has settled the decision, which may be to
// wait. One that has not may still have updated the memory, for example to pause writes.
func Decide(s *Shard) Decision {
	d := decider{shard: s, Memory: s.Memory}
	d.Memory.Stuck = ""

	switch {
	// The in-sync set must not change while an earlier question is open.
	case d.awaitCheck():
	case d.awaitJoin():

	// Writes that are failing or waiting come before anything planned.
	case d.leaveFullDisk():
	case d.leaveUnresponsive():
	case d.handOverForShutdown():

	// A split holds writes, and any other change would make it start again.
	case d.dropAbsentForSplit():
	case d.awaitSplit():

	// A slow follower would keep the writes from draining in the pauses of a move.
	case d.dropSlow():

	// A move adds the new replica, then changes the leader, and drops the old replica last.
	case d.joinTarget():
	case d.renewEpoch():
	case d.awaitTargets():
	case d.handOverToTarget():
	case d.dropSurplus():

	default:
		d.Rests = !s.HasUnsent && s.isAsPlanned() // a slow store may become fast, or needed
	}
	return d.Decision
}

// decider is a decision in the making.
type decider struct {
	Decision
	shard *Shard
}

// awaitCheck keeps all stores in sync while the leader is provisional, so that one with a better replica can still lead.
// If the leader alone is enough for writes, a write or a split ends the wait.
func (d *decider) awaitCheck() bool {
	s := d.shard
	if !s.IsProvisional {
		return false
	}

	isNeeded := s.Waits || s.IsHeld || s.ExpectsSplit
	d.EndsProvisional = s.MinInSync == 1 && isNeeded
	d.Memory.Stuck = s.Memory.Stuck
	return true
}

// awaitJoin waits for the outcome of a proposed join. If the proposal seems lost, a new version settles it.
func (d *decider) awaitJoin() bool {
	s := d.shard
	if !s.IsJoining {
		return false
	}

	if s.Now.Sub(d.Memory.JoinProposed) > proposalTimeout {
		d.Action = Renew
	}
	d.Memory.Stuck = s.Memory.Stuck
	return true
}

// leaveFullDisk drops a follower whose disk is full, or hands the shard over if the leader's is.
func (d *decider) leaveFullDisk() bool {
	s := d.shard
	full, othersSuffice := s.fullInSync()
	if full == 0 || !othersSuffice {
		return false
	}
	if full != s.Self {
		return d.propose(Drop, full)
	}

	next := s.firstInSync(func(o Store) bool { return !o.IsFull && o.Streams })
	if next == 0 {
		return false
	}
	d.pauseWrites()
	return d.handOverIfDrained(next) // until then, an unresponsive store may have to be dropped
}

// leaveUnresponsive drops and bans a follower for which an entry has waited too long. If the entry waits for the
// leader's own disk, another store takes over at once, because a pause would not drain the writes.
func (d *decider) leaveUnresponsive() bool {
	s := d.shard
	standsStill := d.trackStandstill() > max(s.Patience, maxStandstill)

	for _, number := range s.Awaited {
		awaited := s.store(number)
		isSelf := number == s.Self
		isDetached := awaited.Node == "" && !isSelf
		if awaited.Silence <= s.patienceWith(awaited) && !isDetached && !standsStill {
			continue
		}

		switch {
		case isSelf:
			if next := s.firstInSync(func(o Store) bool { return o.Number != s.Self && !o.IsBanned }); next != 0 {
				return d.propose(Lead, next)
			}
		case s.needsStandby() && !standsStill: // it is about to join, so new writes neither fail nor get a single copy
		case s.hasSpare():
			d.Bans = true
			return d.propose(Drop, number)
		default:
			d.Memory.Stuck = cmp.Or(awaited.Node, "a removed node")
		}
	}
	return false
}

// trackStandstill returns how long entries have waited without a commit. Idle time between writes does not count.
func (d *decider) trackStandstill() time.Duration {
	s, m := d.shard, &d.Memory
	if !s.Waits {
		m.WaitsSince = time.Time{}
		return 0
	}

	if s.Committed != m.Committed || m.WaitsSince.IsZero() {
		m.Committed = s.Committed
		m.WaitsSince = s.Now
	}
	return s.Now.Sub(m.WaitsSince)
}

// handOverForShutdown passes the shard on when the node shuts down. Such a node begins nothing else.
func (d *decider) handOverForShutdown() bool {
	if !d.shard.IsShuttingDown {
		return false
	}

	if next := d.shard.Successor(); next != 0 {
		d.pauseWrites()
		d.handOverIfDrained(next)
	}
	return true
}

// dropAbsentForSplit lets a split go on without a silent follower that has had no copy from this leader, as a write would.
func (d *decider) dropAbsentForSplit() bool {
	s := d.shard
	if !s.ExpectsSplit || !s.hasSpare() {
		return false
	}

	absent := s.firstInSync(func(o Store) bool { return o.Number != s.Self && !o.Streams && o.isSilentFor(s.Patience) })
	return absent != 0 && d.propose(Drop, absent)
}

// awaitSplit changes nothing while writes are held for a split. If the split is overdue, a new version cancels it.
func (d *decider) awaitSplit() bool {
	if !d.shard.IsHeld {
		return false
	}

	if d.shard.IsHoldOverdue {
		d.Action = Renew
	}
	return true
}

// dropSlow drops a slow follower that the shard can do without. It stays a target, and so goes on getting the writes.
func (d *decider) dropSlow() bool {
	s := d.shard
	slow := s.firstInSync(func(o Store) bool { return o.Number != s.Self && s.leavesOut(o) })
	return slow != 0 && d.propose(Drop, slow)
}

// joinTarget adds the first target that has caught up. A banned, full or slow store joins only if the shard needs it.
func (d *decider) joinTarget() bool {
	s := d.shard
	for _, number := range s.Targets {
		if slices.Contains(s.InSync, number) {
			continue
		}
		target := s.store(number)
		isBanned := target.IsBanned && s.hasSpare() && !target.IsSlow // leavesOut knows better when a slow store is needed
		if isBanned || s.avoidsFull(target) || s.leavesOut(target) {
			continue
		}

		if target.MayJoin {
			d.Memory.JoinProposed = s.Now
			d.Memory.CatchUpBegan = time.Time{}
			d.Memory.ExtraPause = 0
			return d.propose(Join, number)
		}
		d.helpCatchUp(target)
	}
	return false
}

// helpCatchUp pauses writes for a store that responds, but stays behind them. No pause is long enough for a slow store's copy.
func (d *decider) helpCatchUp(target Store) {
	if target.isSilentFor(MinPatience) || (target.IsSlow && !target.Streams) {
		return
	}

	m, now := &d.Memory, d.shard.Now
	if m.CatchUpBegan.IsZero() && target.Streams {
		m.CatchUpBegan = now
	}
	if !m.CatchUpBegan.IsZero() && now.Sub(m.CatchUpBegan) > pauseEvery {
		d.pauseWritesFor(target)
	}
}

// renewEpoch appoints the leader again before its epoch runs out of entry numbers.
func (d *decider) renewEpoch() bool {
	return d.shard.IsExhausted && d.propose(Lead, d.shard.Self)
}

// awaitTargets keeps the leader and the old replicas until all targets are in sync. Meanwhile it drops only a store
// that no node has any more. A shard without targets stays as it is.
func (d *decider) awaitTargets() bool {
	s := d.shard
	if !s.lacksTarget() {
		return len(s.Targets) == 0
	}

	detached := s.firstInSync(func(o Store) bool { return o.Number != s.Self && o.Node == "" })
	if detached != 0 && s.hasSpare() {
		d.propose(Drop, detached)
	}
	return true
}

// handOverToTarget passes the shard to the intended leader, once that store has responded in this epoch.
func (d *decider) handOverToTarget() bool {
	s := d.shard
	next := s.store(s.intendedLeader())
	if next.Number == 0 || next.Number == s.Self {
		return false
	}

	isFit := next.Streams && !next.isSilentFor(MinPatience) && !s.avoidsFull(next)
	mayWait := len(s.InSync) == len(s.Targets) // no replica waits to be dropped
	if !isFit || (next.IsUnsteady && mayWait) || s.Now.Sub(d.Memory.LeadsSince) < leadsAtLeast {
		return true
	}

	self := s.store(s.Self)
	if couldStay := slices.Contains(s.Targets, s.Self) && !self.IsDrained && !s.avoidsSlow(self); couldStay && s.RunsTurns {
		return true
	}

	if d.mayPause() && s.MayHandOver {
		d.UsesHandOver = true
		d.pauseWrites()
	}
	d.handOverIfDrained(next.Number)
	return true
}

// dropSurplus ends a move: it drops a store that is not a target.
func (d *decider) dropSurplus() bool {
	s := d.shard
	surplus := s.firstInSync(func(o Store) bool { return !slices.Contains(s.Targets, o.Number) })
	if surplus == 0 {
		return false
	}

	if s.hasSpare() && s.MayDrop {
		d.UsesDrop = true
		d.propose(Drop, surplus)
	}
	return true
}

// propose sets the change, and returns true because a change settles the decision.
func (d *decider) propose(action Action, store uint64) bool {
	d.Action = action
	d.Store = store
	return true
}

// handOverIfDrained proposes another leader if new writes wait and all earlier ones are committed. Otherwise the change
// would leave the outcome of a write unknown.
func (d *decider) handOverIfDrained(next uint64) bool {
	s := d.shard
	isPaused := s.IsHeld || s.IsHandingOver || d.Memory.PausesWrites(s.Now)
	return isPaused && !s.Waits && d.propose(Lead, next)
}

// pauseWrites makes new writes wait until the leader can have committed the earlier ones.
func (d *decider) pauseWrites() { d.pauseWritesFor(d.shard.store(d.shard.Self)) }

// pauseWritesFor makes new writes wait for a store for a moment, unless they did so recently.
func (d *decider) pauseWritesFor(awaited Store) {
	if !d.mayPause() {
		return
	}

	d.Memory.Paused = d.shard.Now
	d.Memory.ExtraPause = 0
	if awaited.IsSlow {
		d.Memory.ExtraPause = slowAllowance
	}
}

func (d *decider) mayPause() bool {
	return d.shard.Now.Sub(d.Memory.Paused) > pauseEvery+d.Memory.ExtraPause
}
