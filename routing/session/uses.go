package session

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

// uses are the sessions of one group whose use is not recorded yet.
type uses struct {
	keys map[[16]byte]int64  // of sticky sessions, each with its lastUse at the time of the note
	ids  map[string]struct{} // of sessions with data

	discarded map[[16]byte]struct{} // sticky sessions that no client has got
}

// Touch notes that a sticky session was used; the cluster learns it soon.
func (m *Manager) Touch(group string, key [16]byte) {
	last := lastUse(m.cluster.State(), group, key)

	m.mu.Lock()
	defer m.mu.Unlock()
	add(m.usesOf(group).keys, key, last, &m.count)
}

// lastUse returns the recorded use of a sticky session, in seconds of Unix time.
func lastUse(s *fsm.State, group string, key [16]byte) int64 {
	row, _ := s.Session(group, key)
	return row.Seen.Unix()
}

// TouchData notes that a session with data was used. It may be called for every request:
// the data is renewed only when half of its time has passed.
func (m *Manager) TouchData(group, id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	add(m.usesOf(group).ids, id, struct{}{}, &m.count)
}

// Discard notes that no client has got a sticky session; the cluster deletes it soon.
func (m *Manager) Discard(group string, key [16]byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	add(m.usesOf(group).discarded, key, struct{}{}, &m.count)
}

// usesOf returns the uses of a group, with m.mu held.
func (m *Manager) usesOf(group string) *uses {
	u := m.used[group]
	if u == nil {
		u = &uses{keys: map[[16]byte]int64{}, ids: map[string]struct{}{}, discarded: map[[16]byte]struct{}{}}
		m.used[group] = u
	}
	return u
}

// add puts a session into a set and counts it, unless the count is at its limit.
func add[K comparable, V any](set map[K]V, session K, value V, count *int) {
	if _, has := set[session]; !has && *count < maxTouched {
		set[session] = value
		*count++
	}
}

// recordingPause returns how long uses may wait to be recorded, so that no session ends meanwhile.
func recordingPause(s *fsm.State) time.Duration {
	pause := touchEvery
	for _, g := range s.Groups.All() {
		if g.Service != nil && g.Service.Stickiness.TTL > 0 {
			pause = min(pause, g.Service.Stickiness.TTL.Std()/touchShare)
		}
	}
	return pause
}

// record proposes what was noted. What the cluster could not agree on is noted again.
func (m *Manager) record(ctx context.Context) {
	m.mu.Lock()
	used := m.used
	m.used, m.count = map[string]*uses{}, 0
	m.mu.Unlock()

	ctx = fsm.WithActor(ctx, "sessions")
	for group, u := range used {
		// Another node, or the previous round, may have recorded a use since the note.
		s := m.cluster.State()
		maps.DeleteFunc(u.keys, func(key [16]byte, last int64) bool { return lastUse(s, group, key) > last })

		for ids := range slices.Chunk(m.takeRenewals(group, u), affinity.MaxRenewals) {
			if m.commit(ctx, group, affinity.RenewSessions{Group: group, Sessions: ids}) {
				continue
			}
			for _, id := range ids {
				m.Touch(group, affinity.KeyOf(id))
				m.TouchData(group, id)
			}
		}

		for keys := range slices.Chunk(slices.Collect(maps.Keys(u.keys)), affinity.MaxKeys) {
			if m.commit(ctx, group, affinity.TouchSessions{Group: group, Keys: pack(keys)}) {
				continue
			}
			for _, key := range keys {
				m.Touch(group, key)
			}
		}

		for keys := range slices.Chunk(slices.Collect(maps.Keys(u.discarded)), affinity.MaxKeys) {
			m.commit(ctx, group, affinity.DeleteSessions{Group: group, Keys: pack(keys)}) // if it fails, they expire
		}
	}
}

// takeRenewals returns the sessions whose data is to be renewed, and removes their keys from u: one command serves both.
// Data that is not due is renewed along with its sticky session, so that the two stay in step.
func (m *Manager) takeRenewals(group string, u *uses) (ids []string) {
	s, now := m.cluster.State(), m.Now()
	ttl, _ := s.SessionTTL(group, "") // a group that is gone has no data
	for id := range u.ids {
		key := affinity.KeyOf(id)
		_, isTouched := u.keys[key]
		d, has := s.Sessions.Data.Get(group + "/" + id)
		if has && d.Renews && (isTouched || d.NeedsRenewal(now, ttl)) {
			ids = append(ids, id)
			delete(u.keys, key)
		}
	}
	return ids
}

// commit proposes one command; it returns false when another try is worthwhile.
func (m *Manager) commit(ctx context.Context, group string, c affinity.Command) bool {
	if ctx.Err() != nil {
		return false
	}

	limited, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	_, err := m.cluster.Propose(limited, fsm.OnSessions(c))
	if kind := fsm.KindOf(err); err == nil || kind == fsm.NotFound || kind == fsm.Conflict {
		return true // if it has failed, the group is gone or has another strategy now
	}
	if ctx.Err() == nil {
		m.log.Warn("cannot record session activity; will retry", "group", group, "err", err)
	}
	return false
}
