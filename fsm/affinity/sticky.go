package affinity

import (
	"errors"
	"slices"

	"github.com/pacelinehq/paceline/fsm/types"
)

// AssignSessions gives each session that has none an instance, the least
// loaded, and says where the others are. A session whose instance has ended
// gets another one. Whoever asks for the same session gets the same answer, so
// that two nodes never send it to two instances.
type AssignSessions struct {
	Group string `json:"group"`
	// Keys are 16 bytes a session; see [KeyOf].
	Keys []byte `json:"keys"`
	// Wanted says where sessions are already that were placed while the
	// cluster could not agree.
	Wanted []WantedPlace `json:"wanted,omitempty"`
}

// Name implements [Command].
func (AssignSessions) Name() string { return "AssignSessions" }

// Apply implements [Command]; its value is a slice with an [Assignment] for each key.
func (c AssignSessions) Apply(tx *Tx) (any, error) {
	return tx.edit(c.Group, Sticky, func(d *draft) (any, error) {
		keys, err := splitKeys(c.Keys)
		if err != nil {
			return nil, err
		}
		rows, known := d.set.tree.find(keys)
		if err := checkRoom(d.set.Len(), len(keys)-known); err != nil {
			return nil, err
		}
		owners := make(map[int]Owner, len(c.Wanted))
		for _, w := range c.Wanted {
			if w.Key < 0 || w.Key >= len(keys) {
				return nil, invalid("got a wanted place for session %d of %d", w.Key, len(keys))
			}
			owners[w.Key] = Owner{w.Instance, w.Incarnation}
		}
		out, seen := make([]Assignment, len(keys)), unixSeconds(tx.Now)
		for k, key := range keys {
			if err := d.assign(&out[k], row{key: key, seen: seen}, rows[k], owners[k]); err != nil {
				return nil, err
			}
		}
		return out, nil
	})
}

// TouchSessions records that sessions were used. Those that are not there are
// left out.
type TouchSessions struct {
	Group string `json:"group"`
	// Keys are 16 bytes a session; see [KeyOf].
	Keys []byte `json:"keys"`
}

// Name implements [Command].
func (TouchSessions) Name() string { return "TouchSessions" }

// Apply implements [Command]; its value is the number of keys that were there.
func (c TouchSessions) Apply(tx *Tx) (any, error) {
	return tx.edit(c.Group, Sticky, func(d *draft) (any, error) {
		keys, err := splitKeys(c.Keys)
		rows, n := d.set.tree.find(keys)
		for _, old := range rows {
			if seen := unixSeconds(tx.Now); old != nil && old.seen != seen {
				r := *old
				r.seen = seen
				d.swap(old, &r)
			}
		}
		return n, err
	})
}

// RehomeSessions moves sessions whose instance has ended to the least loaded
// ones. It does a bounded part of the work; sessions of living instances stay
// where they are.
type RehomeSessions struct {
	Group string `json:"group"`
	// From is where the scan begins: the Next of the command before, or empty.
	From []byte `json:"from,omitempty"`
	// Limit bounds the sessions that are looked at; [MaxScan] when 0.
	Limit int `json:"limit,omitempty"`
}

// Name implements [Command].
func (RehomeSessions) Name() string { return "RehomeSessions" }

// Apply implements [Command]; its value is a [Scan].
func (c RehomeSessions) Apply(tx *Tx) (any, error) {
	return tx.edit(c.Group, Sticky, func(d *draft) (any, error) {
		var gone []uint32 // they are few, so that a search for each session costs little
		for at, state := range d.status.states {
			if state == slotGone {
				gone = append(gone, d.set.slots[at].number)
			}
		}
		s, err := newScanner(c.From, c.Limit)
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
	})
}

// ExpireSessions removes sessions that were not used for the time to live of
// the group's service. It does a bounded part of the work. A group whose
// service is no longer sticky loses its sessions in this way.
type ExpireSessions RehomeSessions

// Name implements [Command].
func (ExpireSessions) Name() string { return "ExpireSessions" }

// Apply implements [Command]; its value is a [Scan].
func (c ExpireSessions) Apply(tx *Tx) (any, error) {
	return tx.edit(c.Group, "", func(d *draft) (any, error) {
		s, err := newScanner(c.From, c.Limit)
		if err != nil {
			return s.Scan, err
		}
		var expired [][16]byte
		last := tx.Now.Add(-d.ttl).Unix()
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
	})
}

// DeleteSessions removes sessions. Those that are not there are left out; it is an
// error when that leaves none.
type DeleteSessions TouchSessions

// Name implements [Command].
func (DeleteSessions) Name() string { return "DeleteSessions" }

// Apply implements [Command]; its value is the number of sessions removed.
func (c DeleteSessions) Apply(tx *Tx) (any, error) {
	return tx.edit(c.Group, "", func(d *draft) (any, error) {
		keys, err := splitKeys(c.Keys)
		n := d.remove(keys)
		if err == nil && n == 0 {
			return nil, ErrUnknownSession
		}
		d.set.totals.Deleted += uint64(n)
		return n, err
	})
}

// ErrUnknownSession says that the cluster does not know a session. Its id is no part
// of the error, because it may let a client in.
var ErrUnknownSession error = types.Errorf(types.NotFound, "session", "", "does not exist").WithHint("POST …/route places it")

// edit applies a change to the sessions of a group with a strategy, or with any for "". The draft's
// token is greater than every revision at which sessions were written, and writing them raises the revision.
func (tx *Tx) edit(group, strategy string, change func(*draft) (any, error)) (any, error) {
	ttl, err := tx.Cluster.SessionTTL(group, strategy)
	if err != nil {
		return nil, err
	}
	tx.draft = draft{placer: newPlacer(tx.Of(group), tx.Cluster.Fleet(group), tx), token: *tx.Journal.Revision + 1, ttl: ttl}
	value, err := change(&tx.draft)
	if e, refused := errors.AsType[*types.Error](err); refused && e.Noun == "" {
		e.Noun, e.Key = "group", group
	}
	if err == nil && tx.draft.changed {
		set := tx.draft.finish()
		tx.Journal.Record(tx.sets.SetHashed(tx.Journal.Generation, set, set.digest()))
	}
	return value, err
}
