package proxy

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/session"
)

// Sessions assigns clients to instances; [session.Manager] does.
type Sessions interface {
	// Keys seal and open the cookies; nil before there are any.
	Keys() *session.Keys
	// Use takes the keys of a state.
	Use(s *fsm.State)
	// AssignAt returns where a session lives. One that the cluster does not
	// know lives where it is already, if that can be; at is zero for nowhere.
	AssignAt(ctx context.Context, group string, key [16]byte, at session.Place) (affinity.Assignment, error)
	// Touch notes that a session was used.
	Touch(group string, key [16]byte)
	// TouchData notes that the data of a session was used.
	TouchData(group, id string)
	// Discard notes that no client has got a session that was assigned.
	Discard(group string, key [16]byte)
	// Now is the cluster's time, in which cookies expire.
	Now() time.Time
}

// provisionalTTL is how long a client may use a place that the cluster has not confirmed.
const provisionalTTL = 30 * time.Second

// sessionState is what one request knows of its session.
//
//	expired cookie ──► the cluster has recorded a use ──► as a cookie; else as none
//	no cookie ──► assigned by the cluster ──► cookie
//	                 └─ no quorum, or too many ──► hashed ──► provisional cookie ──► assigned later
//	first request ──► retried elsewhere ──► another session, at the instance that responds; see bindTo
//	cookie ──► its instance lives ──► that instance
//	              ├─ it fails the request ──► the client gets the error; a stand-in if the session has stored data
//	              ├─ it is dead or ejected ──► its successor, if it has stopped; else a stand-in
//	              └─ it has ended ──► assigned anew ──► cookie
type sessionState struct {
	k        *picker
	ticket   session.Ticket
	id       string // of a session without a ticket
	stamp    stamp  // of that id
	known    bool   // the ticket names a session
	isNew    bool   // this request has created the session
	placed   bool   // the ticket names an instance
	seal     bool   // the client is to get a new cookie
	deferred bool   // it is not committed by this request; see sessionCommits
	noQuorum bool   // it cannot be placed, and the service wants none without

	commitsLate     bool // a retry has replaced its committed place, so its response commits the new one
	isUnchecked     bool // this node could not check the id, and must not vouch for it
	hasPending      bool // the request has a pending cookie, which its response is to delete
	hasStickyCookie bool // the request has the cookie NAME.sticky
	hasOwnCookie    bool // the request's cookie NAME is no ticket, so it is the program's own

	cameFrom process         // that the request's cookie names; zero for none
	proposed *upstream       // for a new session; nil leaves the choice to the cluster
	expired  *session.Ticket // of a cookie whose session has ended, unless this node's state is behind
}

// process is one incarnation of an instance, as a ticket names it.
type process struct {
	instance    [16]byte
	incarnation uint32
}

// open finds out which session the request belongs to, and notes its use.
func (s *sessionState) open() {
	pending := http1.CookieValue(s.k.req.Fields, s.k.t.cookie.pendingName)
	switch {
	case s.k.t.spec.Stickiness.Strategy != fsm.StickyTable:
		s.openID(pending)
	case s.k.p.sessionKeys() == nil:
		return
	default:
		s.openTicket()
		if !s.known {
			s.adoptPending(pending)
		}
	}

	s.hasPending = pending != nil
	s.use().note()
}

// openTicket reads the cookie of a sticky session.
func (s *sessionState) openTicket() {
	c := &s.k.t.cookie
	cookie := http1.CookieValue(s.k.req.Fields, c.stickyName)
	s.hasStickyCookie = cookie != nil
	if cookie == nil {
		cookie = http1.CookieValue(s.k.req.Fields, c.name)
	}
	if len(cookie) == 0 { // a logout may leave an empty cookie
		return
	}

	t, err := s.k.p.sessionKeys().Open(s.k.t.group, cookie, s.k.p.unix())
	s.hasOwnCookie = errors.Is(err, session.ErrMalformed) && !s.hasStickyCookie && !s.isFormerID(cookie)
	switch {
	case err == nil:
		s.accept(&t)
	case errors.Is(err, session.ErrExpired):
		s.expired = new(t)
		s.resume()
	case s.hasOwnCookie && c.isCustom: // expected, and so not counted
	default:
		s.k.t.events.badCookies.Add(1)
	}
}

// isFormerID reports whether a cookie is an id that a proxy issued while the service had another strategy. Its stamp shows
// that even without a signature. Under a custom name, the program may have adopted the id as its own.
func (s *sessionState) isFormerID(cookie []byte) bool {
	c := &s.k.t.cookie
	return !c.isCustom && session.HasIssuedForm(string(cookie)) && http1.CookieValue(s.k.req.Fields, c.stampName) != nil
}

// accept makes a cookie's ticket that of the request.
func (s *sessionState) accept(t *session.Ticket) {
	s.ticket, s.known, s.placed = *t, true, true
	s.cameFrom = process{t.Instance, t.Incarnation}
}

// resume accepts an expired cookie if its session has not ended, and reports whether it did. A WebSocket or a
// cacheable asset uses a session but cannot renew its cookie.
func (s *sessionState) resume() bool {
	t := s.expired
	if t == nil || !s.useOf(t.Session).isAlive() {
		return false
	}

	*s = sessionState{k: s.k, hasPending: s.hasPending, hasStickyCookie: s.hasStickyCookie}
	s.accept(t)
	s.ticket.Expires = 0 // a ticket under a retired key may claim any time
	return true
}

// instance returns the instance that a sticky session lives on, or nil when
// the balancer is to choose. hasFailed says that it did not answer: another is asked this time.
func (s *sessionState) instance(hasFailed bool) *upstream {
	if s.k.p.sessionKeys() == nil {
		return nil // before there are keys no cookie could tell of the session
	}
	u := s.instanceOfCookie()
	switch {
	case hasFailed && (!s.placed || s.isNew):
		return nil
	case hasFailed && s.ticket.Provisional:
		return s.standIn(u)
	case hasFailed:
	case u == nil || s.ticket.Provisional || s.cookieDue() && !s.refresh(u):
		return s.assign()
	case !s.k.isTurnedAway(u):
		return u
	}
	if next := s.successor(u); next != nil {
		return next
	}
	return s.standIn(u)
}

// standIn returns the instance that responds for a session's own until that is back, or nil if none is left to try. It is
// the same for a retry and for later requests, at every proxy, whether or not that has ejected the session's own instance.
func (s *sessionState) standIn(own *upstream) *upstream {
	k := s.k
	return k.t.hashed(s.ticket.Session, k.t.split.Main(), func(u *upstream) bool {
		return u.is(own) || slices.ContainsFunc(k.ask.Tried, func(n int32) bool { return k.t.ups[n] == u })
	})
}

// successor returns the instance to which the cluster moves a session whose own instance does not
// answer, or nil if the session stays. own is nil when it has left the plan. A draining instance
// may have stopped before this node hears of it, so only the cluster can tell. An answer by a
// stand-in would then move the client twice.
func (s *sessionState) successor(own *upstream) *upstream {
	if own != nil && !own.Draining {
		return nil
	}
	a, err := s.askCluster()
	if err != nil || own != nil && a.Instance == own.Instance {
		return nil
	}
	return s.adopt(a)
}

// ttl is how long a session lives without use, in the unit of cookies.
func (s *sessionState) ttl() uint32 { return uint32(s.k.t.spec.Stickiness.TTL.Std() / time.Second) }

// cookieDue reports whether the session's cookie is to be renewed: less than half of its time
// is left, or more than a new one would get.
func (s *sessionState) cookieDue() bool {
	return !s.seal && s.isDue(s.ticket.Expires)
}

// isDue is the rule of cookieDue for a time of expiry, which may have passed.
func (s *sessionState) isDue(expires uint32) bool {
	ttl, left := int64(s.ttl()), int64(expires)-int64(s.k.p.unix())
	return 2*left <= ttl+1 || left > ttl
}

// refresh gives the session a new cookie. It reports false when the cluster knows
// nothing of the session, or has it elsewhere.
func (s *sessionState) refresh(u *upstream) bool {
	p := s.k.p
	row, ok := p.cfg.Cluster.State().Session(s.k.t.group, s.ticket.Session)
	if !ok || row.Instance != u.Instance {
		return false
	}
	s.ticket.Expires, s.seal = p.unix()+s.ttl(), true
	return true
}

// assign asks the cluster for the session's instance.
func (s *sessionState) assign() *upstream {
	if !s.known {
		_, _ = rand.Read(s.ticket.Session[:]) // never fails: it ends the process instead
		s.known, s.isNew = true, true
		s.proposed = s.propose()
		s.deferred = s.defersNew()
	} else if a, ok := s.recall(); ok {
		return s.adopt(a)
	}
	if s.deferred {
		return s.placeLocally(s.ttl())
	}

	a, err := s.askCluster()
	if err != nil {
		return s.provisional(err)
	}
	s.k.p.commits.agreed(s.k.now())
	if s.resume() { // the assignment has brought the node's state up to date
		s.use().note()
		return s.instance(false)
	}
	return s.adopt(a)
}

// askCluster returns the session's assignment. It proposes the instance of the cookie: the
// client may have data there, whether the cluster knows of it or not.
func (s *sessionState) askCluster() (affinity.Assignment, error) {
	var at session.Place
	if u := cmp.Or(s.instanceOfCookie(), s.proposed); u != nil {
		at = session.Place{Instance: u.Instance, Incarnation: u.Incarnation}
	}
	ctx, cancel := context.WithTimeout(s.k.p.life, assignTimeout)
	defer cancel()
	return s.k.p.cfg.Sessions.AssignAt(ctx, s.k.t.group, s.ticket.Session, at)
}

// adopt writes an assignment into the session's cookie, and returns its instance.
func (s *sessionState) adopt(a affinity.Assignment) *upstream {
	p := s.k.p
	tag := session.InstanceTag(a.Instance)
	u := s.k.t.tags[tag]
	if u == nil { // the plan is a moment behind the state
		s.k.use(p.plans.replanned(s.k.t.group))
		u = s.k.t.tags[tag]
	}
	s.ticket.Instance, s.ticket.Incarnation, s.ticket.Epoch = tag, uint32(a.Incarnation), a.Epoch
	s.ticket.Expires, s.ticket.Provisional = p.unix()+s.ttl(), false
	s.seal, s.placed = true, true
	return u
}

// instanceOfCookie returns the instance that the session's cookie names, or nil if the plan
// does not have that process.
func (s *sessionState) instanceOfCookie() *upstream {
	if u := s.k.t.tags[s.ticket.Instance]; s.placed && u != nil && u.Incarnation == int(s.ticket.Incarnation) {
		return u
	}
	return nil
}

// provisional places a session when the cluster cannot agree. Every node that sees the
// same instances finds the same one, and the next request asks the cluster again.
func (s *sessionState) provisional(err error) *upstream {
	if kind := fsm.KindOf(err); kind != fsm.NoLeader && kind != fsm.UnknownOutcome {
		s.placed = false
		return nil // no instance takes sessions: the request waits for one
	}
	if s.k.t.spec.Stickiness.RefuseWithoutQuorum {
		s.noQuorum = true
		return nil
	}
	return s.placeLocally(uint32(provisionalTTL / time.Second))
}

// placeLocally gives the session a provisional cookie for at least so many seconds, and returns its instance.
func (s *sessionState) placeLocally(ttl uint32) *upstream {
	u := s.instanceOfCookie()
	if u == nil { // it has no place yet
		u = s.hashedPlace(s.k.t.poolFor(s.placementPoint(), s.placed))
	}
	if u == nil {
		return nil
	}
	s.placeAt(u, ttl)
	return u
}

// placeAt is placeLocally for a given instance.
func (s *sessionState) placeAt(u *upstream, ttl uint32) {
	s.ticket.Instance, s.ticket.Incarnation = session.InstanceTag(u.Instance), uint32(u.Incarnation)
	expires := s.k.p.unix() + ttl
	if !s.ticket.Provisional || s.ticket.Expires < expires {
		s.ticket.Expires = expires
	}
	s.ticket.Provisional, s.placed, s.seal = true, true, true
}

// placementPoint returns the number that decides the pool of a session without a place. No other proxy knows
// a new session, so it can take its turn, as it would in the cluster; its key would meet a share only on average.
func (s *sessionState) placementPoint() uint64 {
	if s.isNew {
		return s.k.sequencePoint()
	}
	return s.k.splitPoint()
}

// hashedPlace returns the instance at which a proxy places the session by itself. That is an avoided one only if there is no other.
func (s *sessionState) hashedPlace(want fsm.Pool) *upstream {
	t, now := s.k.t, s.k.p.sessionTime()
	if u := t.hashed(s.ticket.Session, want, func(u *upstream) bool { return u.isAvoided(now) }); u != nil {
		return u
	}
	return t.hashed(s.ticket.Session, want, func(*upstream) bool { return false })
}

// hashed returns the instance that every proxy picks for a session, of those that get the requests for a pool and are not
// skipped, or nil.
func (t *target) hashed(key [16]byte, want fsm.Pool, isSkipped func(*upstream) bool) *upstream {
	ups := t.order[want][0].ups
	if slices.ContainsFunc(ups, isSkipped) {
		ups = slices.DeleteFunc(slices.Clone(ups), isSkipped)
	}
	return affinity.Rendezvous(key, ups, func(u *upstream) string { return u.Instance })
}

var errNoQuorum = errors.New("cannot assign a new session: the cluster has no quorum")

// sessionTime is the cluster's time. A proxy without [Sessions] has only its own.
func (e *env) sessionTime() time.Time {
	if e.cfg.Sessions == nil {
		return time.Now()
	}
	return e.cfg.Sessions.Now()
}

// unix is the cluster's time in seconds of Unix time.
func (e *env) unix() uint32 { return uint32(e.sessionTime().Unix()) }

func (e *env) sessionKeys() *session.Keys {
	if e.cfg.Sessions == nil {
		return nil
	}
	return e.cfg.Sessions.Keys()
}

// appendField tells the instance which session the request is of.
func (s *sessionState) appendField(b []byte) []byte {
	switch {
	case s.id != "":
		return http1.AppendField(b, header.Session, s.id)
	case s.known:
		b = append(b, header.Session+": "...)
		b = hex.AppendEncode(b, s.ticket.Session[:])
		if s.isElsewhere() {
			b = append(b, "\r\n"+header.SessionMoved+": true"...)
		}
		return append(b, "\r\n"...)
	}
	return b
}

// isElsewhere reports whether the request goes to another process than its cookie names: the session has moved,
// or another instance stands in.
func (s *sessionState) isElsewhere() bool {
	u := s.k.up
	return s.cameFrom != process{} && s.cameFrom != process{session.InstanceTag(u.Instance), uint32(u.Incarnation)}
}
