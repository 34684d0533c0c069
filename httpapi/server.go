package httpapi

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
	"github.com/pacelinehq/paceline/internal/diagnosis"
	"github.com/pacelinehq/paceline/internal/signin"
	"github.com/pacelinehq/paceline/internal/sys/connlimit"
	"github.com/pacelinehq/paceline/internal/sys/fairlimit"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// Config is what a [Server] is made of. Node, Cluster and Status are required.
type Config struct {
	// Node is this node's name, told in Paceline-Served-By.
	Node string
	// Version is the product's version, shown at /.
	Version string
	// Cluster is the replicated state.
	Cluster Cluster
	// Status describes the cluster as this node sees it.
	Status func() client.ClusterStatus
	// Explain says in a sentence why a group is as it is; nil for a plain
	// account of its instances.
	Explain func(group string) string
	// Evidence supplies recent traffic and other live data for the problems in a status; nil finds
	// only those that follow from the state and from Status.
	Evidence func(ctx context.Context) diagnosis.Evidence
	// Forecast tells what a predictive policy expects, and whether it has a forecast; nil for none.
	Forecast func(ctx context.Context, p *fsm.Policy, now time.Time, horizon time.Duration) (float64, bool)
	// Ready adds checks to /readyz.
	Ready func() []client.Check
	// Metrics takes pushed samples; nil refuses them as unavailable.
	Metrics MetricsSink
	// Logs reads instances' logs; nil refuses them as unavailable.
	Logs LogSource
	// Consoles reaches the commands of consoles; nil refuses them as unavailable.
	Consoles Consoles
	// Output reads the last lines of an instance, masked; nil refuses them as unavailable.
	Output func(ctx context.Context, i *fsm.Instance) (client.InstanceOutput, error)
	// Actual says what keeps a group below its desired size; nil explains only the desired size.
	Actual func(s *fsm.State, group string) (policy.Actual, error)
	// NodeMetrics returns the metrics of any node, in Prometheus's text format; nil refuses them as unavailable.
	NodeMetrics func(ctx context.Context, node string) ([]byte, error)
	// Fleet previews drains and reads health checks; nil refuses them as unavailable.
	Fleet Fleet
	// InstanceUsage asks nodes what their instances use, and returns that by ID; with nil, none is measured.
	InstanceUsage func(ctx context.Context, nodes []string) map[string]client.ProcessUsage
	// Images resolves the tags of images; nil stores them as they are.
	Images Images
	// Traffic tells what the proxies have counted; nil refuses it as unavailable.
	Traffic TrafficSource
	// Heartbeats takes those of instances; nil refuses them as unavailable.
	Heartbeats Heartbeats
	// Sessions assigns sessions; nil proposes a command for each.
	Sessions Sessions
	// Keys keeps the data of keyspaces; nil refuses it as unavailable.
	Keys Keys
	// Secrets seals and opens secrets; nil refuses them as unavailable.
	Secrets Secrets
	// Served asks the nodes which certificates they serve; nil reports none.
	Served ServedCertificates
	// Volumes asks the nodes for the directories of volumes; nil reports none, and no sizes.
	Volumes VolumeSource
	// Notifiers checks and tests notifiers; nil refuses them as unavailable.
	Notifiers Notifiers
	// Artifacts takes uploads; nil refuses them as unavailable.
	Artifacts Artifacts
	// Backups saves and restores backups; nil refuses them as unavailable.
	Backups Backups
	// Audit tells who has changed what; nil refuses it as unavailable.
	Audit AuditTrail
	// AccessLogs has the requests to services; nil refuses them as unavailable.
	AccessLogs AccessLogs
	// History tells the past load and cost of groups; nil refuses it as unavailable.
	History History
	// AskToLeave has another node leave the cluster; nil lets only this node leave.
	AskToLeave func(ctx context.Context, node string) error
	// AcknowledgeLoss has a node stop reporting the changes that it has given up, and returns how many losses that
	// ends; nil refuses it as unavailable.
	AcknowledgeLoss func(ctx context.Context, node string) (int, error)
	// Inviter lets machines join the cluster; nil refuses it as unavailable.
	Inviter Inviter
	// Jobs computes over that data; nil refuses it as unavailable.
	Jobs Jobs
	// SessionData keeps the data of sessions; nil keeps it in the
	// replicated state.
	SessionData SessionStore
	// Registerer and Gatherer are for Prometheus; nil for a registry of the
	// server's own.
	Registerer prometheus.Registerer
	Gatherer   prometheus.Gatherer
	// TokenFile has a `role:token` line for each of its tokens, which are good beside those
	// of the state.
	TokenFile string
	// OwnToken makes a program of this machine an admin; empty for none.
	OwnToken string
	// Open reports whether requests between two addresses need no token; nil for none.
	Open func(remote, local netip.Addr) bool
	// Secure has the connections of a listener speak TLS; nil for plain text.
	Secure func(net.Listener) net.Listener
	// Authority is named in new tokens; nil in a cluster without one.
	Authority Authority
	// AllowHosts are names that requests may give as Host if they
	// need no token, beside addresses and names without a dot.
	AllowHosts []string
	// AllowEnv are variables that new template versions may set although they
	// make programs load code.
	AllowEnv []string
	// WriteTimeout bounds a write; [DefaultWriteTimeout] when 0.
	WriteTimeout time.Duration
	// Connections caps the open connections; [DefaultConnections] when 0. A quarter more are a reserve for the tokens
	// that hold few. When that is in use too, connections without a token yield.
	Connections int
	Logger      *slog.Logger
}

// Server is the API of one node. It is an [http.Handler]; its event stream
// begins with Start or Serve and ends with Shutdown.
type Server struct {
	cfg        Config
	log        *slog.Logger
	engine     *gin.Engine
	routes     []*route
	openapi    func() ([]byte, error) // made at its first use: it costs more than all the rest of New
	fileTokens atomic.Pointer[[]*fsm.Token]
	sessions   signin.Sessions[*fsm.Token]
	held       tokenWatch
	contact    contactWatch
	metrics    *metrics
	ids        requestIDs
	hub        *hub
	pages      *http.CrossOriginProtection

	directory *directory
	turn      atomic.Uint64 // of the instances that sessions are routed to
	leaving   atomic.Pointer[string]
	waits     waitPools
	csvFiles  atomic.Int64 // imports and exports under way

	simulating sync.Mutex // held by the backtest that runs

	http    *http.Server
	conns   *connlimit.Limiter
	start   sync.Once
	life    context.Context // ends every request
	end     context.CancelFunc
	open    context.Context // ends the hub, the streams and the blocking reads
	stop    context.CancelFunc
	workers sync.WaitGroup
}

// New makes the API of a node. It starts nothing.
func New(cfg Config) (*Server, error) {
	if cfg.Node == "" || cfg.Cluster == nil || cfg.Status == nil {
		return nil, fsm.Errorf(fsm.Invalid, "httpapi", "", "needs a node name, a cluster and its status")
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.WriteTimeout <= 0 {
		cfg.WriteTimeout = DefaultWriteTimeout
	}
	if cfg.Connections <= 0 {
		cfg.Connections = DefaultConnections
	}
	if cfg.Registerer == nil || cfg.Gatherer == nil {
		own := prometheus.NewRegistry()
		cfg.Registerer, cfg.Gatherer = own, own
	}
	cfg.Cluster = guardedCluster{cfg.Cluster}
	cfg.sessionDefaults()
	s := &Server{cfg: cfg, log: cfg.Logger, ids: newRequestIDs(), pages: http.NewCrossOriginProtection()}
	s.conns = connlimit.New(connlimit.Config{Max: cfg.Connections, Reserve: fairlimit.ReserveOf(cfg.Connections), Logger: cfg.Logger})
	s.waits = newWaitPools(MaxBlocked, MaxStreams, MaxWatchers, cfg.Logger)
	s.life, s.end = context.WithCancel(context.Background())
	s.open, s.stop = context.WithCancel(s.life)
	if err := s.Reload(); err != nil {
		return nil, err
	}
	s.routes = routes()
	s.openapi = sync.OnceValues(func() ([]byte, error) { return document(s.routes) })
	var err error
	if s.metrics, err = newMetrics(cfg.Registerer, s.routes, s.conns, s.waits); err != nil {
		return nil, err
	}
	s.directory = newDirectory(cfg.Cluster.State().Index(), s.metrics.encoded)
	s.hub = newHub(cfg.Cluster, s.directory, &s.held)
	for _, c := range []prometheus.Collector{sessionCollector{cfg.Cluster}, groupCollector{cfg.Cluster}, cronCollector{cfg.Cluster}, backupScheduleCollector{cfg.Cluster}, shardCollector{cfg.Cluster}, volumeCollector{cfg.Cluster}, poolCollector{cfg.Cluster}, reshardCollector{s}, statusCollector{s}} {
		if err := cfg.Registerer.Register(c); err != nil {
			return nil, err
		}
	}
	if err := s.build(); err != nil {
		return nil, err
	}
	s.http = s.newHTTPServer()
	return s, nil
}

// Start begins to follow the cluster's changes for the event stream. Serve
// does it too; call it when the server is used as a handler only.
func (s *Server) Start() {
	s.start.Do(func() {
		s.workers.Go(func() { s.hub.run(s.open) })
		s.workers.Go(func() { s.contact.run(s.open, s.cfg.Cluster) })
	})
}

// Serve answers requests from a listener until Shutdown.
func (s *Server) Serve(l net.Listener) error {
	s.Start()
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

// NotReady makes /readyz fail with a reason, so that balancers look
// elsewhere before the node stops.
func (s *Server) NotReady(reason string) { s.leaving.Store(&reason) }

// Shutdown lets the running requests finish, ends the streams, and waits for
// the server's goroutines. When ctx ends first, connections are cut.
func (s *Server) Shutdown(ctx context.Context) error {
	s.NotReady("the node is shutting down")
	s.stop()
	err := s.http.Shutdown(ctx)
	if err != nil {
		_ = s.http.Close()
	}
	s.end()
	s.start.Do(func() {}) // a Serve that comes late starts nothing
	s.workers.Wait()
	return err
}

// OpenAPI returns the OpenAPI 3.1 document, as served at /openapi.json.
func (s *Server) OpenAPI() []byte {
	doc, _ := s.openapi() // it depends on the routes alone, and a test compares it
	return doc
}

// headKey is set in the context of a request that was HEAD.
type headKey struct{}

// wasHead reports whether a request was HEAD before it became GET.
func wasHead(r *http.Request) bool { return r.Context().Value(headKey{}) != nil }

// ServeHTTP implements [http.Handler].
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodHead {
		// HEAD is GET without the body, which the server leaves out by itself.
		r = r.WithContext(context.WithValue(r.Context(), headKey{}, true))
		r.Method = http.MethodGet
	}
	if !s.allowMembersPages(w, r) {
		s.engine.ServeHTTP(w, r)
	}
}
