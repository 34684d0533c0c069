package affinity

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// Limits of sessions. The bounds of a scan keep one command below a millisecond.
const (
	// MaxKeys is the most sessions that one command names.
	MaxKeys = 4096
	// MaxSessions is the most sessions that a group has.
	MaxSessions = 10_000_000
	// MaxScan is the most sessions that one command looks at.
	MaxScan = 16_384
	// MaxMoves is the most sessions that one command moves or expires.
	MaxMoves = 512
)

// Error is a refused change. Its message is a sentence whose subject is the group.
type Error struct {
	Kind          ErrorKind
	Message, Hint string
}

// ErrorKind classifies an [Error].
type ErrorKind uint8

// The kinds of error, which mean what those of package fsm mean.
const (
	Invalid ErrorKind = iota
	Exhausted
	Unavailable
)

// Error implements the error interface.
func (e *Error) Error() string { return e.Message }

func invalid(format string, args ...any) error {
	return &Error{Kind: Invalid, Message: fmt.Sprintf(format, args...)}
}

// Draft is a set under change. It takes one change, and then [Draft.Finish]; after an error it must be dropped.
type Draft struct {
	placer
	token   uint64
	changed bool
}

// Edit begins a change. The draft writes in place to the nodes of the tree that carry its
// token, so the token must differ from those of all drafts and decodings that led to s.
func (s *Set) Edit(token uint64, fleet Fleet) *Draft {
	return &Draft{placer: newPlacer(s, fleet), token: token}
}

// Finish returns the new set, or nil if the draft has changed nothing. The set forgets
// the slots that are gone and have no sessions left.
func (d *Draft) Finish() *Set {
	if !d.changed {
		return nil
	}
	set, status := d.set, d.status // copies, so that the set does not keep the draft alive
	set.slots, status.states = set.slots[:0], status.states[:0]
	for at, slot := range d.set.slots {
		if state := d.status.states[at]; slot.count > 0 || state != slotGone {
			set.slots, status.states = append(set.slots, slot), append(status.states, state)
		}
	}
	set.status, set.headSum = &status, set.hashHead()
	return &set
}

// account adds a row to the digest and to the count of its slot, or with by = -1 takes it out.
func (d *Draft) account(r *row, by int) {
	d.set.rowsSum += uint64(by) * d.set.hash(r)
	d.count(d.set.slotAt(r.slot), by)
	d.changed = true
}

// swap stores r in place of old, the session's row before the command or nil. If the command
// has already written the session, because it names the key twice, that row stays: swap
// copies it to r and returns false.
func (d *Draft) swap(old, r *row) bool {
	was, had := d.set.tree.put(d.token, r)
	if had && (old == nil || was != *old) {
		*r = was
		d.set.tree.put(d.token, r)
		return false
	}
	if had {
		d.account(old, -1)
	}
	d.account(r, 1)
	return true
}

// remove removes sessions, and returns how many of them existed.
func (d *Draft) remove(keys [][16]byte) (n int) {
	for k := range keys {
		if old, had := d.set.tree.remove(d.token, &keys[k]); had {
			d.account(&old, -1)
			n++
		}
	}
	return n
}

// WantedPlace is where a session is already, on one node's word. It counts
// only if the cluster knows no place, and if the instance takes sessions.
type WantedPlace struct {
	// Key is the position of the session among the command's keys, from 0.
	Key         int    `json:"key"`
	Instance    string `json:"instance"`
	Incarnation int    `json:"incarnation"`
}

// Assignment is where one session lives.
type Assignment struct {
	Slot        uint32 `json:"slot"`
	Instance    string `json:"instance"`
	Incarnation int    `json:"incarnation"`
	// Epoch is how often the session has moved.
	Epoch uint32 `json:"epoch"`
	// Created and Moved say that the command has made or moved the session.
	Created bool `json:"created,omitempty"`
	Moved   bool `json:"moved,omitempty"`
}

// Assign records a use of sessions, and returns where each one lives. New and orphaned
// sessions get their wanted place or else the least loaded one. raw has 16 bytes for each key.
func (d *Draft) Assign(raw []byte, wanted []WantedPlace, now time.Time) ([]Assignment, error) {
	keys, err := splitKeys(raw)
	if err != nil {
		return nil, err
	}
	rows, known := d.set.tree.find(keys)
	if err := checkRoom(d.set.Len(), len(keys)-known); err != nil {
		return nil, err
	}
	owners := make(map[int]Owner, len(wanted))
	for _, w := range wanted {
		if w.Key < 0 || w.Key >= len(keys) {
			return nil, invalid("got a wanted place for session %d of %d", w.Key, len(keys))
		}
		owners[w.Key] = Owner{w.Instance, w.Incarnation}
	}
	out, seen := make([]Assignment, len(keys)), unixSeconds(now)
	for k, key := range keys {
		if err := d.assign(&out[k], row{key: key, seen: seen}, rows[k], owners[k]); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// assign is Assign for one session, of which r has the key and the time. old is nil for a
// new session, and wanted is zero for no place.
func (d *Draft) assign(a *Assignment, r row, old *row, wanted Owner) (err error) {
	switch {
	case old == nil:
		a.Created = true
		r.slot, err = d.place(wanted, true)
	case d.status.states[d.set.slotAt(old.slot)] == slotGone:
		a.Moved, r.epoch = true, old.epoch+1
		r.slot, err = d.place(wanted, false)
	default:
		r.slot, r.epoch = old.slot, old.epoch
	}
	if err != nil {
		return err
	}
	switch stored := (old == nil || r != *old) && d.swap(old, &r); {
	case stored && a.Created:
		d.set.totals.Assigned++
	case stored && a.Moved:
		d.set.totals.Moved++
	}
	slot := &d.set.slots[d.set.slotAt(r.slot)]
	a.Slot, a.Instance, a.Incarnation, a.Epoch = r.slot, slot.Instance, slot.Incarnation, r.epoch
	return nil
}

// Touch records a use of sessions, and returns how many of the keys have one.
func (d *Draft) Touch(raw []byte, now time.Time) (int, error) {
	keys, err := splitKeys(raw)
	rows, n := d.set.tree.find(keys)
	for _, old := range rows {
		if seen := unixSeconds(now); old != nil && old.seen != seen {
			r := *old
			r.seen = seen
			d.swap(old, &r)
		}
	}
	return n, err
}

// Delete removes sessions, and returns how many of them existed.
func (d *Draft) Delete(raw []byte) (int, error) {
	keys, err := splitKeys(raw)
	n := d.remove(keys)
	d.set.totals.Deleted += uint64(n)
	return n, err
}

// Scan is how far a command that goes through a group's sessions has come.
type Scan struct {
	// Next is where the next command goes on; nil when Done.
	Next []byte `json:"next,omitempty"`
	Done bool   `json:"done"`
	// Scanned sessions were looked at, Changed ones moved or expired.
	Scanned int `json:"scanned"`
	Changed int `json:"changed"`
}

// Rehome moves orphaned sessions to the least loaded slots. It begins at a cursor, which is
// empty or the Next of a [Scan], and looks at no more sessions than limit; 0 means [MaxScan].
func (d *Draft) Rehome(cursor []byte, limit int) (Scan, error) {
	var gone []uint32 // they are few, so that a search for each session costs little
	for at, state := range d.status.states {
		if state == slotGone {
			gone = append(gone, d.set.slots[at].number)
		}
	}
	s, err := newScanner(cursor, limit)
	if err != nil || d.status.orphaned == 0 {
		return s.Scan, err
	}
	var moved row
	d.set.tree.walk(d.token, s.from, func(r *row) (*row, bool) {
		if !s.admit(r) {
			return nil, false
		}
		if _, orphaned := slices.BinarySearch(gone, r.slot); !orphaned {
			return nil, true
		}
		moved = row{key: r.key, epoch: r.epoch + 1, seen: r.seen}
		if moved.slot, err = d.place(Owner{}, false); err != nil {
			return nil, false
		}
		s.Changed++
		d.account(r, -1)
		d.account(&moved, 1)
		return &moved, true
	})
	d.set.totals.Moved += uint64(s.Changed)
	if d.status.orphaned == 0 {
		s.Next, s.Done = nil, true
	}
	return s.Scan, err
}

// Expire removes the sessions that were not used after a time. For cursor and limit, see [Draft.Rehome].
func (d *Draft) Expire(cursor []byte, limit int, unusedSince time.Time) (Scan, error) {
	s, err := newScanner(cursor, limit)
	if err != nil {
		return s.Scan, err
	}
	var expired [][16]byte
	last := unusedSince.Unix()
	for r := range d.set.tree.from(s.from) {
		if !s.admit(r) {
			break
		}
		if int64(r.seen) <= last {
			expired = append(expired, r.key)
			s.Changed++
		}
	}
	d.set.totals.Expired += uint64(d.remove(expired))
	return s.Scan, nil
}

// scanner bounds the walk of one command.
type scanner struct {
	Scan
	from  [16]byte
	limit int
}

func newScanner(cursor []byte, limit int) (s scanner, err error) {
	if copy(s.from[:], cursor); len(cursor) != 0 && len(cursor) != len(s.from) {
		return s, invalid("got a cursor of %d bytes, not %d", len(cursor), len(s.from))
	}
	if s.Done, s.limit = true, limit; limit <= 0 || limit > MaxScan {
		s.limit = MaxScan
	}
	return s, nil
}

// admit counts a row as scanned. At a bound it returns false, and the next command begins at the row.
func (s *scanner) admit(r *row) bool {
	if s.Scanned == s.limit || s.Changed == MaxMoves {
		s.Next, s.Done = slices.Clone(r.key[:]), false
		return false
	}
	s.Scanned++
	return true
}

// checkRoom refuses new sessions that would be too many.
func checkRoom(have, more int) error {
	if more > 0 && have+more > MaxSessions {
		return &Error{Exhausted, fmt.Sprintf("would have %d sessions, at most %d are allowed", have+more, MaxSessions), "shorten stickiness.ttl of its service"}
	}
	return nil
}

// splitKeys returns the keys of a command; none with an error.
func splitKeys(raw []byte) ([][16]byte, error) {
	n := len(raw) / 16
	if n == 0 || len(raw)%16 != 0 || n > MaxKeys {
		return nil, invalid("got %d bytes of session keys, not 16 for each of 1 to %d sessions", len(raw), MaxKeys)
	}
	keys := make([][16]byte, n)
	for k := range keys {
		keys[k] = [16]byte(raw[16*k:])
	}
	return keys, nil
}

// unixSeconds is a log time as a session remembers it.
func unixSeconds(t time.Time) uint32 { return uint32(min(max(t.Unix(), 0), math.MaxUint32)) }
