package proxy

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/routing/http1"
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
	// Now is the cluster's time, in which cookies expire.
	Now() time.Time
}

// sessionField tells the instance the session's id.
const sessionField = "Paceline-Session"

// provisionalTTL is how long a client may use a place that the cluster has not confirmed.
const provisionalTTL = 30 * time.Second

// sessionState is what one request knows of its session.
//
//	no cookie ──► assigned by the cluster ──► cookie
//	                 └─ no quorum, or too many ──► hashed ──► provisional cookie ──► assigned later
//	cookie ──► its instance lives ──► that instance
//	              ├─ it does not answer ──► its successor, if it has stopped; else a stand-in
//	              └─ it has ended ──► assigned anew ──► cookie
type sessionState struct {
	k        *picker
	ticket   session.Ticket
	id       string // of a session without a ticket
	known    bool   // the ticket names a session
	isNew    bool   // this request has created that session
	placed   bool   // the ticket names an instance
	seal     bool   // the answer carries a new cookie
	deferred bool   // it is not committed by this request; see sessionCommits
	noQuorum bool   // it cannot be placed, and the service wants none without

	proposed *upstream // for a new session that is compared; nil leaves the choice to the cluster
}

// open finds out which session the request belongs to.
func (s *sessionState) open() {
	st := &s.k.t.spec.Stickiness
	cookie := http1.CookieValue(s.k.req.Fields, st.CookieName)
	if st.Strategy != fsm.StickyTable {
		// The cookie is nothing but the session's id: whoever makes one up
		// only makes up a session.
		if id := string(cookie); session.ValidID(id) {
			s.id = id
		} else {
			s.id, s.seal = newSessionID(), true
		}
		return
	}
	keys := s.k.p.sessionKeys()
	if cookie == nil || keys == nil {
		return
	}
	t, err := keys.Open(s.k.t.group, cookie, s.k.p.unix())
	if err != nil {
		s.k.t.events.badCookies.Add(1)
		return
	}
	s.ticket, s.known, s.placed = t, true, true
}

// newSessionID makes the id of a session: its key, in hexadecimal digits.
func newSessionID() string {
	var key [16]byte
	_, _ = rand.Read(key[:]) // never fails: it ends the process instead
	return hex.EncodeToString(key[:])
}

// instance returns the instance that a sticky session lives on, or nil when
// the balancer is to choose. hasFailed says that it did not answer: another is asked this time.
func (s *sessionState) instance(hasFailed bool) *upstream {
	if s.k.p.sessionKeys() == nil {
		return nil // before there are keys no cookie could tell of the session
	}
	u := s.instanceOfCookie()
	switch {
	case hasFailed && (!s.placed || s.ticket.Provisional):
		return nil
	case hasFailed:
		return s.successor(u)
	case u == nil || s.ticket.Provisional || s.cookieDue() && !s.refresh(u):
		return s.assign()
	case !u.ejection.out.Load():
		return u
	}
	if next := s.successor(u); next != nil {
		return next
	}
	// It keeps the session. Until it is back the same one answers for it, whichever proxy is asked.
	return s.k.t.hashed(s.ticket.Session, s.k.t.split.Main())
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
	ttl, left := s.ttl(), s.ticket.Expires-s.k.p.unix()
	return !s.seal && (2*left <= ttl+1 || left > ttl)
}

// refresh gives the session a new cookie and notes its use. It reports false when
// the cluster knows nothing of it, or has it elsewhere: a note would be lost.
func (s *sessionState) refresh(u *upstream) bool {
	p := s.k.p
	row, ok := p.cfg.Cluster.State().Session(s.k.t.group, s.ticket.Session)
	if !ok || row.Instance != u.Instance {
		return false
	}
	s.ticket.Expires, s.seal = p.unix()+s.ttl(), true
	p.cfg.Sessions.Touch(s.k.t.group, s.ticket.Session)
	return true
}

// keepAlive keeps a sticky session alive during a tunnel, which may outlast it, until stop is called.
func (s *sessionState) keepAlive() (stop func()) {
	st := &s.k.t.spec.Stickiness
	if st.Strategy != fsm.StickyTable || !s.placed || s.ticket.Provisional {
		return func() {}
	}
	sessions, group, key, every := s.k.p.cfg.Sessions, s.k.t.group, s.ticket.Session, st.TTL.Std()/4
	var mu sync.Mutex // the first may be due before t is known
	mu.Lock()
	defer mu.Unlock()
	over := false
	var t *time.Timer
	t = time.AfterFunc(every, func() {
		mu.Lock()
		defer mu.Unlock()
		if !over {
			sessions.Touch(group, key)
			t.Reset(every)
		}
	})
	return func() {
		mu.Lock()
		defer mu.Unlock()
		over = true
		t.Stop()
	}
}

// assign asks the cluster for the session's instance.
func (s *sessionState) assign() *upstream {
	if !s.known {
		_, _ = rand.Read(s.ticket.Session[:]) // never fails: it ends the process instead
		s.known, s.isNew = true, true
		s.proposed = s.k.t.enrollSession(&s.ticket.Session)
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
		u = s.k.t.hashed(s.ticket.Session, s.k.t.poolFor(s.placementPoint(), s.placed))
	}
	if u == nil {
		return nil
	}
	s.ticket.Instance, s.ticket.Incarnation = session.InstanceTag(u.Instance), uint32(u.Incarnation)
	expires := s.k.p.unix() + ttl
	if !s.ticket.Provisional || s.ticket.Expires < expires {
		s.ticket.Expires = expires
	}
	s.ticket.Provisional, s.placed, s.seal = true, true, true
	return u
}

// placementPoint returns the number that decides the pool of a session without a place. No other proxy knows
// a new session, so it can take its turn, as it would in the cluster; its key would meet a share only on average.
func (s *sessionState) placementPoint() uint64 {
	if s.isNew {
		return s.k.sequencePoint()
	}
	return s.k.splitPoint()
}

// hashed returns the instance that every proxy picks for a session that cannot go to
// its own, of those that get the requests for a pool.
func (t *target) hashed(key [16]byte, want fsm.Pool) *upstream {
	return affinity.Rendezvous(key, t.order[want][0].ups, func(u *upstream) string { return u.Instance })
}

var errNoQuorum = errors.New("cannot assign a new session: the cluster has no quorum")

// unix is the cluster's time in seconds of Unix time.
func (e *env) unix() uint32 { return uint32(e.cfg.Sessions.Now().Unix()) }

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
		return http1.AppendField(b, sessionField, s.id)
	case s.known:
		b = append(b, sessionField+": "...)
		b = hex.AppendEncode(b, s.ticket.Session[:])
		return append(b, "\r\n"...)
	}
	return b
}

// appendCookie appends the Set-Cookie field of a session whose cookie is to be renewed.
func (s *sessionState) appendCookie(b []byte) []byte {
	if !s.seal {
		return b
	}
	mark := len(b)
	b = append(b, "Set-Cookie: "...)
	value := len(b)
	if b = s.appendSetCookie(b); len(b) == value {
		return b[:mark]
	}
	return append(b, "\r\n"...)
}

// appendSetCookie appends the value of the Set-Cookie field.
func (s *sessionState) appendSetCookie(b []byte) []byte {
	st := &s.k.t.spec.Stickiness
	if !s.seal {
		return b
	}
	keys := s.k.p.sessionKeys()
	if st.Strategy == fsm.StickyTable && keys == nil {
		return b
	}
	b = append(append(b, st.CookieName...), '=')
	if st.Strategy == fsm.StickyTable {
		b = keys.Append(b, s.k.t.group, &s.ticket)
	} else {
		b = append(b, s.id...)
	}
	b = append(b, "; Path="...)
	b = appendEscaped(b, cookiePath(s.k.t.spec.PathPrefix))
	b = append(b, "; Max-Age="...)
	b = strconv.AppendInt(b, int64(st.TTL.Std()/time.Second), 10)
	b = append(b, "; HttpOnly; SameSite=Lax"...)
	if s.k.isSecure(s.k.req) && !st.Insecure {
		b = append(b, "; Secure"...)
	}
	return b
}

// cookiePath returns the Path of a route's cookie. A semicolon would begin another attribute, and browsers
// do not match its escaped form, so such a prefix is cut to the segments before it.
func cookiePath(prefix string) string {
	before, _, hasSemicolon := strings.Cut(prefix, ";")
	if hasSemicolon {
		prefix = before[:strings.LastIndexByte(before, '/')+1]
	}
	return cmp.Or(prefix, "/")
}
