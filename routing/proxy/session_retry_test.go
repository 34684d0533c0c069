package proxy_test

import (
	"sync/atomic"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

// newRetryingSite has the instances b and c, which respond with their names. It retries freely, and ejects nothing.
func newRetryingSite(t *testing.T, strategy string) *sessionSite {
	t.Helper()
	s := newSessionSiteAt(t, fsm.NewestLevel, fsm.Stickiness{Strategy: strategy}, func(s *fsm.Service) {
		s.Retry = fsm.Retry{Attempts: 3, BudgetPercent: 100}
		s.Health = fsm.ServiceHealth{ConsecutiveFailures: 1000, MaxEjectedPercent: new(int)}
	})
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
