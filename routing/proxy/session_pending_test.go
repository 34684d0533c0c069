package proxy_test

import (
	"encoding/hex"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// blindRequest is a request that lacks the visitor's cookies, to a service at /shop/.
type blindRequest struct {
	sameSite string
	line     string
	fields   []string
	cookie   string // that the response sets; "" for none
	isShared bool   // caches may store the response
}

// send returns the response. The visitor keeps its cookies.
func (b blindRequest) send(v *visitor) (r reply, id string) {
	r = v.site.ask(strings.Join(append([]string{b.line + " HTTP/1.1", "Host: a.test"}, b.fields...), "\r\n") + "\r\n\r\n")
	return r, v.keep(r)
}

const (
	crossSite = "Sec-Fetch-Site: cross-site"
	asImage   = "Sec-Fetch-Dest: image"
	pending   = "paceline.new"
)

var crossSitePost = blindRequest{line: "POST /shop/paid", fields: []string{crossSite}, cookie: pending}

var blindRequests = map[string]blindRequest{
	"an image with only an ETag": {line: "GET /shop/a", fields: []string{asImage, `X-Respond: Content-Type: image/png|ETag: "1"`}, isShared: true},
	"a script to revalidate": {line: "GET /shop/a", isShared: true,
		fields: []string{"Sec-Fetch-Dest: script", "X-Respond: Content-Type: text/javascript|Cache-Control: public, max-age=0"}},
	"a font of an unknown type": {line: "GET /shop/a", fields: []string{"Sec-Fetch-Dest: font", "X-Respond: Cache-Control: max-age=60"}, isShared: true},
	"a missing icon":            {line: "GET /shop/missing", fields: []string{asImage, "X-Respond: Content-Type: text/html"}, isShared: true},

	"a private image":        {line: "GET /shop/a", fields: []string{asImage, "X-Respond: Content-Type: image/png|Cache-Control: private"}, cookie: pending},
	"an icon not to store":   {line: "GET /shop/missing", fields: []string{asImage, "X-Respond: Cache-Control: no-store"}, cookie: pending},
	"an image with a cookie": {line: "GET /shop/a", fields: []string{asImage, "X-Respond: Content-Type: image/png|Set-Cookie: a=b"}, cookie: pending},
	"a page as an image":     {line: "GET /shop/", fields: []string{asImage, "X-Respond: Content-Type: text/html"}, cookie: pending},

	"a POST from another site":  crossSitePost,
	"the same over plain HTTP":  {line: "POST /shop/paid", fields: []string{"Origin: http://pay.test"}, cookie: pending},
	"the same with no origin":   {line: "POST /shop/paid", fields: []string{"Origin: null"}, cookie: pending},
	"the same to a strict site": {sameSite: "strict", line: "POST /shop/paid", fields: []string{crossSite}, cookie: pending},
	"a link to a strict site":   {sameSite: "strict", line: "GET /shop/", fields: []string{crossSite}},
	"that link over plain HTTP": {sameSite: "strict", line: "GET /shop/", fields: []string{"Referer: http://b.test/a.test"}, cookie: pending},
	"the bare prefix":           {line: "GET /shop?a=b"},
	"a POST to the bare prefix": {line: "POST /shop", cookie: pending},
}

func newShop(t *testing.T, strategy, sameSite string) *sessionSite {
	t.Helper()
	return newSessionSite(t, fsm.Stickiness{Strategy: strategy, SameSite: sameSite}, func(s *fsm.Service) { s.PathPrefix = "/shop/" })
}

// browse loads a page of the shop with the visitor's cookies, and returns its session.
func (v *visitor) browse() string {
	return v.keep(v.site.ask(strings.Replace(v.head(), "GET / ", "GET /shop/ ", 1)))
}

// firstCookie returns the name of the proxy's first cookie in a response, or "".
func firstCookie(r reply) string {
	for _, c := range r.Cookies() {
		if strings.HasPrefix(c.Name, "paceline") {
			return c.Name
		}
	}
	return ""
}

func (v *visitor) has(cookie string) bool {
	c := v.cookies[cookie]
	return c != nil && c.Expires.After(v.site.Now())
}

func TestARequestThatMayLackTheCookieKeepsTheSession(t *testing.T) {
	for _, strategy := range cookieStrategies {
		shops := map[string]*sessionSite{"": newShop(t, strategy, ""), "strict": newShop(t, strategy, "strict")}
		for name, b := range blindRequests {
			v := shops[b.sameSite].visitor()
			id := v.browse()
			r, _ := b.send(v)
			if isPrivate := strings.HasPrefix(r.Header.Get("Cache-Control"), "private"); firstCookie(r) != b.cookie || isPrivate == b.isShared {
				t.Errorf("%s, %s: the response has %v", strategy, name, r.Header)
			}
			if got := v.browse(); got != id || v.has(pending) {
				t.Errorf("%s, %s: session %s has become %s, with the cookies %v", strategy, name, id, got, slices.Collect(maps.Keys(v.cookies)))
			}

			newcomer := v.site.visitor()
			_, first := b.send(newcomer)
			second := newcomer.browse()
			if (second == first) != (b.cookie == pending) || second == id || newcomer.has(pending) || newcomer.browse() != second {
				t.Errorf("%s, %s: a first visit has session %s, and then %s", strategy, name, first, second)
			}
		}
	}
}

func TestOtherRequestsGetTheCookieAtOnce(t *testing.T) {
	shops := map[string]*sessionSite{"": newShop(t, fsm.StickyShared, ""), "none": newShop(t, fsm.StickyShared, "none")}
	requests := []blindRequest{
		{line: "POST /shop/"},
		{line: "POST /shop/", fields: []string{"Origin: http://A.test"}},
		{line: "POST /shop/", fields: []string{"Origin: https://www.a.test", "Sec-Fetch-Site: same-site"}},
		{line: "POST /shop/", fields: []string{crossSite}, sameSite: "none"},
		{line: "GET /shop/", fields: []string{crossSite}},
		{line: "GET /shop/", fields: []string{"X-Respond: Content-Type: image/png"}},
	}
	for _, destination := range []string{"document", "iframe", "empty", "websocket"} {
		requests = append(requests, blindRequest{line: "GET /shop/missing", fields: []string{"Sec-Fetch-Dest: " + destination}})
	}

	for _, b := range requests {
		if r, _ := b.send(shops[b.sameSite].visitor()); firstCookie(r) != "paceline" {
			t.Errorf("%+v: the response has %v", b, r.Header)
		}
	}
}

// hasRow reports whether the cluster has committed a sticky session.
func (s *sessionSite) hasRow(t *testing.T, id string) bool {
	t.Helper()
	key, err := hex.DecodeString(id)
	if err != nil || len(key) != 16 {
		t.Fatalf("the instance got the session %q", id)
	}
	_, has := s.State().Session("web", [16]byte(key))
	return has
}

func TestARequestThatGetsNoCookieCommitsNoSession(t *testing.T) {
	shops := map[string]*sessionSite{"": newShop(t, fsm.StickyTable, ""), "strict": newShop(t, fsm.StickyTable, "strict")}
	for name, b := range blindRequests {
		v := shops[b.sameSite].visitor()
		if _, id := b.send(v); b.cookie == "" && v.site.hasRow(t, id) {
			t.Errorf("%s: the cluster has a session that no client can return to", name)
		}
		if !v.site.hasRow(t, v.browse()) {
			t.Errorf("%s: the cluster lacks the session of the next page", name)
		}
	}
}

// Only a commit shows a node that is behind whether the cookie's session has ended.
func TestAnAssetWithAnExpiredCookieAsksTheCluster(t *testing.T) {
	s := newSessionSite(t, sticky)
	v := s.visitor()
	ended := v.get()
	s.pass(2 * lifeTTL)
	if id := v.get(asImage, asAsset); id == ended || !s.hasRow(t, id) {
		t.Errorf("after session %s, session %s was not committed", ended, id)
	}
}

// Browsers compare paths byte by byte, and the route does not.
func TestAnotherSpellingOfThePrefixKeepsTheCookie(t *testing.T) {
	s := newSessionSite(t, sticky)
	s.Group("web", &fsm.Service{PathPrefix: "/café", Stickiness: sticky})
	s.sync()
	for path, want := range map[string]string{"/caf%C3%A9": "paceline", "/caf%c3%a9": pending} {
		if r, _ := (blindRequest{line: "GET " + path}).send(s.visitor()); firstCookie(r) != want {
			t.Errorf("%s: the response has %v", path, r.Header)
		}
	}
}

// The browser keeps the cookie of a session for weeks after its end.
func TestAPendingCookieReplacesAnEndedSession(t *testing.T) {
	for _, strategy := range cookieStrategies {
		v := newShop(t, strategy, "").visitor()
		v.browse()
		v.site.pass(2 * lifeTTL)

		_, login := crossSitePost.send(v)
		for range 2 {
			if got := v.browse(); got != login {
				t.Errorf("%s: session %s has become %s", strategy, login, got)
			}
		}
	}
}

func TestANodeThatIsBehindAdoptsNoPendingCookie(t *testing.T) {
	for _, strategy := range cookieStrategies {
		v := newShop(t, strategy, "").visitor()
		v.browse()
		v.site.pass(2 * lifeTTL)

		_, other := crossSitePost.send(v)
		v.site.Unconfirmed.Store(true)
		if v.browse() == other {
			t.Errorf("%s: a session that may be alive was replaced", strategy)
		}
	}
}

func TestAnInvalidPendingCookieIsDeleted(t *testing.T) {
	for _, strategy := range cookieStrategies {
		v := newShop(t, strategy, "").visitor()
		v.cookies[pending] = &http.Cookie{Value: "a/b", Expires: v.site.Now().Add(lifeTTL)}
		if id := v.browse(); id == "a/b" || v.has(pending) || v.browse() != id {
			t.Errorf("%s: session %s has the cookies %v", strategy, id, v.cookies)
		}
	}
}
