package peer

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/sys/socket"
)

// Kind says what a stream is for. The letter goes over the wire.
type Kind byte

const (
	// Idle streams carry nothing. The end of one says that the process on the
	// other side has died. They are served before [Port.Open].
	Idle Kind = 'w'
	// Gossip streams are served before [Port.Open], too: by them nodes find each
	// other.
	Gossip Kind = 'g'
	// Join streams are open to machines that are no members yet.
	Join Kind = 'j'
	// Session streams carry a node's connections to another node's instances; see [Port.DialSession].
	Session Kind = 'i'
	// calls are streams of requests and replies.
	calls Kind = 'c'
	// tunnel streams are relayed to a third node.
	tunnel Kind = 't'
)

// Stream is a connection to another node, after the handshake.
type Stream struct {
	net.Conn
	// Peer is what the other side said of itself.
	Peer  Hello
	proof proof
}

// Key returns the other side's own key, nil in an open cluster.
func (s *Stream) Key() []byte { return s.proof.key }

// IsMember reports whether the other side has the cluster key, or is known as a member.
func (s *Stream) IsMember() bool { return s.proof.member }

// Invitation returns the public half of what the other side was invited with, nil for
// a member.
func (s *Stream) Invitation() []byte { return s.proof.invitation }

// Discard closes the stream where an error of that changes nothing.
func (s *Stream) Discard() { discard(s.Conn) }

func discard(c io.Closer) { _ = c.Close() }

// WaitEnd returns when an idle stream has ended.
func (s *Stream) WaitEnd() {
	var b [1]byte
	_, _ = s.Read(b[:])
	s.Discard()
}

// Moving returns the stream with a time limit for each read and write: a
// large transfer may take long, but must keep moving.
func (s *Stream) Moving(limit time.Duration) io.ReadWriter { return &moving{s, limit} }

type moving struct {
	stream *Stream
	limit  time.Duration
}

func (m *moving) Read(b []byte) (int, error) {
	if err := m.stream.SetReadDeadline(time.Now().Add(m.limit)); err != nil {
		return 0, err
	}
	return m.stream.Read(b)
}

func (m *moving) Write(b []byte) (int, error) {
	if err := m.stream.SetWriteDeadline(time.Now().Add(m.limit)); err != nil {
		return 0, err
	}
	return m.stream.Write(b)
}

// Network is how a port listens and dials.
type Network interface {
	// Listen accepts streams at an address.
	Listen(addr string) (net.Listener, error)
	// Dial opens a stream. A dead process must give an error that is
	// syscall.ECONNREFUSED, or one at ctx's deadline.
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// TCP is the machine's own network.
type TCP struct{}

// Listen implements [Network].
func (TCP) Listen(addr string) (net.Listener, error) { return socket.Listen(addr) }

// Dial implements [Network]. Keep-alives find out that a machine is gone.
func (TCP) Dial(ctx context.Context, addr string) (net.Conn, error) {
	d := net.Dialer{KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 3}}
	c, err := d.DialContext(ctx, "tcp", addr)
	return socket.Direct(c), err
}

// Members is what a port asks of the one who knows the nodes.
type Members interface {
	// Hello returns what this node says of itself to another, whose name is ""
	// where it is not known.
	Hello(to string) Hello
	// Addr returns the address of a node's peer port.
	Addr(node string) (addr string, known bool)
	// Heard is told each sign of life of a node.
	Heard(node string)
}

// Config says what a port is and whom it serves.
type Config struct {
	// Name is the node's own.
	Name    string
	Members Members
	// Network is nil for [TCP].
	Network Network
	// Identity closes the port to all that lack the cluster key. Without one the
	// port is open to everybody.
	Identity *Identity
	// Silence is how long a stream of calls may be without a reply before one
	// that was not answered in time ends it, and before its link is probed.
	Silence time.Duration
	// Minors is nil if no node is minor.
	Minors Minors
	Logger *slog.Logger
}

// Port is a node's peer port: its listener, and every stream from and to
// other nodes.
type Port struct {
	cfg Config
	log *slog.Logger

	listener net.Listener
	open     chan struct{}
	ctx      context.Context
	cancel   context.CancelFunc
	conns    connSet
	callers  async.Group // reads and writes what was dialled for calls
	greeting handshakes
	turns    chan struct{} // holds a token for each handshake whose turn it is
	visitors visitors
	started  time.Time
	probes   chan struct{} // holds a token for each probe of a link
	tunnels  chan struct{} // and for each tunnel through this node
	ended    chan struct{} // see StreamEnded

	mu      sync.RWMutex
	methods map[string]Handler
	streams map[Kind]func(*Stream)
	lanes   sync.Map // laneKey to *laneConn
	links   sync.Map // node to *link
}

// New returns a port that does not listen yet.
func New(cfg Config) *Port {
	if cfg.Network == nil {
		cfg.Network = TCP{}
	}
	p := &Port{
		cfg: cfg, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)), open: make(chan struct{}), turns: make(chan struct{}, maxTurns),
		started: time.Now(), probes: make(chan struct{}, maxProbes), tunnels: make(chan struct{}, maxTunnels), ended: make(chan struct{}, 1),
		methods: map[string]Handler{}, streams: map[Kind]func(*Stream){}, conns: connSet{all: map[*conn]struct{}{}},
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.HandleStream(Idle, (*Stream).WaitEnd)
	p.HandleStream(calls, p.serveCalls)
	p.HandleStream(tunnel, p.serveTunnel)
	p.Handle(methodEcho, serveEcho)
	p.Handle(methodKnock, p.serveKnock)
	return p
}

// HandleStream has f serve the streams of a kind; each call of f owns its
// stream. It has to be there before [Port.Serve].
func (p *Port) HandleStream(kind Kind, f func(*Stream)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.streams[kind] = f
}

func (p *Port) handler(kind Kind) func(*Stream) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.streams[kind]
}

// Listen opens the port and returns its address.
func (p *Port) Listen(addr string) (net.Addr, error) {
	l, err := p.cfg.Network.Listen(addr)
	if err != nil {
		return nil, fsm.Errorf(fsm.Unavailable, "peer address", addr, "cannot listen: %v", err).
			WithHint("choose a free port, or stop the process that is using it")
	}
	p.listener = l
	return l.Addr(), nil
}

// Serve accepts streams until Close. Until [Port.Open] others get the
// handshake, which says who this is, and all but idle and gossip streams wait.
func (p *Port) Serve() {
	p.conns.serving.Go(func() {
		for {
			raw, err := p.listener.Accept()
			if err != nil {
				if p.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
					return
				}
				p.log.Warn("cannot accept peer connection", "error", err)
				if !async.Sleep(p.ctx, acceptPause) {
					return
				}
				continue
			}
			p.Accept(raw)
		}
	})
}

// Accept serves a connection that came in, here or at another address of the node.
func (p *Port) Accept(raw net.Conn) {
	if c := p.conns.track(raw, 0, true); c != nil {
		go func() {
			defer p.conns.serving.Done()
			p.welcome(c)
		}()
	}
}

// Open lets the streams in that have waited.
func (p *Port) Open() { close(p.open) }

// Closed is closed when the port ends.
func (p *Port) Closed() <-chan struct{} { return p.ctx.Done() }

// Close ends the port and every stream at once, and waits for their handlers.
func (p *Port) Close() {
	p.cancel()
	p.conns.mu.Lock()
	p.conns.closed = true
	p.conns.mu.Unlock()
	if p.listener != nil {
		discard(p.listener)
	}
	p.conns.end(func(*conn) bool { return true })
	p.conns.serving.Wait()
	p.callers.Wait()
}

// EndStrangers ends the streams of all nodes that are not known as members. Those
// that have the newest cluster key can come again.
func (p *Port) EndStrangers() {
	if id := p.cfg.Identity; id != nil {
		p.conns.end(func(c *conn) bool { return c.key != nil && id.roster.MemberOf(c.key) == "" })
	}
}

// EndPlain ends the streams of nodes that have shown no key.
func (p *Port) EndPlain() { p.conns.end(func(c *conn) bool { return c.key == nil }) }

// Cut ends the streams of a kind that this node has dialled.
func (p *Port) Cut(kind Kind) {
	p.conns.end(func(c *conn) bool { return !c.accepted && c.kind == kind })
}

// connSet is the connections of a port.
type connSet struct {
	serving sync.WaitGroup // what was accepted

	mu       sync.Mutex
	all      map[*conn]struct{}
	accepted int
	closed   bool
}

func (s *connSet) end(which func(*conn) bool) {
	s.mu.Lock()
	var list []*conn
	for c := range s.all {
		if which(c) {
			list = append(list, c)
		}
	}
	s.mu.Unlock()
	for _, c := range list {
		discard(c)
	}
}

// conn is a connection that the port can end.
type conn struct {
	net.Conn
	set      *connSet
	accepted bool
	kind     Kind              // of a dialled stream
	key      ed25519.PublicKey // of the other side, guarded by set.mu
	once     sync.Once
	timedOut func() // is told when a read times out; may be nil
}

// Read implements [net.Conn].
func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err != nil && c.timedOut != nil && os.IsTimeout(err) {
		c.timedOut()
	}
	return n, err
}

// track registers a connection, or ends it when the port is closed or full.
func (s *connSet) track(raw net.Conn, kind Kind, accepted bool) *conn {
	c := &conn{Conn: raw, set: s, accepted: accepted, kind: kind}
	s.mu.Lock()
	full := s.closed || (accepted && s.accepted >= maxConns)
	if !full {
		s.all[c] = struct{}{}
		if accepted {
			s.accepted++
			s.serving.Add(1) // before Close can wait
		}
	}
	s.mu.Unlock()
	if full {
		discard(raw)
		return nil
	}
	return c
}

// Close ends the connection and forgets it.
func (c *conn) Close() error {
	err := net.ErrClosed
	c.once.Do(func() {
		c.set.mu.Lock()
		delete(c.set.all, c)
		if c.accepted {
			c.set.accepted--
		}
		c.set.mu.Unlock()
		err = c.Conn.Close()
	})
	return err
}
