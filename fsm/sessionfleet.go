package fsm

import (
	"iter"

	"github.com/pacelinehq/paceline/fsm/affinity"
)

// SessionTakers returns the instances of a group that get new sessions: those that
// run and are healthy, or, when there is none, those that run and have not been
// checked yet. An instance that fails its checks never gets a session to keep: the
// proxies can still send it a request that has nowhere else to go.
// During a split they are those of the main pool.
func (s *State) SessionTakers(group string) []*Instance {
	return s.SessionTakersIn(group, s.TrafficSplit(group).Main())
}

// SessionTakersIn is [State.SessionTakers] for the sessions that are meant for a pool.
func (s *State) SessionTakersIn(group string, want Pool) []*Instance {
	list, split := s.serving(group), s.TrafficSplit(group)
	takes := takers(list)
	var pools [NumPools][]*Instance
	for _, i := range list {
		if p := split.PoolOf(i); takes(i) {
			pools[p] = append(pools[p], i)
		}
	}
	return pools[split.Resolve(want, func(p Pool) bool { return len(pools[p]) > 0 })]
}

// serving returns the instances of a group that have begun to serve and not ended.
func (s *State) serving(group string) (list []*Instance) {
	for _, i := range s.InstancesOf(group) {
		if _, serves := i.Endpoint(); serves {
			list = append(list, i)
		}
	}
	return list
}

// takers tells which of those that serve are [State.SessionTakers].
func takers(living []*Instance) func(*Instance) bool {
	want := Unknown
	for _, i := range living {
		if i.State == Running && i.Health == Healthy {
			want = Healthy
			break
		}
	}
	return func(i *Instance) bool { return i.State == Running && i.Health == want }
}

// SlotNumbers counts the slots that were made: one row.
type SlotNumbers struct {
	Last uint32 `json:"last"`
}

var slotNumberTable = tableSpec[SlotNumbers]{
	name: "slotNumbers", noun: "slot number", key: func(*SlotNumbers) string { return clusterKey },
}

// lastSlot is the number of the newest slot, 0 for none.
func (s *State) lastSlot() uint32 {
	if n, ok := s.SlotNumbers.Get(clusterKey); ok {
		return n.Last
	}
	return 0
}

// sessionFleet is the instances of a group, as the [affinity.Fleet] of one command.
type sessionFleet struct {
	tx    *Tx
	group string
	split TrafficSplit
}

// Version implements [affinity.Fleet].
func (f *sessionFleet) Version() uint64 { return f.tx.Instances.table.digest() }

// Serving implements [affinity.Fleet].
func (f *sessionFleet) Serving() iter.Seq2[affinity.Owner, bool] {
	return func(yield func(affinity.Owner, bool) bool) {
		list := f.tx.serving(f.group)
		takes := takers(list)
		for _, i := range list {
			if !yield(affinity.Owner{Instance: i.ID, Incarnation: i.Incarnation}, takes(i)) {
				return
			}
		}
	}
}

// NewSlots implements [affinity.Fleet].
func (f *sessionFleet) NewSlots(n int) (first uint32, ok bool) {
	last := f.tx.lastSlot()
	next := put(f.tx, &f.tx.State.SlotNumbers, &SlotNumbers{Last: last + uint32(n)})
	return last + 1, next.Last > last
}

// PoolOf implements [affinity.Fleet].
func (f *sessionFleet) PoolOf(instance string) int {
	if f.split.IsZero() {
		return int(PoolStable)
	}
	i, _ := f.tx.Instances.Get(instance)
	return int(f.split.PoolOf(i))
}

// PoolFor implements [affinity.Fleet]. New sessions follow the shares; orphaned ones go to the main pool.
func (f *sessionFleet) PoolFor(isNew bool, nth uint64, open [NumPools]bool) int {
	want := f.split.Main()
	if isNew && f.split.IsJudged() {
		want = f.split.PoolAt(SequencePoint(nth))
	}
	return int(f.split.Resolve(want, func(p Pool) bool { return open[p] }))
}
