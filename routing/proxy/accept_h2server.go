package proxy

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/routing/internal/budget"
	"github.com/pacelinehq/paceline/routing/internal/frames"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/problem"
)

// h2server lets net/http speak HTTP/2 with clients. It gets connections without their TLS. Each
// stream becomes an exchange, as a request of HTTP/1 does.
type h2server struct {
	p      *Proxy
	server http.Server
	conns  chan net.Conn
	done   chan struct{}
	close  sync.Once
}

// http2Preface is what a client of HTTP/2 sends first.
var http2Preface = []byte("PRI * HTTP/2.0\r\n")

// connKey is the key of the *h2conn in a request's context.
type connKey struct{}

func newH2Server(p *Proxy) *h2server {
	s := &h2server{p: p, conns: make(chan net.Conn), done: make(chan struct{})}
	var protocols http.Protocols
	protocols.SetHTTP2(true)
	protocols.SetUnencryptedHTTP2(true)
	s.server = http.Server{
		Handler: s, Protocols: &protocols, ReadHeaderTimeout: p.timing.head, IdleTimeout: defaultIdle, MaxHeaderBytes: header.MaxHead,
		ErrorLog:                     slog.NewLogLogger(p.log.Handler(), slog.LevelDebug),
		DisableGeneralOptionsHandler: true,
		// Each cookie is a field of its own, so only the size limits a head. A field counts as at least 32 bytes.
		MaxHeaderValueCount: header.MaxHead / 32,
		// A load balancer may share a connection among clients, and a stream that waited for an urgent one
		// would hold its instance until it timed out.
		DisableClientPriority: true,
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: frames.MaxStreams, MaxReadFrameSize: maxFrame, MaxReceiveBufferPerStream: frames.StreamWindow, MaxReceiveBufferPerConnection: frames.ConnWindow,
		},
		ConnContext: func(ctx context.Context, nc net.Conn) context.Context {
			return context.WithValue(ctx, connKey{}, nc.(*h2conn))
		},
	}
	return s
}

// start serves the connections of serve until shutdown.
func (s *h2server) start() {
	s.p.wg.Go(func() { _ = s.server.Serve(s) })
}

// serve gives a connection to net/http and waits for its end; early is what was read of it.
func (s *h2server) serve(c *conn, early []byte) {
	h := newH2Conn(c, early)
	c.lastUsed.Store(int64(c.now()))
	c.h2.Store(h)
	if c.trusted {
		c.claim.Assign(budget.Owner{IsShared: true})
	}
	c.claim.Set(c.ownCost().Plus(memory(h2Bytes)))

	_ = c.SetDeadline(time.Time{}) // net/http sets its own
	select {
	case s.conns <- h:
	case <-s.done:
		_ = h.Close()
	}
	h.run()
}

// Accept implements [net.Listener].
func (s *h2server) Accept() (net.Conn, error) {
	select {
	case c := <-s.conns:
		return c, nil
	case <-s.done:
		return nil, net.ErrClosed
	}
}

// Close implements [net.Listener].
func (s *h2server) Close() error {
	s.close.Do(func() { close(s.done) })
	return nil
}

// Addr implements [net.Listener]. The connections come from all listeners, so it is empty.
func (s *h2server) Addr() net.Addr { return &net.TCPAddr{} }

func (s *h2server) shutdown(ctx context.Context) error {
	err := s.server.Shutdown(ctx)
	if err != nil {
		_ = s.server.Close()
	}
	return err
}

// ServeHTTP implements [http.Handler] for one stream.
func (*h2server) ServeHTTP(rw http.ResponseWriter, r *http.Request) {
	h := r.Context().Value(connKey{}).(*h2conn)
	h.handlers.begun.Add(1)
	defer h.finishHandler()
	h.streams.Started()
	if window := frames.WindowFor(r.ContentLength); window > 0 {
		h.streams.AddWindow(window)
		defer h.streams.AddWindow(-window)
	}

	c, w := h.c, workPool.Get().(*work)
	defer w.put()
	s := &w.stream
	*s = h2stream{rw: rw, ctl: *http.NewResponseController(rw), r: r, w: w, conn: h}
	c.p.budget.Open(&w.claim, s, c.owner("", c.peer))
	defer w.claim.Close()

	bad := w.fillRequest(r)
	excess := int64(max(headSizeOf(r)-smallHead, 0))
	w.claim.Charge(memory(workBytes + headCopies*excess))
	if excess > smallHead {
		defer s.flushLargeHead()
	}
	if bad != nil {
		s.sendProblem(problem.Response{Status: bad.Status, Code: "invalid", Message: bad.Reason})
		s.linger(c.p.timing.lingerStream)
		return
	}
	var quota connQuota
	defer quota.give()
	c.p.dispatch(&c.party, s, w, &quota)
	if s.broken || !s.answered { // the client must not take a part for the whole, or nothing for an answer
		panic(http.ErrAbortHandler)
	}
	s.linger(c.p.timing.lingerStream)
}
