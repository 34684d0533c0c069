package proxy_test

import (
	"context"
	"encoding/binary"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/routing/proxy"
	"github.com/pacelinehq/paceline/routing/session"
)

const lifeTTL = time.Hour

var cookieStrategies = []string{fsm.StickyTable, fsm.StickyShared, fsm.StickyHash}

// sessionSite is a fleet whose cluster time moves only in pass, which also records the uses of sessions. Its
// instance responds with the header lines that the request has in X-Respond, separated by "|".
type sessionSite struct {
	*fleet
	ahead  atomic.Int64 // of the start
	writes atomic.Int64 // that record uses

	mu       sync.Mutex
	recorder *session.Manager
}

// steppedSessions passes the notes of uses to a site's recorder.
type steppedSessions struct {
	*session.Manager
	site *sessionSite
}

// Touch implements proxy.Sessions.
func (s steppedSessions) Touch(group string, key [16]byte) {
	s.site.mu.Lock()
	defer s.site.mu.Unlock()
	s.site.recorder.Touch(group, key)
}

// TouchData is Touch for sessions with data.
func (s steppedSessions) TouchData(group, id string) {
	s.site.mu.Lock()
	defer s.site.mu.Unlock()
	s.site.recorder.TouchData(group, id)
}

// Discard is Touch for sessions that no client has got.
func (s steppedSessions) Discard(group string, key [16]byte) {
	s.site.mu.Lock()
	defer s.site.mu.Unlock()
	s.site.recorder.Discard(group, key)
}

func newSessionSite(t *testing.T, st fsm.Stickiness, more ...func(*fsm.Service)) *sessionSite {
	t.Helper()
	s := newSessionSiteAt(t, fsm.NewestLevel, st, more...)
	s.script("b", respondsAsAsked)
	return s
}

// newSessionSiteAt returns a site at a feature level, without instances.
func newSessionSiteAt(t *testing.T, level int, st fsm.Stickiness, more ...func(*fsm.Service)) *sessionSite {
	t.Helper()
	s, c, start := &sessionSite{}, newCluster(t), time.Now().Add(time.Minute).Truncate(time.Second)
	c.Clock = func() time.Time { return start.Add(time.Duration(s.ahead.Load())) }
	c.before = func(_ context.Context, cmd fsm.Command) error {
		if cmd.Name() == "TouchSessions" || cmd.Name() == "RenewSessions" {
			s.writes.Add(1)
		}
		return nil
	}

	st.TTL = st.TTL.Or(lifeTTL)
	service := fsm.Service{Stickiness: st}
	for _, change := range more {
		change(&service)
	}
	c.Must(fsm.InitCluster{ID: "01TESTCLUSTER"}, fsm.RaiseLevel{To: level})
	c.Group("web", &service)
	c.Must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: firstKey.Key[:]}))

	m := session.NewManager(c, nil)
	t.Cleanup(m.Close)
	s.recorder = session.NewManager(c, nil)
	s.fleet = newFleetOf(t, c, withConfig(func(cfg *proxy.Config) { cfg.Sessions = steppedSessions{m, s} }))
	return s
}

func respondsAsAsked(c *rawConn) {
	field := func(head, name string) string {
		_, rest, _ := strings.Cut(head, name+": ")
		value, _, _ := strings.Cut(rest, "\r\n")
		return value
	}

	for h := c.head(); h != ""; h = c.head() {
		fields := "X-Session: " + field(h, "Paceline-Session") + "\r\n"
		if asked := field(h, "X-Respond"); asked != "" {
			fields += strings.ReplaceAll(asked, "|", "\r\n") + "\r\n"
		}

		switch {
		case field(h, "Upgrade") != "":
			c.say("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n" + fields + "\r\n")
		case strings.Contains(fields, "event-stream"):
			c.say("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n" + fields + "\r\n0\r\n\r\n")
		case strings.Contains(h, "/missing HTTP/"):
			c.say("HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n" + fields + "\r\n")
		case field(h, "If-None-Match") != "":
			c.say("HTTP/1.1 304 Not Modified\r\n" + fields + "\r\n")
		default:
			c.say("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n" + fields + "\r\n")
		}
	}
}

// pass records the uses so far, and lets time pass.
func (s *sessionSite) pass(d time.Duration) {
	s.mu.Lock()
	last := s.recorder
	s.recorder = session.NewManager(s.cluster, nil)
	s.mu.Unlock()

	ended, cancel := context.WithCancel(context.Background())
	cancel()
	last.Run(ended)
	s.ahead.Add(int64(d))
}

func (s *sessionSite) rotateKeys(times int) {
	for range times {
		id := s.State().Sessions.NextCookieKey()
		s.Must(fsm.OnSessions(affinity.RotateSessionKeys{ID: id, Secret: binary.BigEndian.AppendUint64(make([]byte, 8), uint64(id))}))
	}
	s.sync()
}

func (s *sessionSite) putData(id string, ttl time.Duration) *affinity.SessionData {
	s.Must(fsm.OnSessions(affinity.PutSessionData{Group: "web", Session: id, Data: []byte("cart"), TTL: fsm.Duration(ttl)}))
	return s.data(id)
}

// data returns the unexpired data of a session, or nil.
func (s *sessionSite) data(id string) *affinity.SessionData {
	if d, has := s.State().Sessions.Data.Get("web/" + id); has && !d.Expired(s.Now()) {
		return d
	}
	return nil
}

// visitor keeps cookies for their Max-Age, in the cluster's time.
type visitor struct {
	site    *sessionSite
	cookies map[string]*http.Cookie
}

func (s *sessionSite) visitor() *visitor { return &visitor{s, map[string]*http.Cookie{}} }

// head returns a GET request with the visitor's cookies and further header lines.
func (v *visitor) head(lines ...string) string {
	for name, c := range v.cookies {
		if c.Expires.After(v.site.Now()) {
			lines = append(lines, "Cookie: "+name+"="+c.Value)
		}
	}
	return strings.Join(append([]string{"GET / HTTP/1.1", "Host: a.test"}, lines...), "\r\n") + "\r\n\r\n"
}

// keep stores the cookies of a response, and returns the session that the instance was told.
func (v *visitor) keep(r reply) string {
	for _, c := range r.Cookies() {
		c.Expires = v.site.Now().Add(time.Duration(c.MaxAge) * time.Second)
		v.cookies[c.Name] = c
	}
	return r.Header.Get("X-Session")
}

func (v *visitor) get(lines ...string) string { return v.keep(v.site.ask(v.head(lines...))) }

const asAsset = "X-Respond: Content-Type: text/css|Cache-Control: public, max-age=600"

func TestASessionLastsWhileItIsUsed(t *testing.T) {
	tier.Require(t, tier.CI)
	for _, strategy := range cookieStrategies {
		for kind, respond := range map[string]string{"pages": "X-Page: 1", "assets": asAsset} {
			for _, hasData := range []bool{false, strategy != fsm.StickyHash} {
				t.Run(strategy+" "+kind, func(t *testing.T) {
					s := newSessionSite(t, fsm.Stickiness{Strategy: strategy})
					v := s.visitor()
					id := v.get()
					var written *affinity.SessionData
					if hasData {
						s.pass(lifeTTL / 5) // so that the data and the row are out of step
						written = s.putData(id, 0)
					}

					for range 3 * 20 {
						s.pass(lifeTTL / 20)
						if got := v.get(respond); got != id {
							t.Fatalf("at %s, session %s has become %s", time.Duration(s.ahead.Load()), id, got)
						}
					}
					s.pass(lifeTTL/2 - time.Second)
					if n := s.writes.Load(); n > 6 || (n > 0 && !hasData && strategy != fsm.StickyTable) {
						t.Errorf("three times the ttl cost %d writes", n)
					}
					if d := s.data(id); hasData && (d == nil || d.Revision != written.Revision) {
						t.Fatalf("the data %+v has become %+v", written, d)
					}
					if v.get() != id {
						t.Error("the session has ended within half of its ttl")
					}

					s.pass(lifeTTL)
					if v.get() == id || s.data(id) != nil {
						t.Errorf("the session or its data %v has outlasted an idle ttl", s.data(id))
					}
				})
			}
		}
	}
}

func TestDataWithItsOwnTTLKeepsItsExpiry(t *testing.T) {
	for _, strategy := range []string{fsm.StickyTable, fsm.StickyShared} {
		s := newSessionSite(t, fsm.Stickiness{Strategy: strategy})
		v := s.visitor()
		id := v.get()
		s.putData(id, lifeTTL)
		for range 4 {
			v.get()
			s.pass(lifeTTL / 4)
		}
		if v.get() != id || s.data(id) != nil {
			t.Errorf("%s: the session has ended, or its data %v has not", strategy, s.data(id))
		}

		s.putData(id, 10*lifeTTL)
		s.pass(9 * lifeTTL)
		if v.get() != id {
			t.Errorf("%s: the client has lost its way to data that has not expired", strategy)
		}
	}
}

// The timers of a stream run in real time, so the ttl is short; the test waits for each record.
func TestReconnectAfterALongWebSocket(t *testing.T) {
	const ttl = time.Second
	for _, strategy := range cookieStrategies {
		t.Run(strategy, func(t *testing.T) {
			t.Parallel()
			s := newSessionSite(t, fsm.Stickiness{Strategy: strategy, TTL: fsm.Duration(ttl)})
			v, socket := s.visitor(), dial(t, s.addr)
			id := v.keep(socket.ask(v.head("Connection: Upgrade", "Upgrade: websocket")))
			hasData := strategy == fsm.StickyShared
			if hasData {
				s.putData(id, 0)
			}

			for step := range int64(4) {
				s.pass(ttl / 2)
				eventually(t, "the use is recorded", func() bool {
					s.pass(0)
					return strategy == fsm.StickyHash || s.writes.Load() > step
				})
			}
			_ = socket.Close()

			s.rotateKeys(31)
			if got := v.get(); got != id || (hasData && s.data(id) == nil) {
				t.Errorf("session %s has become %s, with the data %v", id, got, s.data(id))
			}
		})
	}
}

func TestAnEventStreamKeepsTheID(t *testing.T) {
	s := newSessionSite(t, fsm.Stickiness{Strategy: fsm.StickyHash})
	v := s.visitor()
	id := v.get()
	v.get("X-Respond: Content-Type: text/event-stream")
	s.pass(lifeTTL / 2)
	v.get() // a renewal during the stream must not forget it
	s.pass(30 * 24 * time.Hour)
	if v.get() != id {
		t.Error("the client has another session")
	}
}

// Whoever has an old snapshot must not revive sessions, or choose their ids.
func TestARetiredKeyOpensOnlyLivingSessions(t *testing.T) {
	s := newSessionSite(t, sticky)
	s.rotateKeys(2)
	made := session.Ticket{Session: [16]byte{7}, Expires: uint32(s.Now().Add(lifeTTL).Unix())}
	cookie := seal(t, "web", firstKey, func(*session.Ticket) {}, made)
	if id := s.visitor().get("Cookie: paceline=" + cookie); affinity.KeyOf(id) == made.Session {
		t.Error("a retired key has vouched for a session that the cluster does not know")
	}
}

func TestANodeThatIsBehindEndsNoSession(t *testing.T) {
	t.Run("sticky", func(t *testing.T) {
		s := newSessionSite(t, sticky)
		v := s.visitor()
		id := v.get()
		s.pass(lifeTTL)

		key := affinity.KeyOf(id)
		s.before = func(context.Context, fsm.Command) error { // the node hears of the use with its next command
			s.Must(fsm.OnSessions(affinity.TouchSessions{Group: "web", Keys: key[:]}))
			s.putData(id, 0)
			s.ahead.Add(int64(lifeTTL * 3 / 4))
			return nil
		}
		if v.get() != id {
			t.Error("the session was replaced")
		}

		s.before = nil
		s.pass(lifeTTL / 3)
		if v.get() != id || s.data(id) == nil {
			t.Error("the request has not counted as a use")
		}
	})
	t.Run("shared", func(t *testing.T) {
		s := newSessionSite(t, fsm.Stickiness{Strategy: fsm.StickyShared})
		v := s.visitor()
		id := v.get()
		s.pass(lifeTTL)
		s.Unconfirmed.Store(true)
		if v.get() != id {
			t.Error("the session was replaced")
		}
	})
}

// cacheCases are headers of assets, with the Cache-Control of a response that has a new session's cookie, up to
// the directive for CloudFront; "" if it gets none.
var cacheCases = map[string]string{
	"X-None: 1":                                             "private",
	"Cache-Control: no-store":                               "private, no-store",
	"Cache-Control: no-cache, max-age=60":                   "private, no-cache, max-age=60",
	"Cache-Control: public, max-age=0":                      "private, max-age=0",
	"Cache-Control: private, max-age=60":                    "private, max-age=60",
	`Cache-Control: private="X-A", s-maxage=60`:             "private",
	"Cache-Control: public, max-age=60|Set-Cookie: a=b":     "private, max-age=60",
	"Cache-Control: private|X-Accel-Expires: 60":            "private",
	"Cache-Control: no-store|CDN-Cache-Control: max-age=60": "private, no-store",
	"Cache-Control: public|Connection: Cache-Control":       "private",
	"Expires: 0": "private",

	`Cache-Control: private="Set-Cookie, X-User", max-age=60`: "private, max-age=60",
	`Cache-Control: no-cache="X-A, public", x="\", public"`:   `private, no-cache="X-A, public", x="\", public"`,
	`Cache-Control: no-cache="Set-Cookie"`:                    "private",
	`Cache-Control: x="endless, no-store`:                     "private, no-store",

	"Cache-Control: public":                 "",
	"Cache-Control: MAX-AGE=60":             "",
	"Cache-Control: max-age=0, s-maxage=60": "",
	"X-Accel-Expires: 60":                   "",
	"Surrogate-Control: max-age=60":         "",
	"Date: Mon, 01 Jan 2024 00:00:00 GMT|Expires: Fri, 01 Jan 2100 00:00:00 GMT": "",
}

func TestNoSharedCacheMayStoreACookie(t *testing.T) {
	for _, strategy := range cookieStrategies {
		s := newSessionSite(t, fsm.Stickiness{Strategy: strategy})
		for respond, want := range cacheCases {
			r := s.ask(s.visitor().head("X-Respond: Content-Type: image/png|" + respond))
			hasCookie := slices.ContainsFunc(r.Cookies(), func(c *http.Cookie) bool { return c.Name == "paceline" })
			control := strings.Join(r.Header.Values("Cache-Control"), ", ")
			override := r.Header.Get("X-Accel-Expires") + r.Header.Get("CDN-Cache-Control")

			isUntouched := !hasCookie && !strings.Contains(control, "private")
			isPrivate := hasCookie && control == want+`, no-cache="Set-Cookie"` && override == ""
			if (want == "" && !isUntouched) || (want != "" && !isPrivate) {
				t.Errorf("%s, %s: %v", strategy, respond, r.Header)
			}
		}
	}
}

// Release 0.4.0 gives a session to the clients of every application, whatever its pages say about caching.
func TestEveryPageStartsAndRenewsASession(t *testing.T) {
	pages := []string{
		"X-Respond: Content-Type: text/html",
		`X-Respond: Content-Type: text/html|ETag: "1"|Last-Modified: Mon, 01 Jan 2024 00:00:00 GMT`,
		"X-Respond: Content-Type: text/html|Cache-Control: public, max-age=0",
		"X-Respond: Content-Type: text/html|Cache-Control: max-age=3600",
		"X-Respond: Content-Type: application/json|Cache-Control: public, s-maxage=60",
		"X-Respond: Cache-Control: public",
		"If-None-Match: \"1\"\r\nAccept: text/html,*/*\r\nX-Respond: Cache-Control: max-age=3600",
	}
	for _, strategy := range cookieStrategies {
		s := newSessionSite(t, fsm.Stickiness{Strategy: strategy})
		for _, page := range pages {
			v, ids := s.visitor(), map[string]bool{}
			for _, step := range []string{"start", "renewal"} {
				r := s.ask(v.head(page))
				ids[v.keep(r)] = true
				if len(r.Cookies()) == 0 || len(ids) > 1 || !strings.HasPrefix(r.Header.Get("Cache-Control"), "private") {
					t.Errorf("%s, %s, %q: %v", strategy, step, page, r.Header)
				}
				s.pass(lifeTTL * 3 / 4)
			}
		}
	}
}

// A CDN that removes cookies from requests must be able to keep an asset that it has revalidated.
func TestARevalidatedAssetStaysCacheable(t *testing.T) {
	s := newSessionSite(t, sticky)
	r := s.ask(s.visitor().head(`If-None-Match: "1"`, "X-Respond: Cache-Control: max-age=60"))
	if len(r.Cookies()) > 0 || r.Header.Get("Cache-Control") != "max-age=60" {
		t.Errorf("the response has %v", r.Header)
	}
}

func TestARenewalKeepsTheIDThatTheInstanceSets(t *testing.T) {
	s := newSessionSite(t, fsm.Stickiness{Strategy: fsm.StickyShared})
	v := s.visitor()
	v.get()
	s.pass(lifeTTL * 3 / 4)
	v.get("X-Respond: Set-Cookie: paceline=after-login; Max-Age=3600")

	s.pass(lifeTTL / 2)
	if id := v.get(); id != "after-login" {
		t.Errorf("after the login, the session is %s", id)
	}
}

func TestTheServicesCacheControlCounts(t *testing.T) {
	s := newSessionSite(t, sticky, func(s *fsm.Service) { s.ResponseHeaders = map[string]string{"Cache-Control": "max-age=60"} })
	if r := s.ask(s.visitor().head("X-Respond: Content-Type: text/css|Cache-Control: private")); len(r.Cookies()) > 0 {
		t.Errorf("a cookie with %v", r.Header)
	}
}

func TestRenewalsWaitForAResponseThatIsNotCached(t *testing.T) {
	for _, strategy := range []string{fsm.StickyTable, fsm.StickyShared} {
		s := newSessionSite(t, fsm.Stickiness{Strategy: strategy})
		v := s.visitor()
		s.putData(v.get(), 0)
		s.pass(lifeTTL * 3 / 4)
		if r := s.ask(v.head(asAsset)); len(r.Cookies()) > 0 || r.Header.Get("Cache-Control") != "public, max-age=600" {
			t.Errorf("%s: an asset has %v", strategy, r.Header)
		}
		if r := s.ask(v.head()); len(r.Cookies()) == 0 {
			t.Errorf("%s: a page has no cookie", strategy)
		}
	}
}

func TestCookieSettings(t *testing.T) {
	for sameSite, want := range map[string]string{"": "; SameSite=Lax", "strict": "; SameSite=Strict", "none": "; SameSite=None; Secure"} {
		s := newSessionSite(t, fsm.Stickiness{Strategy: fsm.StickyShared, CookieName: "shop", SameSite: sameSite})
		got := s.ask(s.visitor().head()).Header.Values("Set-Cookie")
		if len(got) != 2 || !strings.HasPrefix(got[0], "shop=") || !strings.HasSuffix(got[0], want) || !strings.HasSuffix(got[1], want) {
			t.Errorf("%q: %q", sameSite, got)
		}

		followsLink := s.ask(s.visitor().head("Sec-Fetch-Site: cross-site"))
		if isSet := len(followsLink.Cookies()) > 0; isSet == (sameSite == "strict") {
			t.Errorf("%q: a link from another site sets %v", sameSite, followsLink.Cookies())
		}
	}
}

func TestTheNewInstanceLearnsOfAMove(t *testing.T) {
	f := newStickyFleet(t, sticky)
	wantMoved := func(when, cookie, want string) (next string) {
		t.Helper()
		r := f.ask("GET / HTTP/1.1\r\nHost: a.test\r\nPaceline-Session-Moved: true\r\nPaceline_Session-Moved: true\r\nCookie: paceline=" + cookie + "\r\n\r\n")
		if got := r.Header.Get("X-Moved"); got != want {
			t.Errorf("%s: the instance got the header %s times", when, got)
		}
		for _, c := range r.Cookies() {
			return c.Value
		}
		return cookie
	}

	wantMoved("a new session", "", "0")
	at, cookie := f.first()
	wantMoved("at home", cookie, "0")

	f.Report(at, fsm.Failed, "")
	f.sync()
	moved := wantMoved("after the move", cookie, "1")
	wantMoved("if that response is lost", cookie, "1")
	wantMoved("with the new cookie", moved, "0")
}
