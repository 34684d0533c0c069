package affinity

import (
	"math"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm/types"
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

// invalid is a refusal, whose subject [Tx.edit] fills in.
func invalid(format string, args ...any) error {
	return types.Errorf(types.Invalid, "", "", format, args...)
}

// draft is a set under change by one command. It writes in place to the nodes of the tree that carry
// its token, so the token must differ from those of all drafts and decodings that led to the set.
type draft struct {
	placer
	token   uint64
	ttl     time.Duration // of an unused session
	changed bool
}

// finish returns the new set. It forgets the slots that are gone and have no sessions left.
func (d *draft) finish() *Set {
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
func (d *draft) account(r *row, by int) {
	d.set.rowsSum += uint64(by) * d.set.hash(r)
	d.count(d.set.slotAt(r.slot), by)
	d.changed = true
}

// swap stores r in place of old, the session's row before the command or nil. If the command
// has already written the session, because it names the key twice, that row stays: swap
// copies it to r and returns false.
func (d *draft) swap(old, r *row) bool {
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
func (d *draft) remove(keys [][16]byte) (n int) {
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

// assign places one session, of which r has the key and the time. old is nil for a
// new session, and wanted is zero for no place.
func (d *draft) assign(a *Assignment, r row, old *row, wanted Owner) (err error) {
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

// Scan is how far a command that goes through a group's sessions has come.
type Scan struct {
	// Next is where the next command goes on; nil when Done.
	Next []byte `json:"next,omitempty"`
	Done bool   `json:"done"`
	// Scanned sessions were looked at, Changed ones moved or expired.
	Scanned int `json:"scanned"`
	Changed int `json:"changed"`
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
		return types.Errorf(types.Exhausted, "", "", "would have %d sessions, at most %d are allowed", have+more, MaxSessions).WithHint("shorten stickiness.ttl of its service")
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
