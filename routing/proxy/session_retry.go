package proxy

import (
	"crypto/rand"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/balance"
	"github.com/pacelinehq/paceline/routing/session"
)

// A new session belongs to the instance that responds to its first request, because that instance may keep state for it.
// No client knows the session yet, so a retry replaces it with one that leads to the next instance. An established
// session is never replaced: its stand-in must not take it.

const (
	// spreadAfterRetry is how long new sessions go to random instances after one was discarded. An instance that
	// fails keeps no sessions, so it has the fewest, and the cluster would give it every new one.
	spreadAfterRetry = 30 * time.Second
	// drawsPerInstance bounds the search for an id that hashes to a given instance.
	drawsPerInstance = 64
)

// bindTo makes a new session lead to the instance of the next attempt.
func (s *sessionState) bindTo(u *upstream) {
	k := s.k
	isHashed := s.id != "" && k.t.spec.Stickiness.Strategy == fsm.StickyHash && !k.attempts.IsSharded
	switch {
	case s.placed && !s.instanceOfCookie().is(u):
		s.replaceTicket(u)
	case isHashed && k.up != nil:
		s.replaceID(u)
	}
}

// replaceTicket begins a sticky session anew at an instance. It needs a new key, because the cluster may have a row for
// the old one, and moves no row away from a living instance.
func (s *sessionState) replaceTicket(u *upstream) {
	k := s.k
	if !s.ticket.Provisional {
		k.p.cfg.Sessions.Discard(k.t.group, s.ticket.Session)
		k.t.spreadUntil.Store(int64(k.now() + spreadAfterRetry))
		s.commitsLate = true
	}

	s.ticket = session.Ticket{}
	_, _ = rand.Read(s.ticket.Session[:]) // never fails: it ends the process instead
	s.deferred = true                     // further attempts cause no writes
	s.placeAt(u, s.ttl())
}

// commitLate records the place of a replaced session. If that fails, the cookie stays provisional, and is committed when it returns.
func (s *sessionState) commitLate() {
	if !s.commitsLate {
		return
	}
	if a, err := s.askCluster(); err == nil && a.Instance == s.k.up.Instance {
		s.adopt(a)
	}
}

// replaceID draws ids until one hashes to an instance. It keeps the old id if it finds none.
func (s *sessionState) replaceID(u *upstream) {
	k, old := s.k, s.id
	for range drawsPerInstance * len(k.t.ups) {
		if k.firstChoice().is(u) {
			return
		}
		s.id = s.newID()
	}
	s.id = old
}

// firstChoice returns the instance to which a hash session's next request would go, or nil. It claims no slot there.
func (k *picker) firstChoice() *upstream {
	ask := balance.Request{Hash: k.hash(), Now: k.ask.Now}
	for _, p := range k.t.order[k.t.poolFor(k.splitPoint(), false)] {
		if n := p.set.Pick(&ask); n >= 0 {
			return p.ups[n]
		}
	}
	return nil
}

// propose returns the instance for a new sticky session, or nil to leave the choice to the cluster.
func (s *sessionState) propose() *upstream {
	t := s.k.t
	if t.enrollSession(&s.ticket.Session) {
		return s.hashedPlace(t.split.Main())
	}
	if until := t.spreadUntil.Load(); until != 0 && int64(s.k.now()) < until {
		return s.hashedPlace(t.poolFor(s.placementPoint(), false))
	}
	return nil
}
