package affinity

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/zeebo/xxh3"
)

// Set is the sessions of one group. It shares its structure with the sets that it was
// made from, so that a version costs only what it changed.
type Set struct {
	group   string
	seed    uint64 // of the hashes, so that those of two groups differ
	tree    tree
	slots   []slot // in the order of their numbers
	totals  SessionTotals
	rowsSum uint64 // of the hashes of the rows
	headSum uint64 // the hash of all else
	// status is derived from the instances, and is no part of the content; nil when not known.
	status *slotStatus
}

// Owner is one incarnation of one instance.
type Owner struct {
	Instance    string
	Incarnation int
}

// slot is an owner as sessions refer to it. A slot's number is never used again, in any
// group of the cluster: a cookie that names a slot cannot reach a process that does not
// know its session.
type slot struct {
	Owner
	number uint32
	count  uint32 // sessions
}

// newSet returns the empty set of a group.
func newSet(group string) *Set {
	return &Set{group: group, seed: xxh3.HashStringSeed(group, xxh3.HashString("sessions"))}
}

// Len returns the number of sessions.
func (s *Set) Len() int { return s.tree.count }

// slotAt returns the place of a slot in s.slots, or -1.
func (s *Set) slotAt(number uint32) int {
	at, found := slices.BinarySearchFunc(s.slots, number, func(slot slot, n uint32) int { return cmp.Compare(slot.number, n) })
	if !found {
		return -1
	}
	return at
}

// SessionView is one session and where it lives.
type SessionView struct {
	Instance    string `json:"instance"`
	Incarnation int    `json:"incarnation"`
	// Slot identifies the instance's incarnation within the group.
	Slot uint32 `json:"slot"`
	// Epoch is the number of times the session has moved.
	Epoch uint32 `json:"epoch"`
	// Seen is the time of the last recorded use, in seconds.
	Seen time.Time `json:"seen"`
	// Lives is false if the instance has terminated. The session is then moved at its next assignment or reassignment.
	Lives bool `json:"lives"`
}

// Assignment returns where the session lives.
func (v SessionView) Assignment() Assignment {
	return Assignment{Slot: v.Slot, Instance: v.Instance, Incarnation: v.Incarnation, Epoch: v.Epoch}
}

// Get returns a session. serves tells whether an owner's process still serves.
func (s *Set) Get(key [16]byte, serves func(Owner) bool) (SessionView, bool) {
	r := s.tree.get(&key)
	if r == nil {
		return SessionView{}, false
	}
	return s.view(r, serves), true
}

// From yields the sessions whose key is the given one or greater, in the order of their keys.
func (s *Set) From(key [16]byte, serves func(Owner) bool) iter.Seq2[[16]byte, SessionView] {
	return func(yield func([16]byte, SessionView) bool) {
		s.tree.from(key)(func(r *row) bool { return yield(r.key, s.view(r, serves)) })
	}
}

func (s *Set) view(r *row, serves func(Owner) bool) SessionView {
	o := s.slots[s.slotAt(r.slot)].Owner
	return SessionView{
		Instance: o.Instance, Incarnation: o.Incarnation, Slot: r.slot, Epoch: r.epoch,
		Seen: time.Unix(int64(r.seen), 0).UTC(), Lives: serves(o),
	}
}

// SessionStats reports the number and distribution of a group's sessions.
type SessionStats struct {
	Group string `json:"group"`
	// Sessions is the number of stored sessions.
	Sessions int `json:"sessions"`
	// Orphaned is the number of sessions whose instance has terminated and that have not been moved yet.
	Orphaned int `json:"orphaned"`
	SessionTotals
	// Slots lists the session counts by instance incarnation.
	Slots []SlotStats `json:"slots"`
}

// SessionTotals counts the sessions that were Assigned, Moved, Expired and Deleted since the group was created.
type SessionTotals struct {
	Assigned uint64 `json:"assigned"`
	Moved    uint64 `json:"moved"`
	Expired  uint64 `json:"expired"`
	Deleted  uint64 `json:"deleted"`
}

// SlotStats is one incarnation of an instance and its sessions.
type SlotStats struct {
	// Slot identifies the instance's incarnation within the group.
	Slot        uint32 `json:"slot"`
	Instance    string `json:"instance"`
	Incarnation int    `json:"incarnation"`
	// Sessions is the number of sessions assigned to the instance.
	Sessions int `json:"sessions"`
	// Lives is false if the instance has terminated.
	Lives bool `json:"lives"`
}

// Stats returns the statistics of the set.
func (s *Set) Stats(serves func(Owner) bool) SessionStats {
	stats := SessionStats{Group: s.group, Sessions: s.Len(), SessionTotals: s.totals, Slots: make([]SlotStats, len(s.slots))}
	for at, slot := range s.slots {
		lives := serves(slot.Owner)
		stats.Slots[at] = SlotStats{Slot: slot.number, Instance: slot.Instance, Incarnation: slot.Incarnation, Sessions: int(slot.count), Lives: lives}
		if !lives {
			stats.Orphaned += int(slot.count)
		}
	}
	return stats
}
