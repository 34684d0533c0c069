package store

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/internal/insync"
)

// observer gathers the facts from which package insync decides. It runs for every active shard in every pass, so it
// reuses its memory. It is not safe for concurrent use.
type observer struct {
	e    *engine
	bans *banList

	st    *fsm.State
	hosts map[uint64]host // by store, as st has them
	facts insync.Shard    // of the shard that was observed last
}

// host is the node that has a store.
type host struct {
	node      string // empty for none
	isDown    bool
	isDrained bool
	link      *link // for new entries; nil for this store, and without a node
}

// observe returns the facts of a shard that is led here, except for those that only the [tender] knows. They are valid
// until the next call, and while the caller keeps the shard's lock.
func (o *observer) observe(st *fsm.State, s *shard, now time.Time) *insync.Shard {
	e := o.e
	row, targets := s.Row(), s.Targets()
	_, committed := s.Told(e.number)

	stores := o.facts.Stores[:0]
	for _, number := range row.InSync {
		stores = append(stores, o.observeStore(st, s, number, now))
	}
	for _, number := range targets {
		if !slices.Contains(row.InSync, number) {
			target := o.observeStore(st, s, number, now)
			target.MayJoin = s.MayJoin(number)
			stores = append(stores, target)
		}
	}

	o.facts = insync.Shard{
		Now:    now,
		Memory: s.progress.Memory,

		Self:                  e.number,
		InSync:                row.InSync,
		Targets:               targets,
		Stores:                stores,
		HasTargetWithoutStore: len(targets) < len(row.Target),
		MinInSync:             s.keyspace.MinInSync,

		Committed: uint64(committed),
		Waits:     s.Waits(),
		Awaited:   s.Awaited(),
		Patience:  e.lateness.patience(st, now),

		IsProvisional: s.IsProvisional(),
		IsJoining:     s.Joining(),
		IsHandingOver: s.handingOver(),
		IsExhausted:   s.Exhausted(),
		RunsTurns:     s.runningTurns.Load() > 0,

		ExpectsSplit:  s.expectsSplit(now),
		IsHeld:        s.Held(),
		IsHoldOverdue: s.Held() && now.Sub(s.held) > holdTimeout,

		IsShuttingDown: e.leaving.Load(),
	}
	return &o.facts
}

func (o *observer) observeStore(st *fsm.State, s *shard, number uint64, now time.Time) insync.Store {
	h := o.hostOf(st, number)
	store := insync.Store{
		Number:    number,
		Node:      h.node,
		IsDown:    h.isDown,
		IsDrained: h.isDrained,
		IsBanned:  o.bans.has(number, now),
		IsFull:    !s.keyspace.InMemory && o.e.space.isFull(number),
	}
	store.IsSlow, store.IsReadmitted = o.e.slow.verdict(number, now)
	if number == o.e.number {
		store.Silence = o.e.writer.silent(now)
		return store
	}

	store.Streams = s.Streams(number)
	store.IsUnsteady = o.e.tender.lostLeads.isUnsteady(number, now)
	if h.link != nil {
		store.Silence = max(h.link.silent(now), h.link.overflow.silent(now))
	}
	return store
}

// hostOf looks a store up once for each state, because that takes a scan of all stores, and the engine's lock.
func (o *observer) hostOf(st *fsm.State, store uint64) host {
	if o.st != st {
		o.st = st
		o.hosts = map[uint64]host{}
	}
	if h, known := o.hosts[store]; known {
		return h
	}

	h := host{node: st.NodeWith(store)}
	node, isMember := st.Nodes.Get(h.node)
	h.isDown = !isMember || node.State == fsm.NodeStateDown
	h.isDrained = isMember && node.Drained()
	if h.node != "" && store != o.e.number {
		h.link = o.e.link(h.node, true)
	}
	o.hosts[store] = h
	return h
}
