package proxy_test

import (
	"io"
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

// retryFreely makes a service retry without a budget, and eject nothing.
func retryFreely(s *fsm.Service) {
	s.Retry = fsm.Retry{Attempts: 3, BudgetPercent: 100}
	s.Health = fsm.ServiceHealth{ConsecutiveFailures: 1000, MaxEjectedPercent: new(int)}
}

// newRetryingSite has the instances b and c, which respond with their names.
func newRetryingSite(t *testing.T, strategy string) *sessionSite {
	t.Helper()
	s := newSessionSiteAt(t, fsm.NewestLevel, fsm.Stickiness{Strategy: strategy}, retryFreely)
	s.script("b", named("b"))
	s.script("c", named("c"))
	return s
}

// failing counts the requests that it fails: with a response, or for "" by closing the connection.
func failing(attempts *atomic.Int64, response string) func(*rawConn) {
	return func(c *rawConn) {
		if c.head() != "" {
			attempts.Add(1)
			c.say(response)
		}
	}
}

const unavailable = "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"

func TestANewSessionBelongsToTheInstanceThatResponded(t *testing.T) {
	failures := map[string]func(*sessionSite, *atomic.Int64){
		"503":    func(s *sessionSite, n *atomic.Int64) { s.script("a", failing(n, unavailable)) },
		"closed": func(s *sessionSite, n *atomic.Int64) { s.script("a", failing(n, "")) },
		"two fail": func(s *sessionSite, n *atomic.Int64) {
			s.script("a", failing(n, unavailable))
			s.script("a2", failing(n, ""))
		},
	}
	kinds := []struct {
		name, strategy, header string
		prepare                func(*sessionSite)
	}{
		{"sticky", fsm.StickyTable, "X-Page: 1", func(*sessionSite) {}},
		{"pending", fsm.StickyTable, "Sec-Fetch-Dest: image", func(*sessionSite) {}},
		{"flood", fsm.StickyTable, "X-Page: 1", func(s *sessionSite) { s.p.UseUpCommits() }},
		{"no quorum", fsm.StickyTable, "X-Page: 1", func(s *sessionSite) { s.lost.Store(true) }},
		{"hash", fsm.StickyHash, "X-Page: 1", func(*sessionSite) {}},
	}

	for failure, start := range failures {
		for _, kind := range kinds {
			t.Run(failure+" "+kind.name, func(t *testing.T) {
				s, attempts := newRetryingSite(t, kind.strategy), new(atomic.Int64)
				start(s, attempts)
				kind.prepare(s)

				for n := 0; n < 18 || (attempts.Load() == 0 && n < 100); n++ {
					v := s.visitor()
					first := s.ask(v.head(kind.header))
					first.want(t, 200, "*")
					id, failed := v.keep(first), attempts.Load()

					second := s.ask(v.head())
					second.want(t, 200, first.body)
					if v.keep(second) != id || second.Header.Get("X-Moved") != "0" || attempts.Load() != failed {
						t.Fatalf("session %s of %s continues with %v after %d attempts", id, first.body, second.Header, attempts.Load()-failed)
					}
				}
				if attempts.Load() == 0 {
					t.Error("no request was retried")
				}
			})
		}
	}
}

// getOver is get for a client with its own transport, and returns the whole response.
func (v *visitor) getOver(t *testing.T, tr *http.Transport) reply {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+v.site.addr, nil)
	must(t, err)
	for _, c := range v.cookies {
		req.AddCookie(c)
	}

	resp, err := tr.RoundTrip(req)
	must(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	r := reply{resp, string(body), err}
	v.keep(r)
	return r
}

// namedHandler is named for a server of net/http.
func namedHandler(id string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Session", r.Header.Get("Paceline-Session"))
		w.Header().Set("X-Moved", strconv.Itoa(len(r.Header.Values("Paceline-Session-Moved"))))
		_, _ = io.WriteString(w, id)
	}
}

func TestANewSessionFollowsEveryKindOfRetry(t *testing.T) {
	http11 := roundTrippers[0]
	isUnavailable := func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }
	hangs := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

	for _, c := range []struct {
		name       string
		client     roundTripper
		isH2C      bool
		tryTimeout time.Duration
		fail       http.HandlerFunc // nil refuses connections
	}{
		{name: "refused connection", client: http11},
		{name: "try timeout", client: http11, tryTimeout: 2 * time.Second, fail: hangs},
		{name: "from HTTP2", client: h2c, fail: isUnavailable},
		{name: "to HTTP2", client: h2c, isH2C: true, fail: isUnavailable},
	} {
		for _, strategy := range []string{fsm.StickyTable, fsm.StickyHash} {
			t.Run(c.name+" "+strategy, func(t *testing.T) {
				t.Parallel()
				s := newSessionSiteAt(t, fsm.NewestLevel, fsm.Stickiness{Strategy: strategy}, retryFreely, func(s *fsm.Service) {
					s.Retry.PerTryTimeout = fsm.Duration(c.tryTimeout)
					if c.isH2C {
						s.InstanceProtocol = fsm.InstanceH2C
					}
				})
				start := s.handler
				if c.isH2C {
					start = s.h2cHandler
				}
				start("b", namedHandler("b"))
				start("c", namedHandler("c"))
				if c.fail == nil {
					s.instance("a", refusing(t))
				} else {
					start("a", c.fail)
				}

				tr := c.client.transport()
				defer tr.CloseIdleConnections()
				s.wantRetriedSessionStays(t, tr)
			})
		}
	}
}

// wantRetriedSessionStays begins sessions until the first request of one is retried, and checks its second request.
func (s *sessionSite) wantRetriedSessionStays(t *testing.T, tr *http.Transport) {
	t.Helper()
	for range 100 {
		v := s.visitor()
		first := v.getOver(t, tr)
		first.want(t, 200, "*")
		failed := s.p.FailuresAt("web", "a")
		if failed == 0 {
			continue
		}

		second := v.getOver(t, tr)
		second.want(t, 200, first.body)
		isSame := second.Header.Get("X-Session") == first.Header.Get("X-Session")
		if !isSame || second.Header.Get("X-Moved") != "0" || s.p.FailuresAt("web", "a") != failed {
			t.Errorf("the session of %v continues with %v", first.Header, second.Header)
		}
		return
	}
	t.Error("no request was retried")
}

func TestTheClusterRecordsOnlyTheInstanceThatResponded(t *testing.T) {
	const visitors = 150
	s, attempts := newRetryingSite(t, fsm.StickyTable), new(atomic.Int64)
	s.script("a", failing(attempts, unavailable))

	for range visitors {
		r := s.ask(s.visitor().head())
		if row, _ := s.State().Session("web", affinity.KeyOf(r.Header.Get("X-Session"))); row.Instance != r.body {
			t.Fatalf("%q has responded, and the cluster has %+v", r.body, row)
		}
		s.pass(0)
	}

	if n := s.State().SessionStats("web").Sessions; n != visitors {
		t.Errorf("%d visitors have %d sessions", visitors, n)
	}
	if n := attempts.Load(); n == 0 || n > visitors*2/3 {
		t.Errorf("the failing instance, which has the fewest sessions, got %d of %d first requests", n, visitors)
	}
}

func TestTheQuorumIsLostDuringARetry(t *testing.T) {
	s := newRetryingSite(t, fsm.StickyTable)
	s.visitor().get()
	s.visitor().get()
	s.script("a", func(c *rawConn) { // it has the fewest sessions
		if c.head() != "" {
			s.lost.Store(true)
		}
	})

	v := s.visitor()
	first := s.ask(v.head())
	id := v.keep(first)
	if !s.lost.Swap(false) {
		t.Fatal("the request was not retried")
	}

	s.ask(v.head()).want(t, 200, first.body)
	if row, _ := s.State().Session("web", affinity.KeyOf(id)); row.Instance != first.body {
		t.Errorf("%q has responded, and the cluster has %+v", first.body, row)
	}
}

func TestARetriedWebSocketHasItsSessionAtTheInstanceThatResponded(t *testing.T) {
	s := newSessionSiteAt(t, fsm.NewestLevel, sticky)
	s.script("b", respondsAsAsked)
	s.visitor().get()
	attempts := new(atomic.Int64)
	s.script("a", failing(attempts, unavailable))

	v := s.visitor()
	id := v.keep(dial(t, s.addr).ask(v.head("Connection: Upgrade", "Upgrade: websocket")))
	if row, _ := s.State().Session("web", affinity.KeyOf(id)); row.Instance != "b" || v.get() != id || attempts.Load() != 1 {
		t.Errorf("after %d failed attempts, the cluster has %+v", attempts.Load(), row)
	}
}
