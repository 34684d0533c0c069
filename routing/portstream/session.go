package portstream

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/openfiles"
)

// An instance with turns listens on loopback, so other nodes connect to it through its node. All connections from one
// node to another share a session: one peer stream that speaks HTTP/2. Each connection is a POST with both bodies open,
// which carry the frames of carry.go. The request names an instance and one of its ports, and never an address.
//
//	200  the instance has accepted        404  this node has no such instance with turns, or that has no such port
//	502  it has refused                   503  this node is at a limit
//	504  it has not accepted in time

// The fields of a request. Nodes of different releases exchange them.
const (
	instanceField = "Instance"
	portField     = "Port"
	timeoutField  = "Connect-Timeout"
)

const (
	// maxCarried bounds the connections that a node carries in all its sessions.
	maxCarried = 16_000
	// streamWindow is what a connection may have in flight. A session's window holds those of all its connections, so a
	// stalled one blocks no other. It must stay 64 KiB below 2 GiB, because net/http adds that much.
	streamWindow  = 128 << 10
	sessionWindow = maxCarried * streamWindow
	// pingAfter and pingTimeout end a session whose other node is gone. They are long, because that restarts its tasks.
	// A failover does not wait for them: the proxy gives up its turns when a probe fails or the key has moved.
	pingAfter   = 5 * time.Second
	pingTimeout = 10 * time.Second
	sessionIdle = 90 * time.Second
)

var (
	// ErrLink says that the way to an instance has failed, which says nothing about the instance.
	ErrLink = errors.New("cannot reach the instance through its node")
	// ErrStopped is wrapped together with ErrLink once this node's peer port is closed for good.
	ErrStopped = errors.New("this process has closed its peer port")
)

// SessionCluster is what sessions need of the cluster.
type SessionCluster interface {
	State() *fsm.State
	// DialSession opens a stream to another node's [Sessions.Serve]. Its error is [net.ErrClosed] if this node has stopped.
	DialSession(ctx context.Context, node string) (net.Conn, error)
	// SuspectLink has the link to a node probed. If that finds a detour, the session's stream is closed.
	SuspectLink(node string)
}

// Sessions are both ends of a node's connections to instances with turns. They end with the node's peer port.
type Sessions struct {
	node    string
	cluster SessionCluster
	log     *slog.Logger

	farNodes   sync.Map // name to *farNode
	carried    atomic.Int64
	maxCarried int64
}

// NewSessions returns the sessions of a node.
func NewSessions(node string, cluster SessionCluster, log *slog.Logger) *Sessions {
	return &Sessions{node: node, cluster: cluster, log: log, maxCarried: int64(min(maxCarried, openfiles.Limit()/8))}
}

// acquire counts a connection, and reports whether it is within the limit. If so, the caller must call release.
func (s *Sessions) acquire() bool {
	if s.carried.Add(1) > s.maxCarried {
		s.release()
		return false
	}
	return true
}

func (s *Sessions) release() { s.carried.Add(-1) }

func sessionProtocols() *http.Protocols {
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true) // the peer stream is encrypted
	return &protocols
}

func sessionSettings() *http.HTTP2Config {
	return &http.HTTP2Config{
		MaxConcurrentStreams: maxCarried, MaxReceiveBufferPerStream: streamWindow, MaxReceiveBufferPerConnection: sessionWindow,
		MaxReadFrameSize: headerSize + maxPayload, // the client keeps a buffer of this size for each connection
		SendPingTimeout:  pingAfter, PingTimeout: pingTimeout,
	}
}

// sessionStream is the peer stream of a session.
type sessionStream struct {
	net.Conn
	// life ends when the stream is closed or a write has failed.
	life context.Context
	end  context.CancelFunc
}

func newSessionStream(stream net.Conn) *sessionStream {
	life, end := context.WithCancel(context.Background())
	return &sessionStream{Conn: stream, life: life, end: end}
}

// Write implements [net.Conn]. It closes a broken stream at once, so that no connection fails in a session that seems intact.
func (s *sessionStream) Write(data []byte) (int, error) {
	n, err := s.Conn.Write(data)
	if err != nil {
		_ = s.Close()
	}
	return n, err
}

// Close implements [net.Conn].
func (s *sessionStream) Close() error {
	err := s.Conn.Close()
	s.end()
	return err
}
