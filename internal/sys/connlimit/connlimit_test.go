package connlimit_test

import (
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/connlimit"
	"github.com/pacelinehq/paceline/internal/sys/fairlimit"
)

// client is the server's end of a connection.
type client struct {
	net.Conn
	from     string
	got      strings.Builder
	isClosed bool
	accepted atomic.Pointer[connlimit.Conn]
}

func (c *client) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(c.from), 1))
}
func (c *client) SetWriteDeadline(time.Time) error { return nil }
func (c *client) Write(b []byte) (int, error)      { return c.got.Write(b) }
func (c *client) Close() error {
	c.isClosed = true
	return nil
}

// backlog is a listener without a network.
type backlog chan *client

func (b backlog) Accept() (net.Conn, error) {
	if c, isOpen := <-b; isOpen {
		return c, nil
	}
	return nil, net.ErrClosed
}
func (b backlog) Addr() net.Addr { return &net.TCPAddr{} }
func (b backlog) Close() error {
	close(b)
	return nil
}

type port struct {
	*connlimit.Limiter
	backlog backlog
}

// listen accepts connections until the test ends.
func listen(t *testing.T, cfg connlimit.Config) port {
	p := port{connlimit.New(cfg), make(backlog, 100)}
	l := p.Listen(p.backlog)
	t.Cleanup(func() { _ = l.Close() })

	go func() {
		for {
			c, err := l.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			own := connlimit.Of(tls.Server(c, nil))
			own.Conn.(*client).accepted.Store(own)
		}
	}()
	return p
}

func (p port) dial(from string) *client {
	c := &client{from: from}
	p.backlog <- c
	synctest.Wait()
	return c
}

func hold(c *connlimit.Conn) (release func()) {
	release, _ = c.Hold(fairlimit.Holder{Key: 1})
	return release
}

func pass(d time.Duration) {
	synctest.Sleep(d) // of the bubble
}

func TestWhoIsEvicted(t *testing.T) {
	for name, c := range map[string]struct {
		from          string
		authenticated []int
		want          int
	}{
		"the oldest among equals":   {"10.0.0.1 10.0.0.2 10.0.0.3", nil, 0},
		"the oldest of the largest": {"10.0.0.1 10.0.0.2 10.0.0.3 10.0.0.3 10.0.0.2 10.0.0.3", nil, 2},
		"a /64 is one client":       {"2001:db8:1::1 2001:db8::1 2001:db8::2", nil, 1},
		"mapped addresses differ":   {"2001:db8::1 ::ffff:10.0.0.1 ::ffff:10.0.0.2", nil, 0},
		"tokens are not counted":    {"10.0.0.1 10.0.0.1 10.0.0.1 10.0.0.2 10.0.0.2", []int{0, 1}, 3},
		"the only one without":      {"10.0.0.1 10.0.0.2 10.0.0.3", []int{0, 1}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				addresses := strings.Fields(c.from)
				p := listen(t, connlimit.Config{Max: len(addresses)})
				var clients []*client
				for k, from := range addresses {
					clients = append(clients, p.dial(from))
					clients[k].accepted.Load().SetAuthenticated(slices.Contains(c.authenticated, k))
					pass(time.Second)
				}

				if p.dial("192.0.2.1").accepted.Load() == nil {
					t.Error("the new client has no place")
				}
				for k, old := range clients {
					if old.isClosed != (k == c.want) {
						t.Errorf("client %d: closed is %v", k, old.isClosed)
					}
				}

				_ = clients[c.want].accepted.Load().Close() // as its server will
				if u := p.Usage(); u.Open != u.Max || u.Evicted != 1 || u.CrowdedSince.IsZero() || u.IsFull {
					t.Errorf("%+v", u)
				}
				pass(time.Minute)
				if u := p.Usage(); !u.CrowdedSince.IsZero() {
					t.Errorf("a minute later: %+v", u)
				}
			})
		})
	}
}

func TestABurstWaitsInsteadOfEvictingItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := listen(t, connlimit.Config{Max: 1})
		first, second := p.dial("10.0.0.1"), p.dial("10.0.0.1")
		pass(900 * time.Millisecond)
		first.accepted.Load().SetAuthenticated(true)

		pass(time.Hour)
		if first.isClosed || second.isClosed || second.accepted.Load() != nil || !p.Usage().IsFull {
			t.Fatalf("%+v, %+v, %+v", first, second, p.Usage())
		}

		_ = first.accepted.Load().Close()
		synctest.Wait()
		if second.accepted.Load() == nil {
			t.Error("the free place stays empty")
		}
	})
}

func TestProtectionEnds(t *testing.T) {
	for name, protect := range map[string]func(*connlimit.Conn) (end func()){
		"hold": hold,
		"token": func(c *connlimit.Conn) func() {
			c.SetAuthenticated(true)
			return func() { c.SetAuthenticated(false) }
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := listen(t, connlimit.Config{Max: 1})
			first := p.dial("10.0.0.1")
			end := protect(first.accepted.Load())
			second := p.dial("10.0.0.2")
			pass(time.Minute + time.Second)
			if first.isClosed {
				t.Errorf("%s: evicted", name)
			}

			end()
			pass(time.Second)
			if !first.isClosed || second.accepted.Load() == nil {
				t.Errorf("%s: still protected", name)
			}
		})
	}
}

func TestRefusalAndShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := listen(t, connlimit.Config{Max: 1, Refusal: "full"})
		p.dial("10.0.0.1").accepted.Load().SetAuthenticated(true)
		if c := p.dial("10.0.0.2"); !c.isClosed || c.got.String() != "full" {
			t.Errorf("%+v", c)
		}

		queue := make(backlog, 1)
		waiting := &client{from: "10.0.0.3"}
		queue <- waiting
		l := connlimit.New(connlimit.Config{}).Listen(queue)
		time.AfterFunc(time.Second, func() { _ = l.Close() })
		if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) || !waiting.isClosed {
			t.Errorf("%v, %+v", err, waiting)
		}
	})
}

// At an open API, each request begins its connection's grace anew.
func TestPollingClientsHideNeitherIdleOnesNorAFullPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := listen(t, connlimit.Config{Max: 3})
		pollers := []*client{p.dial("10.0.0.1"), p.dial("10.0.0.1")}
		poll := func() {
			for range 10 {
				for _, c := range pollers {
					release := hold(c.accepted.Load())
					release()
					synctest.Wait()
				}
				pass(300 * time.Millisecond)
			}
		}

		idle, second := p.dial("10.0.0.2"), p.dial("10.0.0.3")
		poll()
		if !idle.isClosed || second.accepted.Load() == nil || p.Usage().IsFull {
			t.Fatalf("the idle connection has not yielded: %+v", p.Usage())
		}

		second.accepted.Load().SetAuthenticated(true)
		third := p.dial("10.0.0.4")
		poll()
		if u := p.Usage(); third.accepted.Load() != nil || u.Evicted != 1 || !u.IsFull || u.CrowdedSince.IsZero() {
			t.Errorf("while all connections are in use: %+v", u)
		}

		pass(2 * time.Second)
		if third.accepted.Load() == nil {
			t.Error("the pollers have stopped, and keep their places")
		}
	})
}
