package store

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/replica"
)

const (
	tendEvery = 50 * time.Millisecond
	// patience is how long an entry waits for a store before that leaves those in sync.
	patience = 500 * time.Millisecond
	// maxStandstill is the same for a store that answers and does not take the entry: its state is behind.
	maxStandstill = 2 * time.Second
	// proposalTimeout is after how long a proposal to join counts as lost.
	proposalTimeout = 2 * time.Second
	// pause is how long writes wait at most, and pauseEvery the time between two pauses.
	pause      = 150 * time.Millisecond
	pauseEvery = time.Second
	// maxHandOver bounds the longer pause while the cluster records a shard's next leader.
	maxHandOver = time.Second
	// leadsAtLeast is how long a store leads before it hands over to the one that should lead: that
	// one may have been out of reach.
	leadsAtLeast = 2 * time.Second
	// A store that was too slow stays out for this time, and twice as long each further time.
	minBan = 10 * time.Second
	maxBan = 10 * time.Minute
)

// banned is a store that was too slow.
type banned struct {
	until time.Time
	last  time.Duration
}

// progress is what [engine.tend] knows of a shard that is led here.
type progress struct {
	epoch    uint64
	since    time.Time // when the epoch began here
	proposed time.Time // when a store was last proposed to join
	streams  time.Time // since when one that is to join gets new entries
	// paused is when writes began to wait, so that another store can catch up, and join or lead.
	paused time.Time
	// handOver is the proposal of another leader, for whose outcome writes wait.
	handOver handOver
	// committed is how far the entries were committed, and moved since when others have waited behind
	// them; it is zero while none waits.
	committed replica.Number
	moved     time.Time
	// stuck is a node for which writes would wait in vain; "" for none.
	stuck string
}

// tend does what the leaders of shards have to do for the set of those in sync, until ctx ends.
func (e *engine) tend(ctx context.Context) {
	ctx = fsm.WithActor(ctx, "store of "+e.node)
	tick := time.NewTicker(tendEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-e.ready:
		case <-ctx.Done():
			return
		}
		e.mu.RLock()
		list := make([]*shard, 0, len(e.active))
		for s := range e.active {
			list = append(list, s)
		}
		e.mu.RUnlock()
		st := e.seen.Load()
		changes := map[uint64][]fsm.ReplicaChange{}
		var handedOver []*shard
		e.moves.beginPass(time.Now())
		for _, s := range list {
			s.mu.Lock()
			if c, due := e.nextChange(st, s); due {
				c.Shard = s.number
				changes[s.keyspace.ID] = append(changes[s.keyspace.ID], c)
				if s.beginHandOver(c) {
					handedOver = append(handedOver, s)
				}
			}
			s.mu.Unlock()
		}
		e.propose(ctx, st, changes)
		e.endFailedHandOvers(handedOver)

		if len(list) == 0 {
			e.awaitActive(ctx, tick)
		}
	}
}

// awaitActive stops the ticker until a shard has something to do, or ctx ends.
func (e *engine) awaitActive(ctx context.Context, tick *time.Ticker) {
	tick.Stop()
	defer tick.Reset(tendEvery)

	select {
	case <-e.activated:
	case <-ctx.Done():
	}
}

// propose has the cluster change who has shards, by keyspace.
func (e *engine) propose(ctx context.Context, st *fsm.State, changes map[uint64][]fsm.ReplicaChange) {
	for name, k := range st.Keyspaces.All() {
		if len(changes[k.ID]) == 0 || k.ID == 0 {
			continue
		}
		due := e.withoutDeadLeaders(ctx, st, changes[k.ID])
		if len(due) == 0 {
			continue
		}
		_, err := e.cluster.Propose(ctx, fsm.ChangeReplicas{Keyspace: name, By: e.number, Changes: due})
		if err != nil && ctx.Err() == nil {
			e.log.Debug("cannot change replicas yet", "keyspace", name, "error", err)
		}
	}
}

// withoutDeadLeaders drops the changes by which a store would lead that does not answer, or that is about to stop.
func (e *engine) withoutDeadLeaders(ctx context.Context, st *fsm.State, changes []fsm.ReplicaChange) []fsm.ReplicaChange {
	serves := map[uint64]bool{0: true, e.number: true}
	return slices.DeleteFunc(changes, func(c fsm.ReplicaChange) bool {
		if _, known := serves[c.Lead]; !known {
			serves[c.Lead] = serving(ctx, e.cluster, st.NodeWith(c.Lead))
		}
		return !serves[c.Lead]
	})
}

// nextChange returns the next step from the stores that are in sync to those that should be. The
// caller has the shard's lock.
func (e *engine) nextChange(st *fsm.State, s *shard) (c fsm.ReplicaChange, due bool) {
	row, targets := s.Row(), s.Targets()
	if !s.Leads() {
		e.rest(s)
		return c, false
	}
	busy := e.sendMissing(st, s)
	now := time.Now()
	if s.progress.epoch != row.Epoch {
		s.progress = progress{epoch: row.Epoch, since: now}
	}
	c = fsm.ReplicaChange{Shard: s.number, Version: row.Version}
	if s.IsProvisional() { // its witnesses stay in sync, so that a better one can still lead
		if s.keyspace.MinInSync == 1 && (s.Waits() || s.Held() || s.expectsSplit(now)) { // it can serve only without them
			s.EndProvisional()
		}
		return c, false
	}
	if s.Joining() {
		return c, now.Sub(s.progress.proposed) > proposalTimeout
	}
	spare := len(row.InSync) > s.keyspace.MinInSync
	s.progress.stuck = ""
	if e.cluster.State().Level() >= fsm.LevelOperations { // before that, others do not hear of a full disk, and hand the shard back
		if leave, due := e.leaveFullDisk(s, c, now); due {
			return leave, true
		}
	}
	for _, number := range e.unresponsive(st, s, now) {
		switch {
		case number == e.number: // another disk may be quicker
			if to := slices.IndexFunc(row.InSync, func(o uint64) bool { return o != number && !e.isBanned(o) }); to >= 0 {
				c.Lead = row.InSync[to]
				return c, true
			}
		case spare:
			e.ban(number)
			c.Drop = number
			return c, true
		default:
			s.progress.stuck = cmp.Or(st.NodeWith(number), "a removed node")
		}
	}
	if e.leaving.Load() {
		if c.Lead = e.successor(s); c.Lead == 0 {
			return c, false
		}
		s.pauseWrites(now)
		return c, s.writesPaused() && !s.Waits()
	}
	if spare && s.expectsSplit(now) { // a split goes on without a silent follower, as a write does
		if c.Drop = e.absentFollower(st, s, now); c.Drop != 0 {
			return c, true
		}
	}
	if s.Held() { // the split comes first; if it does not come, a new version of the shard keeps it off
		return c, now.Sub(s.held) > holdTimeout
	}
	if join, may, missing := e.nextJoin(s, spare, now); may {
		return join, true
	} else if missing && !s.Exhausted() {
		return e.dropDetached(st, s, c, spare)
	}
	return e.finishMove(s, c, targets, spare, busy, now)
}

// nextJoin returns the change by which a store joins that should have the shard, and whether one is missing.
func (e *engine) nextJoin(s *shard, spare bool, now time.Time) (join fsm.ReplicaChange, may, missing bool) {
	row, targets := s.Row(), s.Targets()
	missing = len(targets) < len(row.Target)
	for _, number := range targets {
		if slices.Contains(row.InSync, number) {
			continue
		}
		missing = true
		if (e.isBanned(number) && spare) || e.goesOnWithout(s, number) {
			continue
		}
		if join, may := s.Join(number); may {
			s.progress.proposed, s.progress.streams = now, time.Time{}
			return join, true, true
		}
		if e.isSilent(number, now) { // no pause would help it
			continue
		}
		if s.progress.streams.IsZero() && s.Streams(number) {
			s.progress.streams = now
		}
		if !s.progress.streams.IsZero() && now.Sub(s.progress.streams) > pauseEvery {
			s.pauseWrites(now) // it does not catch up with the writes
		}
	}
	return join, false, missing
}

// dropDetached takes out a store that no node has any more.
func (e *engine) dropDetached(st *fsm.State, s *shard, c fsm.ReplicaChange, spare bool) (fsm.ReplicaChange, bool) {
	for _, number := range s.Row().InSync {
		if number != e.number && st.NodeWith(number) == "" && spare {
			c.Drop = number
			return c, true
		}
	}
	return c, false
}

// finishMove hands a shard over to the store that should lead, and takes out those that should not have it.
func (e *engine) finishMove(s *shard, c fsm.ReplicaChange, targets []uint64, spare, busy bool, now time.Time) (fsm.ReplicaChange, bool) {
	row := s.Row()
	switch {
	case s.Exhausted():
		c.Lead = e.number
	case len(targets) == 0:
		return c, false
	case targets[0] != e.number:
		c.Lead = targets[0] // once it has answered in this epoch
		if now.Sub(s.progress.since) < leadsAtLeast || !s.Streams(c.Lead) || e.goesOnWithout(s, c.Lead) || e.isSilent(c.Lead, now) {
			return c, false
		}
		if s.mayPause(now) && e.moves.takeHandOver() {
			s.pauseWrites(now)
		}
		return c, s.writesPaused() && !s.Waits()
	default:
		left := slices.IndexFunc(row.InSync, func(o uint64) bool { return !slices.Contains(targets, o) })
		if left < 0 && !busy {
			e.rest(s)
		}
		if left < 0 || !spare || !e.moves.takeDrop(now) {
			return c, false
		}
		c.Drop = row.InSync[left]
	}
	return c, true
}

// successor returns the store that leads a shard if this one does not; 0 for none.
func (e *engine) successor(s *shard) uint64 {
	st := e.seen.Load()
	for _, number := range s.Row().InSync {
		node, has := st.Nodes.Get(st.NodeWith(number))
		if number != e.number && has && node.State != fsm.NodeStateDown && !e.isBanned(number) {
			return number
		}
	}
	return 0
}

// awake has [engine.tend] look at once if writes to a shard wait only for it: all before them are committed. The caller has the
// shard's lock.
func (e *engine) awake(s *shard) {
	if s.Leads() && s.writesPaused() && !s.Waits() {
		select {
		case e.ready <- struct{}{}:
		default:
		}
	}
}

// pauseWrites lets new writes wait for a moment, now and then.
func (s *shard) pauseWrites(now time.Time) {
	if s.mayPause(now) {
		s.progress.paused = now
	}
}

// mayPause reports whether the last pause of writes was long enough ago.
func (s *shard) mayPause(now time.Time) bool { return now.Sub(s.progress.paused) > pauseEvery }

// isSilent reports whether a store has not answered for so long that writes should not wait for it.
func (e *engine) isSilent(store uint64, now time.Time) bool {
	node := e.seen.Load().NodeWith(store)
	return node == "" || e.link(node, true).silent(now) > patience
}

// writesPaused reports whether a new write has to wait.
func (s *shard) writesPaused() bool {
	return s.Held() || time.Since(s.progress.paused) < pause || s.handingOver()
}

// rest says that a shard has nothing to do until it changes.
func (e *engine) rest(s *shard) {
	s.active = false
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.active, s)
}

// sendMissing sends to all stores of a shard what they lack, and reports whether there is anything.
func (e *engine) sendMissing(st *fsm.State, s *shard) (busy bool) {
	for _, store := range st.Stores.All() {
		if store.Node != "" && s.Owes(store.Number) {
			busy = true
			e.link(store.Node, s.urgent(store.Number)).add(s)
		}
	}
	return busy
}

// absentFollower returns a store in sync that has had no copy from this leader and does not respond, or 0.
func (e *engine) absentFollower(st *fsm.State, s *shard, now time.Time) uint64 {
	for _, number := range s.Row().InSync {
		if number == e.number || s.Streams(number) {
			continue
		}
		if node := st.NodeWith(number); node == "" || e.link(node, true).silent(now) > e.lateness.patience(st, now) {
			return number
		}
	}
	return 0
}

// unresponsive returns the stores for which an entry waits, and which have not answered for too long.
func (e *engine) unresponsive(st *fsm.State, s *shard, now time.Time) (list []uint64) {
	p := &s.progress
	if !s.Waits() { // the time until the next write is no standstill
		p.moved = time.Time{}
		return nil
	}

	if _, committed := s.Told(e.number); committed != p.committed || p.moved.IsZero() {
		p.committed, p.moved = committed, now
	}

	limit := e.lateness.patience(st, now)
	for _, number := range s.Awaited() {
		node := st.NodeWith(number)
		silent := limit + 1 // no node has the store
		switch {
		case number == e.number:
			silent = e.writer.silent(now)
		case node != "":
			silent = e.link(node, true).silent(now)
		}
		if silent > limit || now.Sub(p.moved) > max(limit, maxStandstill) {
			list = append(list, number)
		}
	}
	return list
}

func (e *engine) ban(number uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	b := e.bans[number]
	if now := time.Now(); now.After(b.until) {
		if now.Sub(b.until) > maxBan { // that was long ago
			b.last = 0
		}
		b.last = async.Backoff{First: minBan, Max: maxBan}.Next(b.last)
		b.until = now.Add(b.last)
		e.bans[number] = b
	}
}

func (e *engine) isBanned(number uint64) bool {
	e.mu.RLock()
	defer e.mu.RUnlock()
	return time.Now().Before(e.bans[number].until)
}
