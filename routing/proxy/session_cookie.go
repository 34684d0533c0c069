package proxy

import (
	"bytes"
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
)

// cookieGrace is how much longer than the ttl a client keeps its cookie. No cookie can be renewed
// during a stream, so this is the longest stream after which the client finds its session again.
const cookieGrace = 30 * 24 * time.Hour

// cookieSpec has the names and attributes of a service's cookies.
type cookieSpec struct {
	name, stampName, pendingName string

	path     string // percent-encoded
	sameSite string // as the attribute spells it
}

func newCookieSpec(s *fsm.Service) cookieSpec {
	name := s.Stickiness.CookieName
	return cookieSpec{
		name: name, stampName: name + stampSuffix, pendingName: name + pendingSuffix,
		path: string(header.AppendEscaped(nil, cookiePath(s.PathPrefix))), sameSite: sameSiteOf(&s.Stickiness),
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

// setCookie adds the session's cookies to a response, and keeps shared caches from storing that response: a cache would
// give the session to every later client. It leaves an asset that is meant for such caches alone if the cookie can
// wait. A page never makes it wait, because a service may have only cacheable pages. This is the only place that sets the cookies.
func (s *sessionState) setCookie(resp *http1.Response) {
	c, offer := &s.k.t.cookie, s.offer(resp)
	if offer == offerShared {
		return
	}
	if resp.Status != http.StatusSwitchingProtocols {
		header.MakePrivate(resp, header.NoCachedCookie)
	}

	switch offer {
	case offerPending:
		s.addCookie(resp, s.appendValue([]byte(c.pendingName+"=")), min(pendingLife, s.k.t.spec.Stickiness.TTL.Std()))
	case offerReal:
		if s.seal {
			s.addRealCookies(resp)
		}
		if s.hasPending { // or it would become the session after a logout
			s.addCookie(resp, []byte(c.pendingName+"="), 0)
		}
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

// addRealCookies adds the session's cookie, and the stamp of an id.
func (s *sessionState) addRealCookies(resp *http1.Response) {
	c, maxAge := &s.k.t.cookie, s.k.t.spec.Stickiness.TTL.Std()+cookieGrace
	if s.id == "" || s.isNew || !setsCookie(resp, c.name) { // a renewal must not undo the instance's login or logout
		s.addCookie(resp, s.appendValue([]byte(c.name+"=")), maxAge)
	}
	if s.id != "" {
		s.stamp.expires = s.k.p.unix() + s.ttl()
		s.addCookie(resp, s.stamp.appendTo([]byte(c.stampName+"=")), maxAge)
	}
}

// appendValue appends the session's id, or its sealed ticket.
func (s *sessionState) appendValue(b []byte) []byte {
	if s.id != "" {
		return append(b, s.id...)
	}
	return s.k.p.sessionKeys().Append(b, s.k.t.group, &s.ticket)
}

// setsCookie reports whether a response sets or deletes the cookie of a name.
func setsCookie(resp *http1.Response, name string) bool {
	return slices.ContainsFunc(resp.Fields, func(f http1.Field) bool {
		return !f.Hop && http1.EqualName(f.Name, "Set-Cookie") && bytes.HasPrefix(f.Value, []byte(name+"="))
	})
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
