package portstream

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Serve takes over a stream from another node, and serves its session until that ends.
func (s *Sessions) Serve(peerStream net.Conn) {
	stream := newSessionStream(peerStream)
	server := &http.Server{ //nolint:gosec // a peer is a member, and pings end a session that is dead
		Protocols: sessionProtocols(), HTTP2: sessionSettings(), DisableClientPriority: true,
		ErrorLog: slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
		Handler:  http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.serveConnection(stream.life, w, r) }),
	}

	_ = server.Serve(&oneStream{stream: stream}) // returns once it has accepted the stream
	<-stream.life.Done()
}

// serveConnection connects a request to the instance that it names.
func (s *Sessions) serveConnection(session context.Context, w http.ResponseWriter, r *http.Request) {
	if !s.acquire() {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	defer s.release()

	socket, status := s.dialOwn(r)
	w.WriteHeader(status)
	if socket == nil {
		return
	}

	stream := &servedStream{body: r.Body, response: w, ResponseController: http.NewResponseController(w)}
	_ = stream.Flush() // or the stream is broken, and the link resets the socket
	newLink(socket, stream).carry(session)
}

// dialOwn connects to one of this node's instances with turns, and returns the status of the response. It does not wait
// for a state that is behind, because the other node tries again.
func (s *Sessions) dialOwn(r *http.Request) (_ *net.TCPConn, status int) {
	i, _ := s.cluster.State().Instances.Get(r.Header.Get(instanceField))
	if _, isRouted := i.Endpoint(); !isRouted || i.Node != s.node || !i.Turns {
		return nil, http.StatusNotFound
	}
	address, hasPort := addressAt(i, r.Header.Get(portField))
	if !hasPort {
		return nil, http.StatusNotFound
	}
	timeout, err := time.ParseDuration(r.Header.Get(timeoutField))
	if err != nil {
		return nil, http.StatusBadRequest
	}

	dialer := net.Dialer{Timeout: timeout}
	conn, err := dialer.DialContext(r.Context(), "tcp", address)
	failure, isOfNetwork := errors.AsType[net.Error](err)
	switch {
	case err == nil:
		return conn.(*net.TCPConn), http.StatusOK
	case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, syscall.ECONNRESET):
		return nil, http.StatusBadGateway
	case isOfNetwork && failure.Timeout():
		return nil, http.StatusGatewayTimeout
	}
	return nil, http.StatusServiceUnavailable
}

// addressAt returns an instance's address with a port of the node, and reports whether that port is the instance's.
func addressAt(i *fsm.Instance, port string) (address string, hasPort bool) {
	host, main, _ := net.SplitHostPort(i.Address) // without a port, the dial fails
	isWanted := func(p fsm.PublishedPort) bool { return strconv.Itoa(p.Node) == port }
	isPublished := i.Ports != nil && slices.ContainsFunc(*i.Ports, isWanted)
	return net.JoinHostPort(host, port), port == main || isPublished
}

// servedStream is a connection at the instance's node. It reads the request's body, and writes the response's.
type servedStream struct {
	*http.ResponseController
	body     io.ReadCloser
	response io.Writer
	// closing keeps a late Close from using the response after its handler has returned.
	closing sync.Once
}

// Read implements [io.Reader].
func (s *servedStream) Read(data []byte) (int, error) { return s.body.Read(data) }

// Write implements [io.Writer].
func (s *servedStream) Write(data []byte) (int, error) {
	n, err := s.response.Write(data)
	if err != nil {
		return n, err
	}
	return n, s.Flush()
}

// Close ends a read and a write that are under way. Earlier writes still arrive.
func (s *servedStream) Close() error {
	s.closing.Do(func() {
		_ = s.body.Close()
		_ = s.SetWriteDeadline(time.Unix(1, 0))
	})
	return nil
}

// oneStream is a listener that accepts one stream, because [http.Server] serves only listeners.
type oneStream struct {
	stream     net.Conn
	isAccepted bool
}

// Accept implements [net.Listener].
func (l *oneStream) Accept() (net.Conn, error) {
	if l.isAccepted {
		return nil, net.ErrClosed
	}
	l.isAccepted = true
	return l.stream, nil
}

// Close implements [net.Listener]. The stream stays open.
func (*oneStream) Close() error { return nil }

// Addr implements [net.Listener].
func (l *oneStream) Addr() net.Addr { return l.stream.LocalAddr() }
