package proxy

import (
	"bytes"
	"cmp"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/session"
)

// cookieGrace is how much longer than the ttl a client keeps its cookie. No cookie can be renewed
// during a stream, so this is the longest stream after which the client finds its session again.
const cookieGrace = 30 * 24 * time.Hour

// stickySuffix makes the name of a sticky session's cookie if the program may use the plain name.
const stickySuffix = ".sticky"

// cookieSpec has the names and attributes of a service's cookies.
type cookieSpec struct {
	name, stampName, pendingName, stickyName string

	isCustom bool // a user has chosen the name, so it may be that of the program's own cookie

	path     string // percent-encoded
	sameSite string // as the attribute spells it
}

func newCookieSpec(group string, s *fsm.Service) cookieSpec {
	name := s.Stickiness.CookieName
	return cookieSpec{
		name: name, stampName: name + stampSuffix, pendingName: name + pendingSuffix, stickyName: name + stickySuffix,
		isCustom: s.Stickiness.HasCustomCookie(group),
		path:     string(header.AppendEscaped(nil, cookiePath(s.PathPrefix))), sameSite: sameSiteOf(&s.Stickiness),
	}
}

// covers reports whether browsers send the cookies for a path of the service's route. The route also
// accepts its prefix without the final slash, or in another percent-encoding.
func (c *cookieSpec) covers(path []byte) bool {
	return c.path == "/" || bytes.HasPrefix(path, []byte(c.path))
}

// isBarePrefix reports whether a path is that of the cookies without its final slash.
func (c *cookieSpec) isBarePrefix(path []byte) bool {
	return !c.covers(path) && string(path) == strings.TrimRight(c.path, "/")
}

// setCookies adds the session's cookies to a response if any are due. This is the only place that sets them.
func (s *sessionState) setCookies(resp *http1.Response) {
	if !s.known && s.id == "" && !s.hasPending {
		return
	}

	own := findProgramCookie(resp, s.k.t.cookie.name)
	if s.placed && !s.hasStickyCookie && s.needsStickyName(own) {
		s.seal = true // before the program's cookie overwrites the ticket
	}
	if s.seal || s.hasPending || (s.id != "" && own.value != "") {
		s.addCookies(resp, own)
	}
}

// addCookies adds the session's cookies to a response, and keeps shared caches from storing that response: a cache would
// give the session to every later client. It leaves an asset that is meant for such caches alone if the cookie can
// wait. A page never makes it wait, because a service may have only cacheable pages.
func (s *sessionState) addCookies(resp *http1.Response, own programCookie) {
	c, offer := &s.k.t.cookie, s.offer(resp)
	if offer == offerShared {
		return
	}
	if resp.Status != http.StatusSwitchingProtocols {
		header.MakePrivate(resp, header.NoCachedCookie)
	}

	isReal := offer == offerReal && s.seal
	switch {
	case offer == offerPending:
		s.commitLate()
		s.addCookie(resp, s.appendValue([]byte(c.pendingName+"=")), min(pendingLife, s.k.t.spec.Stickiness.TTL.Std()))
	case isReal && s.id == "":
		s.commitLate()
		s.addTicket(resp, own)
	case isReal && (s.isNew || !own.isSet): // a renewal must not undo the program's login or logout
		s.addLastingCookie(resp, s.appendValue([]byte(c.name+"=")))
		s.addStamp(resp, s.id)
		own = programCookie{} // the client keeps the last cookie of a name
	}

	if s.id != "" && session.ValidID(own.value) && !s.isEcho(own.value) {
		s.addStamp(resp, own.value)
	}
	if offer == offerReal && s.hasPending { // or it would become the session after a logout
		s.addCookie(resp, []byte(c.pendingName+"="), 0)
	}
}

// offer returns which cookie a response carries.
func (s *sessionState) offer(resp *http1.Response) cookieOffer {
	req := s.k.req
	switch {
	case s.isNew && s.seal:
		return offerFor(req, resp, &s.k.t.cookie)
	case header.IsAsset(req, resp) && header.IsForSharedCaches(req, resp) && s.canCookieWait():
		return offerShared
	}
	return offerReal
}

// needsStickyName reports whether the program uses the plain name, or may do so. It is too late to leave a custom name
// only when a response sets it: PHP would adopt the ticket as its own session ID, and set nothing.
func (s *sessionState) needsStickyName(own programCookie) bool {
	return own.value != "" || s.k.t.cookie.isCustom || s.hasOwnCookie
}

// addTicket sets a sticky session's cookie, unless the program deletes it in this response. A ticket that leaves the
// plain name is deleted there, or it would bring the session back after a logout.
func (s *sessionState) addTicket(resp *http1.Response, own programCookie) {
	plainName, name := s.k.t.cookie.name, s.ticketName(own)
	hasPlainTicket := !s.hasStickyCookie && !s.hasOwnCookie && len(http1.CookieValue(s.k.req.Fields, plainName)) > 0
	deletesPlainTicket := hasPlainTicket && own.isSet && own.value == ""
	isLogout := !s.isNew && (deletesPlainTicket || findProgramCookie(resp, name).isSet)
	if !isLogout {
		s.addLastingCookie(resp, s.appendValue([]byte(name+"=")))
	}

	if hasPlainTicket && name != plainName && !own.isSet {
		s.addCookie(resp, []byte(plainName+"="), 0)
	}
}

// ticketName returns the name under which a sticky session's cookie is set.
func (s *sessionState) ticketName(own programCookie) string {
	if s.hasStickyCookie || s.needsStickyName(own) {
		return s.k.t.cookie.stickyName
	}
	return s.k.t.cookie.name
}

func (s *sessionState) addStamp(resp *http1.Response, id string) {
	s.addLastingCookie(resp, s.renewedStamp(id).appendTo([]byte(s.k.t.cookie.stampName+"=")))
}

func (s *sessionState) addLastingCookie(resp *http1.Response, pair []byte) {
	s.addCookie(resp, pair, s.k.t.spec.Stickiness.TTL.Std()+cookieGrace)
}

// appendValue appends the session's id, or its sealed ticket.
func (s *sessionState) appendValue(b []byte) []byte {
	if s.id != "" {
		return append(b, s.id...)
	}
	return s.k.p.sessionKeys().Append(b, s.k.t.group, &s.ticket)
}

// programCookie is what the program's response does to the cookie with the session's name.
type programCookie struct {
	isSet bool   // it sets or deletes the cookie
	value string // empty for a deletion
}

// findProgramCookie reads the last Set-Cookie field of a name.
func findProgramCookie(resp *http1.Response, name string) (own programCookie) {
	for i := range resp.Fields {
		f := &resp.Fields[i]
		if f.Hop || !http1.EqualName(f.Name, "Set-Cookie") || !bytes.HasPrefix(f.Value, []byte(name+"=")) {
			continue
		}

		own = programCookie{isSet: true}
		if c, err := http.ParseSetCookie(string(f.Value)); err == nil && !isDeletion(c) {
			own.value = c.Value
		}
	}
	return own
}

// isDeletion reports whether a cookie has expired. Its value then means nothing: PHP sends "deleted".
func isDeletion(c *http.Cookie) bool {
	hasPassed := !c.Expires.IsZero() && c.Expires.Before(time.Now())
	return c.MaxAge < 0 || (c.MaxAge == 0 && hasPassed)
}

// canCookieWait reports whether the session loses nothing if a later response carries the cookie. It cannot wait
// if the cookie is the only record of the session's use.
func (s *sessionState) canCookieWait() bool {
	switch {
	case s.id == "":
		return !s.ticket.Provisional
	case s.stamp.expires == 0: // the id does not expire, and the client may be one that never returns a stamp
		return true
	}
	data := s.use().data()
	return data != nil && data.Renews
}

// addCookie adds a Set-Cookie field for a NAME=VALUE pair, with the service's attributes.
func (s *sessionState) addCookie(resp *http1.Response, b []byte, maxAge time.Duration) {
	st := &s.k.t.spec.Stickiness
	b = append(b, "; Path="...)
	b = append(b, s.k.t.cookie.path...)
	b = append(b, "; Max-Age="...)
	b = strconv.AppendInt(b, int64(maxAge/time.Second), 10)
	b = append(b, "; HttpOnly; SameSite="...)
	b = append(b, s.k.t.cookie.sameSite...)

	needsSecure := st.SameSite == "none" // or browsers refuse the cookie
	if needsSecure || (s.k.isSecure(s.k.req) && !st.Insecure) {
		b = append(b, "; Secure"...)
	}
	resp.Fields = append(resp.Fields, http1.Field{Name: []byte("Set-Cookie"), Value: b})
}

func sameSiteOf(st *fsm.Stickiness) string {
	switch st.SameSite {
	case "strict":
		return "Strict"
	case "none":
		return "None"
	}
	return "Lax"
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
