package proxy

import (
	"encoding/hex"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

// streamNotes is how often an open stream notes its session's use within one ttl.
const streamNotes = 4

// sessionUse is a session as the cluster records it: a row if it is sticky, and perhaps data. Uses are recorded
// whether or not the cookie can be renewed. The zero value is no session.
type sessionUse struct {
	p     *Proxy
	group string
	ttl   time.Duration
	key   [16]byte // of a sticky session
	id    string   // of any other
}

// use returns the request's session.
func (s *sessionState) use() sessionUse {
	if !s.known && s.id == "" {
		return sessionUse{}
	}
	return s.useOf(s.ticket.Session)
}

func (s *sessionState) useOf(key [16]byte) sessionUse {
	return sessionUse{p: s.k.p, group: s.k.t.group, ttl: s.k.t.spec.Stickiness.TTL.Std(), key: key, id: s.id}
}

func (u sessionUse) isSticky() bool { return u.id == "" }

// name returns the id under which instances know the session, and store its data.
func (u sessionUse) name() string {
	if u.isSticky() {
		return hex.EncodeToString(u.key[:])
	}
	return u.id
}

// note has the use recorded, if half of the ttl has passed since the last record.
func (u sessionUse) note() {
	if u.p == nil || u.p.cfg.Sessions == nil {
		return
	}

	state, sessions := u.p.cfg.Cluster.State(), u.p.cfg.Sessions
	if idle, hasRow := u.idle(state); hasRow && idle >= u.ttl/2 {
		sessions.Touch(u.group, u.key)
	}
	if !state.Sessions.Usages.Has(u.group) {
		return
	}

	// Made-up ids have no data, so they cannot crowd out the notes of real ones.
	if id := u.name(); state.Sessions.Data.Has(u.group + "/" + id) {
		sessions.TouchData(u.group, id)
	}
}

// idle returns the time since the recorded use of a sticky session, and whether the state has its row.
func (u sessionUse) idle(state *fsm.State) (time.Duration, bool) {
	if !u.isSticky() {
		return 0, false
	}
	row, hasRow := state.Sessions.Of(u.group).Get(u.key, func(affinity.Owner) bool { return false })
	return u.p.sessionTime().Sub(row.Seen), hasRow
}

// data returns the session's data, or nil if it has none that is unexpired.
func (u sessionUse) data() *affinity.SessionData {
	d, has := u.p.cfg.Cluster.State().Sessions.Data.Get(u.group + "/" + u.name())
	if !has || d.Expired(u.p.sessionTime()) {
		return nil
	}
	return d
}

// isAlive reports whether the node's state has a recent use of the session, or unexpired data.
func (u sessionUse) isAlive() bool {
	idle, hasRow := u.idle(u.p.cfg.Cluster.State())
	return (hasRow && idle < u.ttl) || u.data() != nil
}

// beginStream keeps the session alive during a tunnel or an event stream, until end is called.
func (s *sessionState) beginStream() (end func()) {
	use := s.use()
	if use.p == nil {
		return func() {}
	}

	// The stream's head is the last chance to set a cookie with the whole grace and the newest key.
	s.seal = s.seal || s.placed || !use.isSticky()
	s.stamp.hasStreamed = true

	var mu sync.Mutex // the first note may be due before timer is set
	mu.Lock()
	defer mu.Unlock()
	isOver := false
	var timer *time.Timer
	timer = time.AfterFunc(use.ttl/streamNotes, func() {
		mu.Lock()
		defer mu.Unlock()
		if !isOver {
			use.note()
			timer.Reset(use.ttl / streamNotes)
		}
	})
	return func() {
		mu.Lock()
		defer mu.Unlock()
		isOver = true
		timer.Stop()
		use.note()
	}
}
