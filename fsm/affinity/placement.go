package affinity

import (
	"iter"
	"math"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm/internal/table"
	"github.com/pacelinehq/paceline/fsm/types"
)

// Pools is the number of pools into which a rollout may divide the instances of a group.
const Pools = 3

// Fleet tells a command about the instances of its group.
type Fleet interface {
	// Version changes whenever Serving, Outgoing or Avoidances may yield something else.
	Version() uint64
	// Serving yields the owners whose process serves, and whether each takes new sessions.
	Serving() iter.Seq2[Owner, bool]
	// Outgoing returns the instances that are about to stop.
	Outgoing() map[string]bool
	// Avoidances returns until when slow instances are to get no sessions. A time may be in the past.
	Avoidances() map[string]time.Time
	// PoolOf returns the pool of an instance that serves.
	PoolOf(instance string) int
	// PoolFor returns the pool for the group's nth new session, or for an orphaned one.
	// It is one of the open pools, those that take sessions, if there is any.
	PoolFor(isNew bool, nth uint64, open [Pools]bool) int
}

// An instance that stays takes the sessions of outgoing ones until it has more than crowdedFactor times the mean, and more than
// crowdedMinimum. Without a bound, the first instance of a slow rollout would get all of a large group's new clients.
const (
	crowdedFactor  = 2
	crowdedMinimum = 32
)

// triedFor is how long an instance that was avoided gets only its turn of the new sessions. It has the fewest, so it would
// otherwise get all of them before anyone knows whether it is still slow.
const triedFor = 3 * time.Minute

// slotState is what the owner of a slot does with sessions.
type slotState uint8

const (
	slotGone  slotState = iota // has no process any more: its sessions are orphaned
	slotKeeps                  // serves the sessions that it has, and gets no new ones
	slotTakes                  // gets new sessions
)

// slotStatus is the states of a set's slots. To find them costs a look at each instance,
// so a set keeps them for as long as the version of the fleet stays the same.
type slotStatus struct {
	version  uint64
	states   []slotState // by the place of the slot
	slotless []Owner     // take sessions, and have no slot yet
	orphaned int         // sessions of the slots that are gone
	// outgoing are the instances that are about to stop.
	outgoing map[string]bool
	// avoidances holds times instead of verdicts, because the status must not depend on when it was made.
	avoidances map[string]time.Time
}

func statusOf(slots []slot, fleet Fleet) *slotStatus {
	s := &slotStatus{version: fleet.Version(), states: make([]slotState, len(slots)), outgoing: fleet.Outgoing()}
	s.avoidances = fleet.Avoidances()

	places := placesOf(slots)
	for owner, takes := range fleet.Serving() {
		switch at, has := places[owner]; {
		case has && takes:
			s.states[at] = slotTakes
		case has:
			s.states[at] = slotKeeps
		case takes:
			s.slotless = append(s.slotless, owner)
		}
	}
	for at, slot := range slots {
		if s.states[at] == slotGone {
			s.orphaned += int(slot.count)
		}
	}
	return s
}

func placesOf(slots []slot) map[Owner]int {
	places := make(map[Owner]int, len(slots))
	for at, slot := range slots {
		places[slot.Owner] = at
	}
	return places
}

// placer chooses the slots for sessions, in its own copy of a set.
type placer struct {
	set    Set
	status slotStatus
	fleet  Fleet
	tx     *Tx // numbers the new slots
	// The rest is made when it is first needed.
	takers [Pools]takers
	open   [Pools]bool // which pools have takers
	places map[Owner]int
}

func newPlacer(s *Set, fleet Fleet, tx *Tx) placer {
	status := s.status
	if status == nil || status.version != fleet.Version() {
		status = statusOf(s.slots, fleet)
	}
	p := placer{set: *s, status: *status, fleet: fleet, tx: tx}
	p.set.slots, p.status.states = slices.Clone(s.slots), slices.Clone(status.states)
	return p
}

// count changes the number of sessions of the slot at a place.
func (p *placer) count(at, by int) {
	p.set.slots[at].count += uint32(by)
	if p.status.states[at] == slotGone {
		p.status.orphaned += by
	}
}

// place returns the slot for a new or an orphaned session: that of the wanted owner if it
// takes sessions, else the best one in the session's pool.
func (p *placer) place(wanted Owner, isNew bool) (number uint32, err error) {
	if p.open == [Pools]bool{} {
		if err := p.makeHeaps(); err != nil {
			return 0, err
		}
	}
	if wanted != (Owner{}) {
		if p.places == nil {
			p.places = placesOf(p.set.slots)
		}
		if at, has := p.places[wanted]; has && p.status.states[at] == slotTakes {
			return p.set.slots[at].number, nil
		}
	}
	pool := p.fleet.PoolFor(isNew, p.set.totals.Assigned, p.open)
	if isNew && p.takers[pool].isTurnOfTried(p.set.totals.Assigned) {
		return p.takers[pool].tried.least(p.set.slots).number, nil
	}
	return p.takers[pool].best(p.set.slots, p.set.Len()).number, nil
}

// makeHeaps gives slots to the owners that have none, and orders the slots that take sessions.
func (p *placer) makeHeaps() error {
	if n := len(p.status.slotless); n > 0 {
		last := p.tx.LastSlot()
		if last+uint32(n) <= last {
			return types.Errorf(types.Exhausted, "", "", "cannot take a session: every slot number of the cluster was used")
		}
		table.Of(&p.tx.SlotNumbers).Put(p.tx.Journal, &SlotNumbers{Last: last + uint32(n)})
		for k, owner := range p.status.slotless {
			p.set.slots = append(p.set.slots, slot{Owner: owner, number: last + 1 + uint32(k)})
			p.status.states = append(p.status.states, slotTakes)
		}
		p.status.slotless = nil
	}
	p.takers[0].staying = make(loadHeap, 0, len(p.set.slots))
	for at, state := range p.status.states {
		if state != slotTakes {
			continue
		}

		instance := p.set.slots[at].Instance
		pool := p.fleet.PoolOf(instance)
		heap := p.heapOf(instance, &p.takers[pool])
		*heap = append(*heap, loadOf(p.set.slots, at))
		p.open[pool] = true
	}
	if p.open == [Pools]bool{} {
		return types.Errorf(types.Unavailable, "", "", "has no instance that can take a session").
			WithHint("wait until an instance of the group is running and healthy, then try again")
	}
	for _, t := range p.takers {
		t.staying.order()
		t.outgoing.order()
		t.tried.order()
		t.avoided.order()
	}
	return nil
}

// heapOf returns the heap of a pool's takers in which an instance belongs.
func (p *placer) heapOf(instance string, t *takers) *loadHeap {
	until, wasAvoided := p.status.avoidances[instance]
	switch {
	case wasAvoided && p.tx.Now.Before(until):
		return &t.avoided
	case p.status.outgoing[instance]:
		return &t.outgoing
	case wasAvoided && p.tx.Now.Before(until.Add(triedFor)):
		return &t.tried
	}
	return &t.staying
}

// takers are the slots of a pool that take sessions.
type takers struct{ staying, outgoing, tried, avoided loadHeap }

// isTurnOfTried reports whether a group's nth new session goes to an instance that was avoided until recently.
func (t *takers) isTurnOfTried(nth uint64) bool {
	tried := uint64(len(t.tried))
	return tried > 0 && nth%(tried+uint64(len(t.staying))) < tried
}

// best returns the slot with the fewest sessions, and of several the one with the lowest number. It passes over outgoing
// instances unless all others are crowded, and over tried and avoided ones unless there is no other. sessions is the group's total.
func (t *takers) best(slots []slot, sessions int) *slot {
	if len(t.staying) == 0 || len(t.outgoing) == 0 {
		return firstFilled(t.staying, t.tried, t.outgoing, t.avoided).least(slots)
	}

	staying, outgoing := t.staying.least(slots), t.outgoing.least(slots)
	limit := max(crowdedMinimum, crowdedFactor*sessions/(len(t.staying)+len(t.outgoing)))
	isCrowded := int(staying.count) > limit
	if isCrowded && outgoing.count < staying.count {
		return outgoing
	}
	return staying
}

// firstFilled returns the first heap that is not empty. There must be one.
func firstFilled(heaps ...loadHeap) loadHeap {
	return heaps[slices.IndexFunc(heaps, func(h loadHeap) bool { return len(h) > 0 })]
}

// loadHeap is a min-heap of slots. An entry has a slot's count of sessions in its high
// half and the slot's place in its low half. The count may be too low: while a draft places
// sessions these slots only gain, so it is enough to correct an entry when it is on top.
type loadHeap []uint64

func loadOf(slots []slot, at int) uint64 { return uint64(slots[at].count)<<32 | uint64(at) }

// order makes a heap of a list.
func (h loadHeap) order() {
	for k := len(h)/2 - 1; k >= 0; k-- {
		h.sink(k)
	}
}

// least returns the slot with the fewest sessions.
func (h loadHeap) least(slots []slot) *slot {
	for {
		at := int(h[0] & math.MaxUint32)
		if h[0] == loadOf(slots, at) {
			return &slots[at]
		}
		h[0] = loadOf(slots, at)
		h.sink(0)
	}
}

// sink moves an entry down to where it belongs.
func (h loadHeap) sink(k int) {
	for child := 2*k + 1; child < len(h); k, child = child, 2*child+1 {
		if child+1 < len(h) && h[child+1] < h[child] {
			child++
		}
		if h[k] < h[child] {
			return
		}
		h[k], h[child] = h[child], h[k]
	}
}
