package simnet

import (
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// Limits of the simulated network.
const (
	maxBuffered = 4 << 20 // bytes in flight on one direction of a stream
	maxAccept   = 256     // connections waiting for Accept
	maxPackets  = 4096    // packets waiting for their receiver
)

// keepAlive is how long a host takes to notice that the other end of an idle
// stream has vanished, as with TCP's keep-alive.
const keepAlive = 8 * time.Second

// Path describes how traffic from one host to another is disturbed. The zero Path
// is perfect.
type Path struct {
	// CutStreams holds back stream data and new connections, as a network that
	// loses every packet does. They arrive once the path heals.
	CutStreams bool
	// DropsDials loses the attempts to open a connection, as a firewall does. Open connections, and those that the
	// other host opens, work.
	DropsDials bool
	// CutPackets drops every packet (gossip).
	CutPackets bool
	// MaxWrite, unless 0, holds a stream back from its first larger write on, as a path with a wrong MTU does.
	MaxWrite int
	// Loss drops packets with this probability.
	Loss float64
	// StreamLoss is the probability that a part of a stream is lost and sent
	// again, so that it arrives late, as with TCP.
	StreamLoss float64
	// Delay and Jitter are added to every packet and chunk of a stream.
	Delay, Jitter time.Duration
}

// Network connects the simulated hosts with streams and packets. Each direction
// between two hosts has its own delay, loss and cuts. It uses only channels,
// mutexes and timers, so that it works in virtual time.
type Network struct {
	mu         sync.Mutex
	rng        *rand.Rand
	listeners  map[string]*listener
	gossips    map[string]*gossip
	paths      map[[2]string]Path
	conns      map[*conn]struct{}
	poweredOff map[string]bool // hosts that are without power
	hosts      map[string]*Host
}

// NewNetwork returns a network without faults. The seed drives loss and jitter.
func NewNetwork(seed uint64) *Network {
	return &Network{
		rng:        rand.New(rand.NewPCG(seed, 0x6e6574)),
		listeners:  map[string]*listener{},
		gossips:    map[string]*gossip{},
		paths:      map[[2]string]Path{},
		conns:      map[*conn]struct{}{},
		poweredOff: map[string]bool{},
		hosts:      map[string]*Host{},
	}
}

// SetPath changes the path from one host (an IP address) to another, in this
// direction only.
func (n *Network) SetPath(from, to string, p Path) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.paths[[2]string{from, to}] = p
	for c := range n.conns {
		c.in.wakeReader()
	}
}

// Heal makes every path perfect again.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.paths)
	for c := range n.conns {
		c.in.wakeReader()
	}
}

// Crash ends every connection and listener of a host. After a killed process,
// peers read a reset and new connections are refused. After a power failure
// (silent) the host does not answer at all until it listens again.
func (n *Network) Crash(host string, silent bool) {
	n.mu.Lock()
	var doomed, waiting []*conn
	for c := range n.conns {
		switch {
		case c.localHost == host, c.remoteHost == host && !silent:
			doomed = append(doomed, c)
		case c.remoteHost == host:
			waiting = append(waiting, c)
		}
	}
	if h := n.hosts[host]; h != nil {
		h.dead = true
		delete(n.hosts, host)
	}
	for addr, l := range n.listeners {
		if hostOf(addr) == host {
			l.shut()
			delete(n.listeners, addr)
		}
	}
	for addr := range n.gossips {
		if hostOf(addr) == host {
			delete(n.gossips, addr)
		}
	}
	n.poweredOff[host] = silent
	n.mu.Unlock()
	for _, c := range doomed {
		if c.localHost == host {
			c.in.close(net.ErrClosed)
		} else {
			c.in.close(errReset)
		}
		n.removeConn(c)
	}
	if len(waiting) > 0 {
		time.AfterFunc(keepAlive, func() {
			for _, c := range waiting {
				c.in.finish(errTimedOut)
				n.removeConn(c)
			}
		})
	}
}

// isPoweredOff reports whether a host has no power. Data sent to it is lost
// without an answer.
func (n *Network) isPoweredOff(host string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.poweredOff[host]
}

// Path returns the path from one host to another.
func (n *Network) Path(from, to string) Path {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.paths[[2]string{from, to}]
}

// drawDelay draws the delay of one packet or chunk, and whether it is lost.
func (n *Network) drawDelay(from, to string) (delay time.Duration, lost bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := n.paths[[2]string{from, to}]
	delay = p.Delay
	if p.Jitter > 0 {
		delay += time.Duration(n.rng.Int64N(int64(p.Jitter)))
	}
	return delay, p.CutPackets || n.rng.Float64() < p.Loss
}

// The waits of TCP until a lost part of a stream, or a lost request for a new
// one, is sent again. They double with each further loss, at most so often.
const (
	resendAfter = 200 * time.Millisecond
	redialAfter = time.Second
	maxResends  = 6
)

// drawResendDelay draws the extra delay of data that is lost and sent again. The
// wait doubles with each loss. A new connection can be lost in both directions.
func (n *Network) drawResendDelay(first time.Duration, there, back string) (late time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	loss := n.paths[[2]string{there, back}].StreamLoss
	if first == redialAfter {
		loss = 1 - (1-loss)*(1-n.paths[[2]string{back, there}].StreamLoss)
	}
	for range maxResends {
		if loss == 0 || n.rng.Float64() >= loss {
			break
		}
		late += first
		first *= 2
	}
	return late
}

// Host returns the network for a new process on a host. After a crash that
// process can no longer use it, and the next process needs a Host of its own.
func (n *Network) Host(ip string) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := &Host{net: n, ip: ip}
	n.hosts[ip] = h
	return h
}

// Host is the network as one process on a host sees it.
type Host struct {
	net  *Network
	ip   string
	dead bool // guarded by net.mu
}

// isDead reports whether the process has crashed.
func (h *Host) isDead() bool {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	return h.dead
}

// Listen accepts streams at an address of this host.
func (h *Host) Listen(addr string) (net.Listener, error) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if h.net.listeners[addr] != nil || h.dead {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: syscall.EADDRINUSE}
	}
	delete(h.net.poweredOff, h.ip)
	l := &listener{net: h.net, addr: addr, queue: make(chan *conn, maxAccept), done: make(chan struct{})}
	h.net.listeners[addr] = l
	return l, nil
}

// Dial opens a stream to an address. A host without a listener refuses at once.
// Over a cut path, Dial waits until the path heals or ctx ends.
func (h *Host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	to := hostOf(addr)
	for {
		if h.net.reachable(h.ip, to) {
			break
		}
		// A lost SYN is sent again after a while.
		if !async.Sleep(ctx, 50*time.Millisecond) {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: ctx.Err()}
		}
	}
	delay, _ := h.net.drawDelay(h.ip, to)
	back, _ := h.net.drawDelay(to, h.ip)
	if !async.Sleep(ctx, delay+back+h.net.drawResendDelay(redialAfter, h.ip, to)) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: ctx.Err()}
	}
	return h.net.connect(h, addr)
}

// reachable reports whether streams work in both directions and the other host
// has power.
func (n *Network) reachable(from, to string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	out, back := n.paths[[2]string{from, to}], n.paths[[2]string{to, from}]
	return !out.DropsDials && !out.CutStreams && !back.CutStreams && !n.poweredOff[to]
}

// connect opens a stream to a listener, or refuses it.
func (n *Network) connect(from *Host, addr string) (net.Conn, error) {
	refused := &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[addr]
	if l == nil || from.dead {
		return nil, refused
	}
	near, far := newPair(n, from.ip, addr)
	select {
	case l.queue <- far:
	default:
		return nil, refused
	}
	n.conns[near], n.conns[far] = struct{}{}, struct{}{}
	return near, nil
}

// removeConn drops one end of a closed stream.
func (n *Network) removeConn(c *conn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.conns, c)
}

// listener accepts the streams to one address.
type listener struct {
	net   *Network
	addr  string
	queue chan *conn
	once  sync.Once
	done  chan struct{}
}

// Accept implements [net.Listener].
func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.queue:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close implements [net.Listener].
func (l *listener) Close() error {
	l.net.mu.Lock()
	if l.net.listeners[l.addr] == l {
		delete(l.net.listeners, l.addr)
	}
	l.net.mu.Unlock()
	l.shut()
	return nil
}

func (l *listener) shut() { l.once.Do(func() { close(l.done) }) }

// Addr implements [net.Listener].
func (l *listener) Addr() net.Addr { return address(l.addr) }

// address is a host:port as a [net.Addr].
type address string

func (address) Network() string  { return "tcp" }
func (a address) String() string { return string(a) }

// hostOf returns the host of a host:port.
func hostOf(addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	return host
}

// errTimedOut is the error of a stream whose other end has vanished.
var errTimedOut = &net.OpError{Op: "read", Net: "tcp", Err: syscall.ETIMEDOUT}

// errReset is the error of a stream whose other end was killed.
var errReset = &net.OpError{Op: "read", Net: "tcp", Err: syscall.ECONNRESET}

// Combine returns a path with the faults of both.
func (p Path) Combine(q Path) Path {
	return Path{
		CutStreams: p.CutStreams || q.CutStreams,
		DropsDials: p.DropsDials || q.DropsDials,
		CutPackets: p.CutPackets || q.CutPackets,
		MaxWrite:   max(p.MaxWrite, q.MaxWrite),
		Loss:       1 - (1-p.Loss)*(1-q.Loss),
		StreamLoss: 1 - (1-p.StreamLoss)*(1-q.StreamLoss),
		Delay:      p.Delay + q.Delay,
		Jitter:     p.Jitter + q.Jitter,
	}
}
