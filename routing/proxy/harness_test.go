package proxy_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/routing/internal/budget"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// patience bounds every wait of a test. It is an alarm, and no assertion.
const patience = 20 * time.Second

// comesTrue waits for a condition, and reports false when the patience is over first.
func comesTrue(ok func() bool) bool {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	alarm := time.After(patience)
	for !ok() {
		select {
		case <-tick.C:
		case <-alarm:
			return false
		}
	}
	return true
}

// eventually waits for a condition.
func eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	if !comesTrue(ok) {
		t.Fatalf("still not: %s", what)
	}
}

// fleet is a proxy in front of a cluster.
type fleet struct {
	*cluster
	p       *proxy.Proxy
	addr    string
	metrics *prometheus.Registry
	stop    func()
}

// setup is the configuration of a proxy, and the times that are shortened before it runs.
type setup struct {
	proxy.Config
	timings []func(*proxy.Proxy)
}

// option changes a proxy before it runs.
type option func(*setup)

func withConfig(change func(*proxy.Config)) option { return func(s *setup) { change(&s.Config) } }

func withTiming(change func(*proxy.Proxy)) option {
	return func(s *setup) { s.timings = append(s.timings, change) }
}

func withWaits(head, warm, drain, relisten time.Duration) option {
	return withTiming(func(p *proxy.Proxy) { p.Waits(head, warm, drain, relisten) })
}

// withoutProbes keeps a busy machine from making an instance suspect, and so from adding a connection to it.
func withoutProbes() option {
	return withTiming(func(p *proxy.Proxy) { p.ProbeWaits(time.Hour, patience, patience) })
}

// withTrust makes the test's clients trusted proxies, or leaves them strangers.
func withTrust(isTrusted bool) option {
	return func(s *setup) {
		if isTrusted {
			s.Trusted = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
		}
	}
}

// withWake makes the cluster wake groups, not more often than every; before
// is asked before each command.
func withWake(every time.Duration, before func(context.Context, fsm.Command) error) option {
	return func(s *setup) {
		cl := s.Cluster.(*cluster)
		cl.before, s.Proposer = before, cl
		s.timings = append(s.timings, func(p *proxy.Proxy) { p.WakeEvery(every) })
	}
}

// newFleet runs a proxy with the service "web". At the end of the test nothing
// may be under way.
func newFleet(t testing.TB, s fsm.Service, opts ...option) *fleet {
	t.Helper()
	c := newCluster(t)
	c.Group("web", &s)
	return newFleetOf(t, c, opts...)
}

// newFleetOf runs a proxy of a cluster that is there already.
func newFleetOf(t testing.TB, c *cluster, opts ...option) *fleet {
	t.Helper()
	f := &fleet{cluster: c, metrics: prometheus.NewRegistry()}
	s := setup{Cluster: f.cluster, Addr: "127.0.0.1:0", Registerer: f.metrics, Zone: "a"}
	for _, o := range opts {
		o(&s)
	}
	p, err := proxy.New(s.Config)
	must(t, err)
	p.Waits(0, 0, 20*time.Millisecond, 0)
	p.RecentFor(time.Hour) // tests count connections, however slow the machine is
	for _, change := range s.timings {
		change(p)
	}
	f.p, f.addr = p, p.Addr()
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { p.Run(ctx) })
	f.stop = sync.OnceFunc(func() {
		cancel()
		running.Wait()
		f.quiet()
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		if err := p.Shutdown(ctx); err != nil {
			t.Error("shutdown:", err)
		}
		if c := p.UnderWay(); c.Conns != 0 {
			t.Errorf("connections are left after the shutdown: %+v", c)
		}
		p.ForgetPredecessors()
		if !comesTrue(func() bool { return p.Used() == budget.Cost{} }) {
			t.Errorf("the budget is still charged after the shutdown: %+v", p.Used())
		}
	})
	t.Cleanup(f.stop)
	f.sync()
	return f
}

// quiet waits until no request is under way, whatever the tests have done.
func (f *fleet) quiet() {
	f.t.Helper()
	var c proxy.Busy
	if !comesTrue(func() bool {
		c = f.p.UnderWay()
		return c.Requests|c.Instances|c.Loads|c.Waiting|c.Tunnels == 0
	}) {
		f.t.Errorf("something still is under way: %+v", c)
	}
}

// sync waits until the proxy routes by the newest state.
func (f *fleet) sync() {
	f.t.Helper()
	routed := f.routed()
	eventually(f.t, "the plan is the newest", func() bool { return f.p.AdjustedIndex() >= routed })
}

// instance starts a healthy instance.
func (f *fleet) instance(id, addr string) {
	f.t.Helper()
	f.Run("web", id, "n1", addr, fsm.Healthy)
	f.sync()
}

// server runs a server of net/http, and returns its address.
func (f *fleet) server(h http.HandlerFunc) string {
	s := httptest.NewServer(h)
	f.t.Cleanup(func() {
		f.stop()
		s.CloseClientConnections()
		s.Close()
	})
	return s.Listener.Addr().String()
}

// handler runs a server of net/http as an instance.
func (f *fleet) handler(id string, h http.HandlerFunc) {
	f.t.Helper()
	f.instance(id, f.server(h))
}

// heads runs an instance that says ok, and tells the head that it got.
func (f *fleet) heads(id string) <-chan string {
	heads := make(chan string, 1)
	f.script(id, func(c *rawConn) {
		if h := c.head(); h != "" {
			heads <- h
			c.say(ok)
		}
	})
	return heads
}

// bodiesAreWhole runs an instance that reads a body, and tells whether it got its end.
func (f *fleet) bodiesAreWhole(id string) <-chan bool {
	whole := make(chan bool, 1)
	f.handler(id, func(_ http.ResponseWriter, r *http.Request) {
		_, err := io.Copy(io.Discard, r.Body)
		whole <- err == nil
	})
	return whole
}

// wantEvents checks a counter of the service.
func (f *fleet) wantEvents(name string, want uint64) {
	f.t.Helper()
	if got := f.p.Event("web", name); got != want {
		f.t.Errorf("%s was counted %d times, want %d", name, got, want)
	}
}

// wantFailures checks how many attempts are held against an instance.
func (f *fleet) wantFailures(id string, want uint64) {
	f.t.Helper()
	if got := f.p.FailuresAt("web", id); got != want {
		f.t.Errorf("%d failures are held against %s, want %d", got, id, want)
	}
}

// raw is an instance whose every byte the test chooses.
type raw struct {
	addr  string
	conns atomic.Int64
}

// rawConn is one connection that an instance has accepted.
type rawConn struct {
	net.Conn
	r *bufio.Reader
	n int64 // which connection it is, from 1
	// over is closed at the end of the test.
	over <-chan struct{}
}

// head reads the head of a request as text; "" when the connection ended.
func (c *rawConn) head() string {
	var b strings.Builder
	for {
		line, err := c.r.ReadString('\n')
		b.WriteString(line)
		if err != nil {
			return ""
		}
		if line == "\r\n" {
			return b.String()
		}
	}
}

func (c *rawConn) say(s string) { _, _ = io.WriteString(c, s) }

// reset ends a connection without ceremony.
func (c *rawConn) reset() {
	_ = c.Conn.(*net.TCPConn).SetLinger(0)
	_ = c.Close()
}

// script runs a raw instance; each connection is closed when f returns.
func (f *fleet) script(id string, do func(*rawConn)) *raw {
	f.t.Helper()
	o := f.listenAt("127.0.0.1:0", do)
	f.instance(id, o.addr)
	return o
}

// listenAt runs a raw instance at an address.
func (f *fleet) listenAt(addr string, do func(*rawConn)) *raw {
	f.t.Helper()
	l, err := net.Listen("tcp", addr)
	must(f.t, err)
	o := &raw{addr: l.Addr().String()}
	var wg sync.WaitGroup
	var mu sync.Mutex
	open := map[net.Conn]bool{}
	wg.Go(func() {
		for {
			nc, err := l.Accept()
			if err != nil {
				return
			}
			mu.Lock()
			open[nc] = true
			mu.Unlock()
			c := &rawConn{nc, bufio.NewReader(nc), o.conns.Add(1), f.t.Context().Done()}
			wg.Go(func() {
				defer nc.Close()
				do(c)
			})
		}
	})
	f.t.Cleanup(func() {
		f.stop()
		_ = l.Close()
		mu.Lock()
		for c := range open {
			_ = c.Close()
		}
		mu.Unlock()
		wg.Wait()
	})
	return o
}

// refusing is an address that refuses connections. No other socket gets it while the test runs.
func refusing(t testing.TB) string {
	t.Helper()
	return harness.FreeAddr(t)
}

// client is a connection to a proxy.
type client struct {
	t testing.TB
	net.Conn
	r *bufio.Reader
}

func dial(t testing.TB, addr string) *client {
	t.Helper()
	nc, err := net.Dial("tcp", addr)
	must(t, err)
	t.Cleanup(func() { _ = nc.Close() })
	_ = nc.SetDeadline(time.Now().Add(patience))
	return &client{t, nc, bufio.NewReader(nc)}
}

func (c *client) send(s string) {
	c.t.Helper()
	_, err := io.WriteString(c, s)
	must(c.t, err)
}

// reply is an answer as a client got it.
type reply struct {
	*http.Response
	body string
	err  error // of the body
}

// read reads the answer to a request of a method.
func (c *client) read(method string) reply {
	c.t.Helper()
	resp, err := http.ReadResponse(c.r, &http.Request{Method: method})
	if err != nil {
		c.t.Fatalf("no answer: %v", err)
	}
	b, err := io.ReadAll(resp.Body)
	return reply{resp, string(b), err}
}

// ask sends a request and reads its answer.
func (c *client) ask(request string) reply {
	c.t.Helper()
	c.send(request)
	method, _, _ := strings.Cut(request, " ")
	return c.read(method)
}

// ended waits for the end of the connection, and fails on any byte before it.
func (c *client) ended() {
	c.t.Helper()
	b, err := io.ReadAll(c.r)
	var timeout net.Error
	if len(b) > 0 || errors.As(err, &timeout) && timeout.Timeout() {
		c.t.Fatalf("the connection is not at its end: %q, %v", b, err)
	}
}

// begin opens a connection and sends its first bytes.
func (f *fleet) begin(request string) *client {
	f.t.Helper()
	c := dial(f.t, f.addr)
	c.send(request)
	return c
}

// ask sends one request on a connection of its own.
func (f *fleet) ask(request string) reply {
	f.t.Helper()
	c := dial(f.t, f.addr)
	defer c.Close()
	return c.ask(request)
}

func (r reply) want(t testing.TB, status int, body string) {
	t.Helper()
	if r.err != nil || r.StatusCode != status || body != "*" && r.body != body {
		t.Fatalf("got %d %q (%v), want %d %q", r.StatusCode, r.body, r.err, status, body)
	}
}

// get is a request without a body.
const get = "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n"

func post(body string) string {
	return fmt.Sprintf("POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
}

// ok is an answer with a short body.
const ok = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"

// answers answers every request without a body with the same bytes.
func answers(answer string) func(*rawConn) {
	return func(c *rawConn) {
		for c.head() != "" {
			c.say(answer)
		}
	}
}

// answersOnce answers one request, and ends the connection.
func answersOnce(answer string) func(*rawConn) {
	return func(c *rawConn) {
		if c.head() != "" {
			c.say(answer)
		}
	}
}

// answersWhen says ok to a request each time that it is released.
func answersWhen(release <-chan bool) func(*rawConn) {
	return func(c *rawConn) {
		for c.head() != "" {
			select {
			case <-release:
			case <-c.over:
			}
			c.say(ok)
		}
	}
}

// must ends the test on an error.
func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
