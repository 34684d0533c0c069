package proxy

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/sys/socket"
	"github.com/pacelinehq/paceline/routing"
	"github.com/pacelinehq/paceline/routing/internal/timed"
)

// listenerKind says which services a listener routes to.
type listenerKind uint8

const (
	kindPublic   listenerKind = iota // the shared listener, or a service's own port
	kindHTTP                         // [Config].HTTPAddr
	kindHTTPS                        // [Config].HTTPSAddr
	kindInternal                     // the port of one internal service
	kindKeys                         // [Config].KeysPort
)

// isLocal reports whether only the instances of this machine reach such a listener.
func (k listenerKind) isLocal() bool { return k == kindInternal || k == kindKeys }

// endpoint is where a listener listens, and for what. If any of it changes, the listener is replaced.
type endpoint struct {
	kind     listenerKind
	port     int // a service's, or routing.Shared
	protocol string

	// The rest is for internal listeners.
	group  string
	addr   netip.Addr
	device string // of a bridge
	// deviceIndex changes when a bridge is created anew: a socket stays bound to the old one.
	deviceIndex int
	// isForRelays is true at the [routing.RelayAddr], where every caller is admitted.
	isForRelays bool
}

// listener accepts connections on one port.
type listener struct {
	endpoint
	p        *Proxy
	l        net.Listener
	draining atomic.Bool
	idle     atomic.Int64 // the idle timeout, of the newest plan
}

// idleTimeout is the longest idle timeout of the listener's services.
func (l *listener) idleTimeout() time.Duration {
	if d := l.idle.Load(); d > 0 {
		return time.Duration(d)
	}
	return defaultIdle
}

// accept takes connections until the listener is closed.
func (l *listener) accept() {
	for {
		nc, err := l.l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // out of descriptors, mostly: those come back
			l.p.log.Warn("cannot accept connection", "addr", l.l.Addr(), "err", err)
			if !async.Sleep(l.p.life, acceptPause) {
				return
			}
			continue
		}
		l.p.stats.accepted.Add(1)
		c := newConn(l, nc)
		if !l.p.takeIn(c) {
			l.p.stats.turnedAway.Add(1)
			_ = nc.Close()
			continue
		}
		go func() {
			defer l.p.conns.Remove(c)
			defer c.claim.Close()
			l.serve(c)
		}()
	}
}

// takeIn counts a new connection, or reports false if it is refused.
func (p *Proxy) takeIn(c *conn) bool {
	p.budget.Open(&c.claim, c, c.owner("", c.peer))
	isAdmitted := c.claim.Take(c.ownCost()) && p.conns.Add(c, p.cfg.Connections)
	if !isAdmitted {
		c.claim.Close()
	}
	return isAdmitted
}

func newConn(l *listener, nc net.Conn) *conn {
	peer := addrOf(nc.RemoteAddr())
	trusted := !l.kind.isLocal() && l.p.trusts(peer)
	c := &conn{
		Socket: timed.Socket{Conn: socket.Direct(nc), Clock: l.p.clock}, l: l, nc: nc,
		party: party{p: l.p, at: &l.endpoint, peer: peer, local: nc.LocalAddr(), proto: "http", trusted: trusted},
	}
	tcp, _ := nc.(*net.TCPConn)
	c.unbounded.Store(tcp)
	return c
}

// serve answers one connection.
func (l *listener) serve(c *conn) {
	if c.trusted && l.p.cfg.ProxyProtocol && !c.acceptProxyHeader() {
		return
	}
	if tcp, ok := c.nc.(*net.TCPConn); ok {
		c.raw, _ = tcp.SyscallConn() // without it the connection keeps its buffer while idle
	}
	c.checkCaller()
	if l.protocol == fsm.ProtocolTCP {
		c.passThrough()
		return
	}

	switch {
	case l.kind == kindHTTPS:
		c.serveTLS(l.p.tls.https)
	case l.kind == kindPublic && l.port == routing.Shared && l.p.tls.shared != nil:
		c.serveTLS(l.p.tls.shared)
	default:
		c.serve()
	}
}

// trusts reports whether an address is that of a trusted proxy; see [Config].Trusted.
func (p *Proxy) trusts(a netip.Addr) bool {
	return slices.ContainsFunc(p.cfg.Trusted, func(t netip.Prefix) bool { return t.Contains(a) })
}

func addrOf(a net.Addr) netip.Addr {
	if tcp, ok := a.(*net.TCPAddr); ok {
		return tcp.AddrPort().Addr().Unmap()
	}
	return netip.IPv4Unspecified()
}

// drain stops accepting connections and lets those that are open end after a request.
func (l *listener) drain() {
	l.endKeepAlive()
	_ = l.l.Close()
}

// endKeepAlive lets connections end after a request. Idle ones may bring one more
// for a while: closing them at once would lose a request that is on its way.
func (l *listener) endKeepAlive() {
	l.draining.Store(true)
	if l.kind == kindKeys { // a program may not notice a closed connection before its next write, which it must not repeat
		return
	}

	l.p.wg.Go(func() {
		async.Sleep(l.p.life, l.p.timing.drain)
		l.p.conns.Each(func(c *conn) {
			if c.l == l && c.idle.Load() {
				_ = c.nc.SetReadDeadline(c.Clock.At(0))
			}
		})
	})
}
