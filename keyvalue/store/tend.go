package store

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/internal/insync"
)

const tendEvery = 50 * time.Millisecond

// progress is what the [tender] remembers of a shard in the epoch in which this store leads it.
type progress struct {
	epoch uint64
	insync.Memory
	// handOver is the proposal of another leader, for whose outcome writes wait.
	handOver handOver
}

// tender moves the shards that this store leads toward their targets. It gathers each shard's facts, lets
// [insync.Decide] choose the next step, and carries that out. It makes no choices of its own.
type tender struct {
	e         *engine
	bans      banList
	lostLeads lostLeads
	// Only the goroutine of [tender.run] uses these two.
	observer observer
	moves    movePacer

	mu     sync.Mutex
	active map[*shard]struct{} // shards that may have something to do

	activated chan struct{} // a shard has become active
	drained   chan struct{} // a paused shard has committed all its writes
}

func newTender(e *engine) *tender {
	t := &tender{e: e, active: map[*shard]struct{}{}, activated: make(chan struct{}, 1), drained: make(chan struct{}, 1)}
	t.observer = observer{e: e, bans: &t.bans}
	return t
}

// run makes passes over the active shards until ctx ends.
func (t *tender) run(ctx context.Context) {
	ctx = fsm.WithActor(ctx, "store of "+t.e.node)
	tick := time.NewTicker(tendEvery)
	defer tick.Stop()

	for {
		select {
		case <-tick.C:
		case <-t.drained:
		case <-ctx.Done():
			return
		}

		list := t.activeShards()
		t.pass(ctx, list)
		if len(list) == 0 {
			t.awaitActive(ctx, tick)
		}
	}
}

// pass takes one step for each shard, and proposes the changes of a keyspace together.
func (t *tender) pass(ctx context.Context, list []*shard) {
	st := t.e.seen.Load()
	changes := map[uint64][]fsm.ReplicaChange{}
	var handedOver []*shard

	t.moves.beginPass(time.Now())
	for _, s := range list {
		s.mu.Lock()
		if c, due := t.step(st, s); due {
			c.Shard = s.number
			changes[s.keyspace.ID] = append(changes[s.keyspace.ID], c)
			if s.beginHandOver(c) {
				handedOver = append(handedOver, s)
			}
		}
		s.mu.Unlock()
	}

	t.e.propose(ctx, st, changes)
	t.endFailedHandOvers(handedOver)
}

// step gathers, decides and applies, and returns the change to propose. The caller holds the shard's lock throughout:
// otherwise a write could be committed without a store that has just been found fit to join.
func (t *tender) step(st *fsm.State, s *shard) (c fsm.ReplicaChange, due bool) {
	if !s.Leads() {
		t.rest(s)
		return c, false
	}

	t.awaitQuiet(s)
	hasUnsent := t.sendMissing(st, s)
	now := time.Now()
	if epoch := s.Row().Epoch; s.progress.epoch != epoch {
		s.progress = progress{epoch: epoch, Memory: insync.Memory{LeadsSince: now}}
	}

	facts := t.observer.observe(st, s, now)
	facts.HasUnsent = hasUnsent
	facts.MayHandOver = t.moves.mayHandOver()
	facts.MayDrop = t.moves.mayDrop

	d := insync.Decide(facts)
	t.apply(s, d, now)
	return s.beginChange(d)
}

// apply carries out the effects of a decision.
func (t *tender) apply(s *shard, d insync.Decision, now time.Time) {
	s.progress.Memory = d.Memory
	if d.Bans {
		t.bans.add(d.Store, now)
	}
	if d.EndsProvisional {
		s.EndProvisional()
	}
	if d.UsesHandOver {
		t.moves.noteHandOver()
	}
	if d.UsesDrop {
		t.moves.noteDrop(now)
	}
	if d.Rests {
		t.rest(s)
	}
}

// beginChange returns the change that a decision proposes, if any. From now on, writes wait for a store that it adds.
func (s *shard) beginChange(d insync.Decision) (c fsm.ReplicaChange, due bool) {
	c.Version = s.Row().Version
	switch d.Action {
	case insync.None:
		return c, false
	case insync.Join:
		return s.Join(d.Store)
	case insync.Drop:
		c.Drop = d.Store
	case insync.Lead:
		c.Lead = d.Store
	case insync.Renew: // a change that names no store
	}
	return c, true
}

// sendMissing queues the shard for every store that lacks something, and reports whether any does.
func (t *tender) sendMissing(st *fsm.State, s *shard) (hasUnsent bool) {
	for _, store := range st.Stores.All() {
		if store.Node != "" && s.hasMessageFor(store.Number) {
			hasUnsent = true
			t.e.link(store.Node, s.urgent(store.Number)).add(s)
		}
	}
	return hasUnsent
}

// activate includes a shard in the passes. The caller has the shard's lock.
func (t *tender) activate(s *shard) {
	if s.active {
		return
	}

	s.active = true
	t.mu.Lock()
	t.active[s] = struct{}{}
	t.mu.Unlock()
	wake(t.activated)
}

// rest leaves a shard out of the passes until it is activated again. The caller has the shard's lock.
func (t *tender) rest(s *shard) {
	s.active = false
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.active, s)
}

func (t *tender) activeShards() []*shard {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.AppendSeq(make([]*shard, 0, len(t.active)), maps.Keys(t.active))
}

// awaitActive stops the ticker until a shard is activated, or ctx ends.
func (t *tender) awaitActive(ctx context.Context, tick *time.Ticker) {
	tick.Stop()
	defer tick.Reset(tendEvery)

	select {
	case <-t.activated:
	case <-ctx.Done():
	}
}

// wakeIfDrained starts a pass at once if a shard's writes are paused and all earlier ones are committed, which keeps
// the pause short. The caller has the shard's lock.
func (t *tender) wakeIfDrained(s *shard) {
	if s.Leads() && s.writesPaused() && !s.Waits() {
		wake(t.drained)
	}
}

// writesPaused reports whether a new write has to wait.
func (s *shard) writesPaused() bool {
	return s.Held() || s.progress.PausesWrites(time.Now()) || s.handingOver()
}

// propose submits one command for each keyspace that has changes.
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

// withoutDeadLeaders drops the hand-overs to stores that do not respond, or that are shutting down.
func (e *engine) withoutDeadLeaders(ctx context.Context, st *fsm.State, changes []fsm.ReplicaChange) []fsm.ReplicaChange {
	serves := map[uint64]bool{0: true, e.number: true}
	return slices.DeleteFunc(changes, func(c fsm.ReplicaChange) bool {
		if _, known := serves[c.Lead]; !known {
			serves[c.Lead] = serving(ctx, e.cluster, st.NodeWith(c.Lead))
		}
		return !serves[c.Lead]
	})
}
