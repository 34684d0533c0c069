package proxy

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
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
	AssignAt(ctx context.Context, group string, key [16]byte, at session.Place) (fsm.Assignment, error)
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
//	                 └─ no quorum ──► hashed ──► provisional cookie ──► assigned later
//	cookie ──► its instance lives ──► that instance
//	              ├─ it does not answer ──► its successor, if it has stopped; else a stand-in
//	              └─ it has ended ──► assigned anew ──► cookie
type sessionState struct {
	ticket session.Ticket
	known  bool // the ticket names a session
	placed bool // the ticket names an instance
	seal   bool // the answer carries a new cookie
	failed bool // its instance did not answer: another is asked this time
	refuse bool // there is no quorum, and the service wants none without
	id     string
}

// openSession finds out which session the request belongs to.
func (x *exchange) openSession() {
	st := &x.t.spec.Stickiness
	if st.Strategy == fsm.StickyStateless {
		return
	}
	cookie := http1.CookieValue(x.w.req.Fields, st.CookieName)
	s := &x.session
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
	if cookie == nil {
		return
	}
	keys := x.from.p.sessionKeys()
	if keys == nil {
		return
	}
	t, err := keys.Open(x.t.group, cookie, x.from.p.unix())
	if err != nil {
		x.t.events.badCookies.Add(1)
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

// sessionInstance returns the instance that a sticky session lives on, or nil when
// the balancer is to choose.
func (x *exchange) sessionInstance() *upstream {
	s := &x.session
	if x.t.spec.Stickiness.Strategy != fsm.StickyTable || x.from.p.sessionKeys() == nil {
		return nil // before there are keys no cookie could tell of the session
	}
	u := x.instanceOfCookie()
	switch {
	case s.failed && (!s.placed || s.ticket.Provisional):
		return nil
	case s.failed:
		return x.successor(u)
	case u == nil || s.ticket.Provisional || x.cookieDue() && !x.refresh(u):
		return x.assign()
	case !u.ejection.out.Load():
		return u
	}
	if next := x.successor(u); next != nil {
		return next
	}
	// It keeps the session. Until it is back the same one answers for it, whichever proxy is asked.
	return x.t.hashed(s.ticket.Session, x.t.split.Main())
}

// successor returns the instance to which the cluster moves a session whose own instance does not
// answer, or nil if the session stays. own is nil when it has left the plan. A draining instance
// may have stopped before this node hears of it, so only the cluster can tell. An answer by a
// stand-in would then move the client twice.
func (x *exchange) successor(own *upstream) *upstream {
	if own != nil && !own.Draining {
		return nil
	}
	a, err := x.askCluster()
	if err != nil || own != nil && a.Instance == own.Instance {
		return nil
	}
	return x.adopt(a)
}

// ttl is how long a session lives without use, in the unit of cookies.
func (x *exchange) ttl() uint32 { return uint32(x.t.spec.Stickiness.TTL.Std() / time.Second) }

// cookieDue reports whether the session's cookie is to be renewed: less than half of its time
// is left, or more than a new one would get.
func (x *exchange) cookieDue() bool {
	ttl, left := x.ttl(), x.session.ticket.Expires-x.from.p.unix()
	return !x.session.seal && (2*left <= ttl+1 || left > ttl)
}

// refresh gives the session a new cookie and notes its use. It reports false when
// the cluster knows nothing of it, or has it elsewhere: a note would be lost.
func (x *exchange) refresh(u *upstream) bool {
	s, p := &x.session, x.from.p
	row, ok := p.cfg.Cluster.State().Session(x.t.group, s.ticket.Session)
	if !ok || row.Instance != u.Instance {
		return false
	}
	s.ticket.Expires, s.seal = p.unix()+x.ttl(), true
	p.cfg.Sessions.Touch(x.t.group, s.ticket.Session)
	return true
}

// keepSession keeps a sticky session alive during a tunnel, which may outlast it, until
// rest is called.
func (x *exchange) keepSession() (rest func()) {
	s := &x.session
	if x.t.spec.Stickiness.Strategy != fsm.StickyTable || !s.placed || s.ticket.Provisional {
		return func() {}
	}
	sessions, group, key, every := x.from.p.cfg.Sessions, x.t.group, s.ticket.Session, x.t.spec.Stickiness.TTL.Std()/4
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
func (x *exchange) assign() *upstream {
	s := &x.session
	if !s.known {
		_, _ = rand.Read(s.ticket.Session[:]) // never fails: it ends the process instead
		s.known = true
	}
	a, err := x.askCluster()
	if err != nil {
		return x.provisional(err)
	}
	return x.adopt(a)
}

// askCluster returns the session's assignment. It proposes the instance of the cookie: the
// client may have data there, whether the cluster knows of it or not.
func (x *exchange) askCluster() (fsm.Assignment, error) {
	var at session.Place
	if u := x.instanceOfCookie(); u != nil {
		at = session.Place{Instance: u.Instance, Incarnation: u.Incarnation}
	}
	ctx, cancel := context.WithTimeout(x.from.p.life, assignTimeout)
	defer cancel()
	return x.from.p.cfg.Sessions.AssignAt(ctx, x.t.group, x.session.ticket.Session, at)
}

// adopt writes an assignment into the session's cookie, and returns its instance.
func (x *exchange) adopt(a fsm.Assignment) *upstream {
	s, p := &x.session, x.from.p
	tag := session.InstanceTag(a.Instance)
	u := x.t.tags[tag]
	if u == nil { // the plan is a moment behind the state
		if t := p.plans.replanned(x.t.group); t != nil {
			x.t, x.w.pick.Tried = t, x.w.tried[:0:maxAttempts]
			u = t.tags[tag]
		}
	}
	s.ticket.Instance, s.ticket.Incarnation, s.ticket.Epoch = tag, uint32(a.Incarnation), a.Epoch
	s.ticket.Expires, s.ticket.Provisional = p.unix()+x.ttl(), false
	s.seal, s.placed = true, true
	return u
}

// instanceOfCookie returns the instance that the session's cookie names, or nil if the plan
// does not have that process.
func (x *exchange) instanceOfCookie() *upstream {
	s := &x.session
	if u := x.t.tags[s.ticket.Instance]; s.placed && u != nil && u.Incarnation == int(s.ticket.Incarnation) {
		return u
	}
	return nil
}

// provisional places a session when the cluster cannot agree. Every node that sees the
// same instances finds the same one, and the next request asks the cluster again.
func (x *exchange) provisional(err error) *upstream {
	s := &x.session
	if kind := fsm.KindOf(err); kind != fsm.NoLeader && kind != fsm.UnknownOutcome {
		s.placed = false
		return nil // no instance takes sessions: the request waits for one
	}
	if x.t.spec.Stickiness.RefuseWithoutQuorum {
		s.refuse = true
		return nil
	}
	u := x.instanceOfCookie()
	if u == nil { // it has no place yet
		u = x.t.hashed(s.ticket.Session, x.t.poolFor(x.splitPoint(), s.placed))
	}
	if u == nil {
		return nil
	}
	s.ticket.Instance, s.ticket.Incarnation = session.InstanceTag(u.Instance), uint32(u.Incarnation)
	s.ticket.Expires = x.from.p.unix() + uint32(provisionalTTL/time.Second)
	s.ticket.Provisional, s.placed, s.seal = true, true, true
	return u
}

// hashed returns the instance that every proxy picks for a session that cannot go to
// its own, of those that get the requests for a pool.
func (t *target) hashed(key [16]byte, want fsm.Pool) *upstream {
	return fsm.Rendezvous(key, t.order[want][0].ups, func(u *upstream) string { return u.Instance })
}

var errRefused = errors.New("the cluster has no quorum to place a new session")

// unix is the cluster's time in seconds of Unix time.
func (p *Proxy) unix() uint32 { return uint32(p.cfg.Sessions.Now().Unix()) }

func (p *Proxy) sessionKeys() *session.Keys {
	if p.cfg.Sessions == nil {
		return nil
	}
	return p.cfg.Sessions.Keys()
}

// appendSessionField tells the instance which session the request is of.
func (x *exchange) appendSessionField(b []byte) []byte {
	s := &x.session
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
func (x *exchange) appendCookie(b []byte) []byte {
	if !x.session.seal {
		return b
	}
	mark := len(b)
	b = append(b, "Set-Cookie: "...)
	value := len(b)
	if b = x.appendSetCookie(b); len(b) == value {
		return b[:mark]
	}
	return append(b, "\r\n"...)
}

// appendSetCookie appends the value of the Set-Cookie field.
func (x *exchange) appendSetCookie(b []byte) []byte {
	s, st := &x.session, &x.t.spec.Stickiness
	if !s.seal {
		return b
	}
	keys := x.from.p.sessionKeys()
	if st.Strategy == fsm.StickyTable && keys == nil {
		return b
	}
	b = append(append(b, st.CookieName...), '=')
	if st.Strategy == fsm.StickyTable {
		b = keys.Append(b, x.t.group, &s.ticket)
	} else {
		b = append(b, s.id...)
	}
	b = append(b, "; Path="...)
	if p := x.t.spec.PathPrefix; p != "" {
		b = append(b, p...)
	} else {
		b = append(b, '/')
	}
	b = append(b, "; Max-Age="...)
	b = strconv.AppendInt(b, int64(st.TTL.Std()/time.Second), 10)
	b = append(b, "; HttpOnly; SameSite=Lax"...)
	if x.secure() && !st.Insecure {
		b = append(b, "; Secure"...)
	}
	return b
}

// replyNoQuorum answers a new session that cannot be placed.
func (x *exchange) replyNoQuorum() bool {
	x.err = errRefused
	return x.replyError(answer{status: http.StatusServiceUnavailable, code: "no_leader", cause: causeNoQuorum, message: errRefused.Error(), retryAfter: time.Second})
}
