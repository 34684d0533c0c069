package api

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"

	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/internal/sys/connlimit"
)

// newHTTPServer returns the server of the API: HTTP/1.1, and HTTP/2 where TLS negotiates it.
func (s *Server) newHTTPServer() *http.Server {
	unused := &unusedConns{conns: map[net.Conn]struct{}{}}
	server := &http.Server{
		Handler:             s,
		ReadHeaderTimeout:   limits.HeaderTimeout,
		ReadTimeout:         limits.BodyTimeout,
		WriteTimeout:        limits.AnswerTimeout,
		IdleTimeout:         limits.IdleTimeout,
		MaxHeaderBytes:      limits.MaxHeaderBytes,
		MaxHeaderValueCount: limits.MaxHeaderFields,
		// An event stream that waited for an urgent download would miss its write deadline.
		DisableClientPriority: true,
		// A stream's deadline cannot interrupt a write to a connection that nobody reads.
		HTTP2:       &http.HTTP2Config{WriteByteTimeout: limits.AnswerTimeout},
		ErrorLog:    slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
		BaseContext: func(net.Listener) context.Context { return s.life },
		ConnContext: withConn,
		ConnState:   unused.track,
	}
	server.RegisterOnShutdown(unused.close)

	return server
}

// connKey is the key of a request's [connlimit.Conn] in its context.
type connKey struct{}

func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, connlimit.Of(c))
}

// connOf returns the request's connection; nil where the server is used as a handler only.
func connOf(c *Call) *connlimit.Conn {
	conn, _ := c.gin.Request.Context().Value(connKey{}).(*connlimit.Conn)
	return conn
}

// unusedConns are the connections that have not sent a request yet, such as the spare ones of a
// client's pool. [http.Server.Shutdown] would wait five seconds for them.
type unusedConns struct {
	mu    sync.Mutex
	conns map[net.Conn]struct{} // nil once the server shuts down
}

// track is the server's [http.Server.ConnState].
func (u *unusedConns) track(c net.Conn, state http.ConnState) {
	u.mu.Lock()
	defer u.mu.Unlock()

	switch {
	case state != http.StateNew:
		delete(u.conns, c)
	case u.conns == nil:
		_ = c.Close()
	default:
		u.conns[c] = struct{}{}
	}
}

func (u *unusedConns) close() {
	u.mu.Lock()
	conns := u.conns
	u.conns = nil
	u.mu.Unlock()

	for c := range conns {
		_ = c.Close()
	}
}

// headKey is set in the context of a request that was HEAD.
type headKey struct{}

// WasHead reports whether a request was HEAD before it became GET.
func WasHead(r *http.Request) bool { return r.Context().Value(headKey{}) != nil }
