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
)

// cookieGrace is how much longer than the ttl a client keeps its cookie. No cookie can be renewed
// during a stream, so this is the longest stream after which the client finds its session again.
const cookieGrace = 30 * 24 * time.Hour

// setCookie adds the session's cookie to a response, and keeps shared caches from storing that response: a cache would
// give the session to every later client. It leaves an asset that is meant for such caches alone if the cookie can
// wait. A page never makes it wait, because a service may have only cacheable pages. This is the only place that sets the cookie.
func (s *sessionState) setCookie(resp *http1.Response) {
	isSharedAsset := isAsset(s.k.req, resp) && isForSharedCaches(s.k.req, resp)
	if s.wouldReplaceWithheldCookie() || (isSharedAsset && s.canCookieWait()) {
		return
	}
	if resp.Status != http.StatusSwitchingProtocols {
		makePrivate(resp, noCachedCookie)
	}

	name := s.k.t.spec.Stickiness.CookieName
	if s.id == "" {
		s.addCookie(resp, s.k.p.sessionKeys().Append([]byte(name+"="), s.k.t.group, &s.ticket))
		return
	}

	s.stamp.expires = s.k.p.unix() + s.ttl()
	if s.isNew || !setsCookie(resp, name) { // a renewal must not undo the instance's login or logout
		s.addCookie(resp, []byte(name+"="+s.id))
	}
	s.addCookie(resp, s.stamp.appendTo([]byte(name+stampSuffix+"=")))
}

// setsCookie reports whether a response sets or deletes the cookie of a name.
func setsCookie(resp *http1.Response, name string) bool {
	return slices.ContainsFunc(resp.Fields, func(f http1.Field) bool {
		return !f.Hop && http1.EqualName(f.Name, "Set-Cookie") && bytes.HasPrefix(f.Value, []byte(name+"="))
	})
}

// wouldReplaceWithheldCookie reports whether the browser may have a cookie that it has not sent. It withholds a strict
// cookie when the user follows a link from another site, and yet would accept a new one in its place.
func (s *sessionState) wouldReplaceWithheldCookie() bool {
	isStrict := s.k.t.spec.Stickiness.SameSite == "strict"
	return s.isNew && isStrict && string(http1.Lookup(s.k.req.Fields, "Sec-Fetch-Site")) == "cross-site"
}

// canCookieWait reports whether the session loses nothing if a later response carries the cookie. It cannot wait
// if the cookie is the only record of the session's use.
func (s *sessionState) canCookieWait() bool {
	switch {
	case s.isNew:
		return true
	case s.id == "":
		return !s.ticket.Provisional
	case s.stamp.expires == 0: // the id does not expire, and the client may be one that never returns a stamp
		return true
	}
	data := s.use().data()
	return data != nil && data.Renews
}

// addCookie adds a Set-Cookie field for a NAME=VALUE pair, with the service's attributes.
func (s *sessionState) addCookie(resp *http1.Response, b []byte) {
	st := &s.k.t.spec.Stickiness
	b = append(b, "; Path="...)
	b = appendEscaped(b, cookiePath(s.k.t.spec.PathPrefix))
	b = append(b, "; Max-Age="...)
	b = strconv.AppendInt(b, int64((st.TTL.Std()+cookieGrace)/time.Second), 10)
	b = append(b, "; HttpOnly; SameSite="...)
	b = append(b, sameSiteOf(st)...)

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
