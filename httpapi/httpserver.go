package httpapi

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"
)

// newHTTPServer returns the server of the API: HTTP/1.1, and HTTP/2 where TLS negotiates it.
func (s *Server) newHTTPServer() *http.Server {
	unused := &unusedConns{conns: map[net.Conn]struct{}{}}
	server := &http.Server{
		Handler:           s,
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       bodyTimeout,
		WriteTimeout:      answerTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		// A stream's deadline cannot interrupt a write to a connection that nobody reads.
		HTTP2:       &http.HTTP2Config{WriteByteTimeout: answerTimeout},
		ErrorLog:    slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
		BaseContext: func(net.Listener) context.Context { return s.life },
		ConnState:   unused.track,
	}
	server.RegisterOnShutdown(unused.close)

	return server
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
