// Package portstream connects a node to the undeclared ports of containers, which are not published on any address.
//
//	the container is here       the driver dials its address on the engine's bridge
//	it is on another node       loopback pair ─► peer stream ─► that node's driver dials it
//
// A stream begins with a request, one line of JSON. It names an instance and a port, and never an address. The other
// node sends one byte once the container has accepted, or closes the stream. Frames follow in both directions; see
// carry.go. ADR 114 has the reasons.
//
// [Sessions] carry the same frames to instances with turns, which listen on loopback; see session.go.
package portstream

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// maxAccepted leaves half of the peer port's connections to Raft and the other streams.
	maxAccepted    = 512
	maxPerInstance = 256
	maxDialled     = 1024
	// limitLogEvery keeps two log lines about a limit apart.
	limitLogEvery = time.Minute
)

// Cluster is what port streams need of the cluster.
type Cluster interface {
	State() *fsm.State
	// DialPortStream opens a stream to another node's [Streams.Serve].
	DialPortStream(ctx context.Context, node string) (net.Conn, error)
}

// Config describes the port streams of a node.
type Config struct {
	Node    string
	Cluster Cluster
	// DialInstance connects to a port of one of this node's containers.
	DialInstance func(ctx context.Context, id string, port int) (*net.TCPConn, error)
	Logger       *slog.Logger
}

// Streams are both ends of a node's port streams.
type Streams struct {
	cfg   Config
	life  context.Context
	end   context.CancelFunc
	tasks async.Group

	accepted, perInstance, dialled limit
	// handshakes has a channel for each other node, which holds a token for each handshake under way.
	handshakes sync.Map
	refused    prometheus.Counter

	mu           sync.Mutex // guards the limits too
	nextLimitLog time.Time
}

// limit bounds the open streams that have the same key.
type limit struct {
	name string
	max  int
	open map[string]int
}

// New returns the port streams of a node.
func New(cfg Config) *Streams {
	s := &Streams{
		cfg:         cfg,
		accepted:    limit{"streams from other nodes", maxAccepted, map[string]int{}},
		perInstance: limit{"streams to one instance", maxPerInstance, map[string]int{}},
		dialled:     limit{"streams to other nodes", maxDialled, map[string]int{}},
	}
	s.life, s.end = context.WithCancel(context.Background())
	s.refused = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "paceline_port_streams_refused_total", Help: "Connections to undeclared ports of containers that this node has refused at a limit.",
	})
	return s
}

// Register adds the metrics of the streams.
func (s *Streams) Register(reg prometheus.Registerer) {
	open := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "paceline_port_streams_open", Help: "Connections to undeclared ports of containers that this node carries to or from another node.",
	}, func() float64 { return float64(s.numOpen()) })
	reg.MustRegister(open, s.refused)
}

// Close resets all connections that the node carries, and waits for that.
func (s *Streams) Close() {
	s.end()
	s.tasks.Wait()
}

func (s *Streams) numOpen() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.accepted.open[""] + s.dialled.open[""]
}

// acquire counts a stream against a limit, and reports whether it is within it. If so, the caller must call release.
func (s *Streams) acquire(l *limit, key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if l.open[key] < l.max {
		l.open[key]++
		return true
	}

	s.refused.Inc()
	if now := time.Now(); now.After(s.nextLimitLog) {
		s.nextLimitLog = now.Add(limitLogEvery)
		s.cfg.Logger.Warn("refusing connections to undeclared ports at a limit; declare the busy port with expose or container.ports", "limit", l.name, "max", l.max)
	}
	return false
}

func (s *Streams) release(l *limit, key string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	l.open[key]--
	if l.open[key] == 0 {
		delete(l.open, key)
	}
}
