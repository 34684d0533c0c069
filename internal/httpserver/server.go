// Package httpserver serves an [http.Handler] over HTTP/1.1, with the proxy's strict parser.
// A short request costs it one goroutine, one read and one write; see DESIGN.md.
package httpserver

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// acceptPause is the wait after a failed Accept, such as for lack of file descriptors.
const acceptPause = 50 * time.Millisecond

// Config is what a [Server] is made of. Every field is required.
type Config struct {
	Handler http.Handler
	// Refuse answers a request that is not valid HTTP, as [http.Error] does.
	Refuse func(w http.ResponseWriter, reason string, status int)
	Logger *slog.Logger
	// MaxHeadBytes bounds the request line and the header fields together.
	MaxHeadBytes int
	// HeadTimeout bounds the reading of a head, and a TLS handshake. IdleTimeout bounds the
	// wait between two requests.
	HeadTimeout, IdleTimeout time.Duration
	// BodyTimeout and AnswerTimeout count from the end of the head. A handler moves them with
	// an [http.ResponseController].
	BodyTimeout, AnswerTimeout time.Duration
}

// Server answers the requests of its listeners.
type Server struct {
	cfg  Config
	base context.Context
	// stopping ends when Shutdown begins, and cut when Shutdown has lost its patience.
	stopping, cut context.Context
	stop, cutOff  context.CancelFunc

	mu      sync.Mutex     // orders the start of Serve and Shutdown's wait
	running sync.WaitGroup // the calls of Serve, and their connections
}

// New returns a server. The context of a request ends with base or with the connection; unlike
// that of net/http, it does not end when the handler returns.
func New(base context.Context, cfg Config) *Server {
	s := &Server{cfg: cfg, base: base}
	s.stopping, s.stop = context.WithCancel(context.Background())
	s.cut, s.cutOff = context.WithCancel(context.Background())
	return s
}

// Serve answers the clients of a listener, and closes it. It returns nil after Shutdown.
func (s *Server) Serve(l net.Listener) error {
	s.mu.Lock()
	if s.stopping.Err() == nil {
		s.running.Add(1)
		defer s.running.Done()
	}
	s.mu.Unlock()
	closeOnce := sync.OnceFunc(func() { _ = l.Close() })
	defer closeOnce()
	defer context.AfterFunc(s.stopping, closeOnce)()
	for s.stopping.Err() == nil {
		nc, err := l.Accept()
		switch {
		case err == nil:
			s.running.Go(func() { newConn(s, nc).serve() })
		case s.stopping.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		default:
			s.cfg.Logger.Debug("accepting a client failed", "error", err)
			async.Sleep(s.stopping, acceptPause)
		}
	}
	return nil
}

// Shutdown closes the listeners and the idle connections, and waits for the requests under way.
// When ctx ends first, it cuts their connections and returns the error of ctx.
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	s.stop()
	s.mu.Unlock()
	ended := make(chan struct{})
	go func() {
		s.running.Wait()
		close(ended)
	}()
	select {
	case <-ended:
		return nil
	case <-ctx.Done():
		s.cutOff()
		return ctx.Err()
	}
}
