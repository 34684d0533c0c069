package api

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/httpapi/signin"
	"github.com/pacelinehq/paceline/internal/sys/connlimit"
	"github.com/pacelinehq/paceline/internal/sys/fairlimit"
)

// Config has the dependencies of the core. Package httpapi describes them, and sets their defaults.
type Config struct {
	Node    string
	Cluster Cluster
	Status  func() client.ClusterStatus
	// Audit records a request that no command stands for.
	Audit  func(fsm.AuditRecord)
	Manual http.Handler

	TokenFile  string
	OwnToken   string
	Open       func(remote, local netip.Addr) bool
	Secure     func(net.Listener) net.Listener
	AllowHosts []string

	WriteTimeout time.Duration
	Connections  int
	Registerer   prometheus.Registerer
	Logger       *slog.Logger
}

// Server accepts connections, admits requests and calls their handlers.
type Server struct {
	cfg        Config
	log        *slog.Logger
	engine     *gin.Engine
	routes     []*Route
	fileTokens atomic.Pointer[[]*fsm.Token]
	sessions   signin.Sessions[*fsm.Token]
	held       tokenWatch
	contact    contactWatch
	metrics    *metrics
	ids        requestIDs
	pages      *http.CrossOriginProtection
	waits      waitPools

	http    *http.Server
	conns   *connlimit.Limiter
	start   sync.Once
	life    context.Context // ends every request
	end     context.CancelFunc
	open    context.Context // ends the workers, the streams and the blocking reads
	stop    context.CancelFunc
	workers sync.WaitGroup
}

// NewServer returns a server without routes. It starts nothing.
func NewServer(cfg Config) (*Server, error) {
	cfg.Cluster = guardedCluster{cfg.Cluster}
	s := &Server{cfg: cfg, log: cfg.Logger, ids: newRequestIDs(), pages: http.NewCrossOriginProtection()}
	s.conns = connlimit.New(connlimit.Config{Max: cfg.Connections, Reserve: fairlimit.ReserveOf(cfg.Connections), Logger: cfg.Logger})
	s.waits = newWaitPools(limits.MaxBlocked, limits.MaxStreams, limits.MaxWatchers, cfg.Logger)
	s.life, s.end = context.WithCancel(context.Background())
	s.open, s.stop = context.WithCancel(s.life)
	s.http = s.newHTTPServer()
	if err := s.Reload(); err != nil {
		return nil, err
	}
	return s, nil
}

// Mount gives the server its table of routes. Call it once, before the first request.
func (s *Server) Mount(routes []*Route) (err error) {
	s.routes = routes
	s.metrics, err = newMetrics(s.cfg.Registerer, routes, s.conns, s.waits)
	if err != nil {
		return err
	}
	return s.build()
}

// Routes returns the table of routes.
func (s *Server) Routes() []*Route { return s.routes }

// Cluster returns the replicated state. It adds the precondition of a request to the commands that are proposed for it.
func (s *Server) Cluster() Cluster { return s.cfg.Cluster }

// SignIns returns the sessions of the web UI.
func (s *Server) SignIns() *signin.Sessions[*fsm.Token] { return &s.sessions }

// Context returns a context that ends when the server has shut down.
func (s *Server) Context() context.Context { return s.life }

// Start runs a worker beside the server's own, until Shutdown. Only its first call has an effect.
func (s *Server) Start(worker func(context.Context)) {
	s.start.Do(func() {
		s.workers.Go(func() { worker(s.open) })
		s.workers.Go(func() { s.contact.run(s.open, s.cfg.Cluster) })
	})
}

// Serve handles the requests from a listener until Shutdown.
func (s *Server) Serve(l net.Listener) error {
	l = s.conns.Listen(l)
	if s.cfg.Secure != nil {
		l = s.cfg.Secure(l)
	}
	if err := s.http.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// Connections returns how much of the cap on connections is in use.
func (s *Server) Connections() connlimit.Usage { return s.conns.Usage() }

// Shutdown ends the streams, lets the running requests finish, and waits for the workers. If ctx ends first, it closes
// the connections.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stop()
	err := s.http.Shutdown(ctx)
	if err != nil {
		_ = s.http.Close()
	}
	s.end()
	s.start.Do(func() {}) // a late Start starts nothing
	s.workers.Wait()
	return err
}

// ServeHTTP implements [http.Handler].
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodHead {
		// HEAD is GET without the body, which net/http leaves out by itself.
		r = r.WithContext(context.WithValue(r.Context(), headKey{}, true))
		r.Method = http.MethodGet
	}
	if !s.allowMembersPages(w, r) {
		s.engine.ServeHTTP(w, r)
	}
}
