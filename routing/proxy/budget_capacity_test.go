package proxy_test

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/routing/internal/budget"
	"github.com/pacelinehq/paceline/routing/oldproxy"
	"github.com/pacelinehq/paceline/routing/proxy"
)

func withBudget(files, bytes int64) option {
	return withTiming(func(p *proxy.Proxy) { p.LimitTo(budget.Cost{Files: files, Bytes: bytes}, 2) })
}

func (f *fleet) awaitFiles(want int64) {
	f.t.Helper()
	if !comesTrue(func() bool { return f.p.Used().Files == want }) {
		f.t.Fatalf("%d files are charged, want %d", f.p.Used().Files, want)
	}
}

func TestCapacity(t *testing.T) {
	for files, want := range map[uint64][2]int64{256: {168, 24}, 1024: {672, 96}, 20_000: {13_916, 1988}, 262_144: {200_704, 28_672}} {
		if limit, idle := proxy.CapacityOf(files, 0); limit.Files != want[0] || idle != want[1] {
			t.Errorf("%d open files: %d for traffic and %d for idle connections, want %v", files, limit.Files, idle, want)
		}
	}
}

func TestPredecessorsTakeFromTheBudget(t *testing.T) {
	f := newFleet(t, fsm.Service{}, withConfig(func(c *proxy.Config) {
		c.Predecessors = func() oldproxy.Usage { return oldproxy.Usage{MemoryBytes: 1000} }
	}))
	eventually(t, "their memory is set aside", func() bool { return f.p.Used().Bytes == 1000 })
}

func TestConfiguredConnectionLimit(t *testing.T) {
	f := newFleet(t, fsm.Service{}, withConfig(func(c *proxy.Config) { c.Connections = 2 }))
	f.handler("i1", echo)
	for range 2 {
		dial(t, f.addr).ask(get).want(t, 200, "*")
	}
	dial(t, f.addr).ended()
}

func TestIdleConnectionYieldsToANewOne(t *testing.T) {
	f := newFleet(t, fsm.Service{}, withBudget(16, 1<<30), withoutProbes())
	f.script("i1", answers(ok))
	oldest := dial(t, f.addr)
	for c, n := oldest, int64(1); n <= 13; c, n = dial(t, f.addr), n+1 {
		c.ask(get).want(t, 200, "ok")
		f.awaitFiles(n)
		f.p.AgeConnections(time.Second)
	}

	f.ask(get).want(t, 200, "ok")
	oldest.ended()
	if o, is := f.p.Overload(); !is || o.IsRefusing {
		t.Errorf("it is reported as %+v, %v", o, is)
	}
}

// Whatever a crowd waits for, it is cut off for links. That frees all that it has held, and no instance is blamed.
func TestLinksDisplaceACrowd(t *testing.T) {
	tier.Require(t, tier.CI)
	const head = "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 30000\r\n\r\n"
	swallows := func(c *rawConn) { _, _ = io.Copy(io.Discard, c.r) }
	begins := func(response string) func(*rawConn) {
		return func(c *rawConn) {
			c.head()
			c.say(response)
			swallows(c)
		}
	}
	for name, tt := range map[string]struct {
		request  string
		instance func(*rawConn)
		isHTTP2  bool
	}{
		"a tunnel":            {request: upgrade, instance: switches(swallows)},
		"a response":          {request: get, instance: swallows},
		"a response's body":   {request: get, instance: begins("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nx")},
		"a request's body":    {request: head, instance: swallows},
		"an instance":         {request: get},
		"a stream's response": {instance: swallows, isHTTP2: true},
	} {
		t.Run(name, func(t *testing.T) {
			service := fsm.Service{Hosts: []string{"a.test"}, HTTPS: &fsm.HTTPS{Secret: "tls", AllowHTTP: true}}
			service.Timeouts = fsm.Timeouts{Request: fsm.Duration(time.Minute), Queue: fsm.Duration(time.Minute)}
			s := newSite(t, service, withBudget(32, 1<<30), withoutProbes())
			if tt.instance != nil {
				s.script("i1", tt.instance)
			}
			port, addr := tcpPort(t)
			s.service("db", internalService(port, fsm.ProtocolTCP))
			s.Run("db", "i2", "n1", s.listenAt("127.0.0.1:0", echoes).addr, fsm.Healthy)
			s.sync()
			s.awaitInternal(port)

			var all []*client
			for n := range int64(14) {
				if tt.isHTTP2 {
					c := s.dialFrames()
					c.get()
					all = append(all, c.client)
				} else {
					c := dial(t, s.p.HTTPAddr())
					c.send(tt.request)
					all = append(all, c)
				}
				s.awaitFiles(2 * (n + 1))
			}
			if o, is := s.p.Overload(); is {
				t.Fatalf("while there is plenty: %+v", o)
			}
			dial(t, s.p.HTTPAddr()).ended() // its address has the most

			for range 8 {
				link := dial(t, addr)
				link.send("x")
				link.expect("x")
				all = append(all, link)
			}
			eventually(t, "six requests have ended", func() bool { return s.p.UnderWay().Requests == 8+8 })
			if o, _ := s.p.Overload(); !o.IsRefusing || o.Group != "web" || o.Client != loopback {
				t.Errorf("it is reported as %+v", o)
			}
			if tt.instance != nil {
				s.wantFailures("i1", 0)
			}
			s.wantEvents("retry", 0)
			s.wantEvents("queue_timeout", 0)

			for _, c := range all {
				_ = c.Close()
			}
			ended, cancel := context.WithCancel(t.Context())
			cancel()
			_ = s.p.Shutdown(ended) // it cuts off what waits for the instance
		})
	}
}

func TestStreamsAreRefused(t *testing.T) {
	s := newSite(t, secure("a.test"), withBudget(16, 1<<30), withoutProbes())
	release := make(chan bool)
	s.script("i1", answersWhen(release))
	c := s.dialFrames()
	for range 40 {
		c.get()
	}

	eventually(t, "the excess is refused", func() bool {
		return s.counted("shed_total", "refused")+float64(s.p.UnderWay().Requests) == 40
	})
	if n := s.p.UnderWay().Requests; n < 13 || n > 15 { // several may pass the threshold at the same moment
		t.Errorf("%d streams were admitted, want 13", n)
	}

	close(release)
	s.awaitFiles(1)
	if n := s.p.IdleCounted(); n != 2 || s.p.UnderWay().Idle > n {
		t.Errorf("%d connections to the instance are idle, and %d counted; want 2", s.p.UnderWay().Idle, n)
	}
}

// Memory that a client makes the proxy hold is charged, and is given back.
func TestHeldMemoryIsCharged(t *testing.T) {
	for name, tt := range map[string]struct {
		hold    func(s *site) (release func())
		atLeast int64
	}{
		"a large head": {func(s *site) func() {
			c := s.dialTLS("a.test")
			c.send("GET / HTTP/1.1\r\nHost: a.test\r\nX: " + strings.Repeat("x", 60_000))
			return func() { c.ask("\r\n\r\n").want(s.t, 200, "ok") }
		}, 150_000},
		"responses without a window": {func(s *site) func() {
			c := s.dialFrames(http2.Setting{ID: http2.SettingInitialWindowSize})
			for range 100 {
				c.get()
				c.await(http2.FrameHeaders, 0)
			}
			s.quiet()
			return func() { must(s.t, c.fr.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 100})) }
		}, 100 * 16_000},
		"large heads of such responses": {func(s *site) func() {
			c := s.dialFrames(http2.Setting{ID: http2.SettingInitialWindowSize})
			for range 10 {
				c.getWith("x", strings.Repeat("a", 15_000))
				c.await(http2.FrameHeaders, 0)
			}
			s.quiet()
			return func() { must(s.t, c.fr.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 100})) }
		}, 10 * 50_000},
		"requests that net/http refuses itself": {func(s *site) func() {
			c := s.dialFrames(http2.Setting{ID: http2.SettingInitialWindowSize})
			for range 32 {
				c.getWith("connection", "close")
				c.await(http2.FrameHeaders, 0)
			}
			return func() { must(s.t, c.fr.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 100})) }
		}, 32 * 64_000},
		"frames that may have queued replies": {func(s *site) func() {
			c := s.dialFrames()
			eventually(s.t, "the last write has restarted the count", func() bool { return !s.p.IsWritingFrames() })
			for range 2100 {
				must(s.t, c.fr.WriteWindowUpdate(0, 1))
			}
			return c.get
		}, 2000*64 + 64_000},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, secure("a.test"))
			s.script("i1", answers(ok))

			release := tt.hold(s)
			eventually(t, "it is charged", func() bool { return s.p.Used().Bytes >= tt.atLeast })
			release()
			eventually(t, "it is given back", func() bool { return s.p.Used().Bytes < 100_000 })
		})
	}
}

func TestLargeBodyNeedsNoPipe(t *testing.T) {
	const size = 200_000
	for files, want := range map[int64]int64{1000: 4, 4: 2} {
		f := newFleet(t, fsm.Service{}, withBudget(files, 1<<30), withoutProbes())
		release := make(chan bool)
		f.handler("i1", func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "200000")
			w.(http.Flusher).Flush()
			<-release
			_, _ = w.Write(make([]byte, size))
		})

		c := f.begin(get)
		_, err := c.r.Peek(1)
		must(t, err)
		f.awaitFiles(want)
		close(release)
		c.read("GET").want(t, 200, string(make([]byte, size)))
		f.awaitFiles(1)
	}
}
