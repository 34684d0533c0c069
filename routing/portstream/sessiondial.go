package portstream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// linkPatience is how much longer than its timeout a dial waits for the other node to report that timeout.
const linkPatience = time.Second

// farNode is the way to another node.
type farNode struct {
	// opening holds a token while a session is being opened.
	opening chan struct{}
	newest  atomic.Pointer[session]
}

// session is the dialling end of a session.
type session struct {
	stream *sessionStream
	client *http.ClientConn

	// pairs is shared by the session's connections. With a listener for each, a program that closes its connection after
	// every turn would leave all ports of the machine in TIME_WAIT.
	pairs   *net.TCPListener
	pairing sync.Mutex
}

// isCut reports whether a session, which may be nil, has ended.
func (s *session) isCut() bool {
	return s == nil || s.stream.life.Err() != nil || s.client.Err() != nil
}

// Dial connects to one of the addresses of an instance with turns on another node, which gives it a timeout to accept.
// The connection outlasts ctx. The error is that of a direct dial if the instance is at fault or ctx is cancelled, and
// otherwise wraps [ErrLink].
func (s *Sessions) Dial(ctx context.Context, node, instance, address string, timeout time.Duration) (net.Conn, error) {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, errLink(err)
	}
	if !s.acquire() {
		return nil, fmt.Errorf("%w: this node carries %d such connections already", ErrLink, s.maxCarried)
	}

	ctx, cancel := context.WithTimeout(ctx, timeout+linkPatience)
	defer cancel()
	conn, err := s.dial(ctx, node, instance, port, timeout)
	if err == nil {
		return conn, nil
	}

	s.release()
	if errors.Is(ctx.Err(), context.Canceled) {
		return nil, ctx.Err()
	}
	if ctx.Err() != nil {
		s.cluster.SuspectLink(node)
	}
	return nil, err
}

// Watch returns a function that reports whether the present session to a node has ended. It does so before any of that
// session's connections fails for this reason, so the caller can tell a broken link from a program that has crashed.
func (s *Sessions) Watch(node string) (isCut func() bool) {
	return s.farNode(node).newest.Load().isCut
}

// dial returns a socket whose bytes are carried to an instance. The connection's end releases its count.
func (s *Sessions) dial(ctx context.Context, node, instance, port string, timeout time.Duration) (net.Conn, error) {
	session, err := s.sessionTo(ctx, node)
	if err != nil {
		return nil, err
	}
	stream, err := session.connect(ctx, instance, port, timeout)
	if err != nil {
		return nil, err
	}
	own, other, err := session.pair(ctx)
	if err != nil {
		stream.discard()
		return nil, errLink(err)
	}

	link := newLink(own, stream)
	go func() {
		defer s.release()
		link.carry(session.stream.life)
		stream.finish()
	}()
	return other, nil
}

// errLink wraps [ErrLink] but not the cause, whose refusal or timeout would pass for the instance's.
func errLink(cause error) error { return fmt.Errorf("%w: %v", ErrLink, cause) }

func (s *Sessions) farNode(name string) *farNode {
	stored, isKnown := s.farNodes.Load(name)
	if !isKnown {
		stored, _ = s.farNodes.LoadOrStore(name, &farNode{opening: make(chan struct{}, 1)})
	}
	return stored.(*farNode)
}

// sessionTo returns the session to a node, and opens one if necessary.
func (s *Sessions) sessionTo(ctx context.Context, node string) (*session, error) {
	far := s.farNode(node)
	select {
	case far.opening <- struct{}{}:
		defer func() { <-far.opening }()
	case <-ctx.Done():
		return nil, errLink(ctx.Err())
	}
	if newest := far.newest.Load(); !newest.isCut() {
		return newest, nil
	}

	stream, err := s.cluster.DialSession(ctx, node)
	if errors.Is(err, net.ErrClosed) {
		return nil, fmt.Errorf("%w: %w", ErrLink, ErrStopped)
	}
	if err != nil {
		return nil, errLink(err)
	}

	opened, err := newSession(newSessionStream(stream))
	if err != nil {
		return nil, errLink(err)
	}
	far.newest.Store(opened)
	return opened, nil
}

// newSession starts HTTP/2 on a stream, or closes it.
func newSession(stream *sessionStream) (*session, error) {
	pairs, err := listenOnLoopback()
	if err != nil {
		_ = stream.Close()
		return nil, err
	}
	context.AfterFunc(stream.life, func() { _ = pairs.Close() })

	transport := &http.Transport{
		Protocols: sessionProtocols(), HTTP2: sessionSettings(), IdleConnTimeout: sessionIdle, DisableCompression: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return stream, nil },
	}
	client, err := transport.NewClientConn(stream.life, "http", "node:80")
	if err != nil {
		_ = stream.Close()
		return nil, err
	}
	return &session{stream: stream, client: client, pairs: pairs}, nil
}

// connect asks the other node for a connection, and waits until the instance has accepted.
func (s *session) connect(ctx context.Context, instance, port string, timeout time.Duration) (*dialledStream, error) {
	life, cancel := context.WithCancel(context.Background())
	toBody, body := net.Pipe()
	req, _ := http.NewRequestWithContext(life, http.MethodPost, "http://node/", body) // its method and URL are valid
	req.Header.Set(instanceField, instance)
	req.Header.Set(portField, port)
	req.Header.Set(timeoutField, timeout.String())

	keepOpen := context.AfterFunc(ctx, cancel)
	resp, err := s.client.RoundTrip(req)
	isInTime := keepOpen()
	if err != nil {
		cancel()
		if isInTime { // the session is unusable, for example because it has used up its stream IDs
			_ = s.client.Close()
		}
		return nil, errLink(err)
	}

	stream := &dialledStream{Conn: toBody, response: resp.Body, cancel: cancel}
	if isInTime && resp.StatusCode == http.StatusOK {
		return stream, nil
	}

	stream.discard()
	if !isInTime {
		return nil, errLink(ctx.Err())
	}
	return nil, errorOfStatus(resp.StatusCode)
}

func errorOfStatus(status int) error {
	switch status {
	case http.StatusBadGateway:
		return &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	case http.StatusGatewayTimeout:
		return &net.OpError{Op: "dial", Net: "tcp", Err: os.ErrDeadlineExceeded}
	case http.StatusNotFound:
		return fmt.Errorf("%w: that node does not run it at this port", ErrLink)
	}
	return fmt.Errorf("%w: that node can open no more connections (status %d)", ErrLink, status)
}

// pair returns the two ends of a new TCP connection.
func (s *session) pair(ctx context.Context) (own, other *net.TCPConn, _ error) {
	s.pairing.Lock()
	defer s.pairing.Unlock()

	deadline, _ := ctx.Deadline()
	_ = s.pairs.SetDeadline(deadline) // or the dial fails too
	return pairAt(ctx, s.pairs)
}

// dialledStream is a connection at the dialling node. It writes the request's body through a pipe, and reads the response's.
type dialledStream struct {
	net.Conn
	response io.ReadCloser
	cancel   context.CancelFunc

	closing sync.Once
	limit   *time.Timer // set by Close
}

// Read implements [io.Reader].
func (d *dialledStream) Read(data []byte) (int, error) { return d.response.Read(data) }

// Close ends the request's body, whereupon the other node ends the response. A reset would overtake the last frame.
func (d *dialledStream) Close() error {
	d.closing.Do(func() { d.limit = time.AfterFunc(lastWordsTime, d.discard) })
	return d.Conn.Close()
}

// finish waits for the end of the response. Close must have been called.
func (d *dialledStream) finish() {
	_, _ = io.Copy(io.Discard, d.response)
	d.limit.Stop()
	d.discard()
}

// discard resets the stream, unless it has ended.
func (d *dialledStream) discard() {
	d.cancel() // first, so that closing the response waits for no frozen node
	_ = d.Conn.Close()
	_ = d.response.Close()
}
