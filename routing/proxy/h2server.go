package proxy

import (
	"bytes"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"
)

// h2server lets net/http speak TLS and HTTP/2 with clients. Each stream becomes an
// exchange, as a request of HTTP/1 does.
type h2server struct {
	p      *Proxy
	tls    *tls.Config
	server http.Server
	conns  chan net.Conn
	done   chan struct{}
	close  sync.Once
}

// http2Preface is what a client of HTTP/2 sends first.
var http2Preface = []byte("PRI * HTTP/2.0\r\n")

// connKey is the key of the *conn in a request's context.
type connKey struct{}

func newH2Server(p *Proxy) *h2server {
	s := &h2server{p: p, conns: make(chan net.Conn), done: make(chan struct{})}
	if p.cfg.TLS != nil {
		s.tls = p.cfg.TLS.Clone()
		s.tls.NextProtos = []string{"h2", "http/1.1"}
	}
	var protocols http.Protocols
	protocols.SetHTTP2(true)
	protocols.SetUnencryptedHTTP2(true)
	s.server = http.Server{
		Handler: s, Protocols: &protocols, ReadHeaderTimeout: p.timing.head, IdleTimeout: defaultIdle, MaxHeaderBytes: maxHead,
		ErrorLog:                     slog.NewLogLogger(p.log.Handler(), slog.LevelDebug),
		DisableGeneralOptionsHandler: true,
		HTTP2:                        &http.HTTP2Config{MaxConcurrentStreams: maxStreams, MaxReceiveBufferPerStream: streamWindow},
		ConnContext: func(ctx context.Context, nc net.Conn) context.Context {
			return context.WithValue(ctx, connKey{}, connOf(nc))
		},
	}
	return s
}

// start serves the connections of handOver until shutdown.
func (s *h2server) start() {
	s.p.wg.Go(func() { _ = s.server.Serve(s) })
}

// h2conn is a client's connection below TLS or net/http. Its first bytes are early,
// which were read before.
type h2conn struct {
	net.Conn
	c     *conn
	early []byte
	ended chan struct{}
	once  sync.Once
}

// Read implements [net.Conn].
func (h *h2conn) Read(b []byte) (int, error) {
	if len(h.early) > 0 {
		n := copy(b, h.early)
		h.early = h.early[n:]
		return n, nil
	}
	return h.Conn.Read(b)
}

// Write implements [net.Conn]. It closes the connection of a client that has stopped
// reading: the deadlines of its streams would only send resets, which it does not
// read either.
func (h *h2conn) Write(b []byte) (int, error) {
	_ = h.SetWriteDeadline(time.Now().Add(h.c.p.timing.stuck))
	n, err := h.Conn.Write(b)
	if err != nil {
		_ = h.Close()
	}
	return n, err
}

// Close implements [net.Conn].
func (h *h2conn) Close() error {
	h.once.Do(func() { close(h.ended) })
	return h.Conn.Close()
}

// connOf returns the conn that a connection of net/http belongs to.
func connOf(nc net.Conn) *conn {
	if t, ok := nc.(*tls.Conn); ok {
		nc = t.NetConn()
	}
	return nc.(*h2conn).c
}

// serveTLS makes the TLS handshake on a connection and serves it in the protocol
// that the client has chosen.
func (s *h2server) serveTLS(c *conn) {
	h := &h2conn{Conn: c.Conn, c: c, ended: make(chan struct{})}
	t := tls.Server(h, s.tls)
	ctx, cancel := context.WithTimeout(s.p.life, s.p.timing.head)
	err := t.HandshakeContext(ctx)
	cancel()
	if err != nil {
		s.p.log.Debug("TLS handshake failed", "peer", c.peer, "err", err)
		_ = t.Close()
		return
	}
	c.proto = "https"
	if t.ConnectionState().NegotiatedProtocol == "h2" {
		s.handOver(t, h)
		return
	}
	c.Conn = t
	c.serve()
}

// serveCleartext serves a connection on which a client speaks HTTP/2 without TLS;
// early is what was read of it.
func (s *h2server) serveCleartext(c *conn, early []byte) {
	h := &h2conn{Conn: c.Conn, c: c, early: bytes.Clone(early), ended: make(chan struct{})}
	_ = c.SetDeadline(time.Time{}) // net/http sets its own
	s.handOver(h, h)
}

// handOver gives a connection to net/http and waits for its end.
func (s *h2server) handOver(nc net.Conn, h *h2conn) {
	select {
	case s.conns <- nc:
		<-h.ended
	case <-s.done:
		_ = nc.Close()
	}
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

// Addr implements [net.Listener].
func (s *h2server) Addr() net.Addr { return s.p.ports.shared.l.Addr() }

func (s *h2server) shutdown(ctx context.Context) error {
	err := s.server.Shutdown(ctx)
	if err != nil {
		_ = s.server.Close()
	}
	return err
}

// ServeHTTP implements [http.Handler] for one stream.
func (*h2server) ServeHTTP(rw http.ResponseWriter, r *http.Request) {
	c := r.Context().Value(connKey{}).(*conn)
	w := workPool.Get().(*work)
	s := &h2stream{rw: rw, ctl: http.NewResponseController(rw), r: r}
	defer w.put()
	bad := fillRequest(&w.req, r)
	if bad != nil {
		s.sendProblem(problem{status: bad.Status, code: "invalid", message: bad.Reason})
		s.linger(c.p.timing.lingerStream)
		return
	}
	var quota connQuota
	defer quota.give(c.peer)
	c.p.dispatch(&c.party, s, w, &quota)
	if s.broken || !s.answered { // the client must not take a part for the whole, or nothing for an answer
		panic(http.ErrAbortHandler)
	}
	s.linger(c.p.timing.lingerStream)
}
