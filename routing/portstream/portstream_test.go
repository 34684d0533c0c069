package portstream_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/eventually"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/routing/portstream"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var shopDB = fsm.Group{Name: "shop-db", Template: "shop-db", Project: "shop", AllPorts: true, MaxSize: 9}

// scene has two nodes. The instance db on n2 lists port 9000, and n1 connects to it.
type scene struct {
	*fsmtest.Cluster
	t      *testing.T
	n1, n2 *portstream.Streams
	// servers has the container's end of each connection, and stream is the newest stream.
	servers chan *net.TCPConn
	stream  atomic.Pointer[net.TCPConn]
}

func newScene(t *testing.T) *scene {
	t.Parallel()
	s := &scene{Cluster: fsmtest.New(), t: t, servers: make(chan *net.TCPConn, 8)}
	s.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	s.Node(fsm.Node{Name: "n2"})
	s.RunListening(shopDB, "db", "n2", 9000)

	s.n1 = portstream.New(portstream.Config{Node: "n1", Cluster: s, Logger: slog.New(slog.DiscardHandler)})
	s.n2 = portstream.New(portstream.Config{Node: "n2", Cluster: s, DialInstance: s.dialInstance, Logger: slog.New(slog.DiscardHandler)})
	t.Cleanup(s.n1.Close)
	t.Cleanup(s.n2.Close)
	return s
}

func (s *scene) DialPortStream(ctx context.Context, _ string) (net.Conn, error) {
	accepted, dialled, err := portstream.LoopbackPair(ctx)
	if err != nil {
		return nil, err
	}
	s.stream.Store(dialled)
	s.n2.Serve(accepted)
	return dialled, nil
}

func (s *scene) dialInstance(ctx context.Context, _ string, _ int) (*net.TCPConn, error) {
	accepted, dialled, err := portstream.LoopbackPair(ctx)
	if err == nil {
		s.servers <- accepted
	}
	return dialled, err
}

// dial asks n2 for a port of an instance. Its context ends with the call, as that of a relay's request does.
func (s *scene) dial(id string, port int) (*net.TCPConn, error) {
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	return s.n1.Dial(ctx, &fsm.Instance{ID: id, Node: "n2"}, port)
}

func (s *scene) connect() (client, server *net.TCPConn) {
	s.t.Helper()
	client, err := s.dial("db", 9000)
	must(s.t, err)
	server = <-s.servers

	for _, c := range []*net.TCPConn{client, server} {
		must(s.t, c.SetDeadline(time.Now().Add(eventually.Deadline)))
		s.t.Cleanup(func() { _ = c.Close() })
	}
	return client, server
}

func (s *scene) wantRefusal(id string, port int) {
	s.t.Helper()
	if conn, err := s.dial(id, port); err == nil {
		_ = conn.Close()
		s.t.Errorf("port %d of %s is reached", port, id)
	}
}

func (s *scene) wantNoStreams() {
	s.t.Helper()
	eventually.True(s.t, "all streams have ended", func() bool { return s.n1.NumOpen()+s.n2.NumOpen() == 0 })
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantTransfer sends a megabyte and closes that direction. The other end must get exactly that, and a clean end.
func wantTransfer(t *testing.T, from, to *net.TCPConn) {
	t.Helper()
	sent := make([]byte, 1<<20)
	_, _ = rand.Read(sent)

	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(func() {
		_, _ = from.Write(sent) // or the comparison fails
		_ = from.CloseWrite()
	})

	if got, err := io.ReadAll(to); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("got %d of %d bytes: %v", len(got), len(sent), err)
	}
}

func wantReset(t *testing.T, c *net.TCPConn) {
	t.Helper()
	_, err := io.ReadAll(c)
	if failure, isOfNetwork := errors.AsType[net.Error](err); !isOfNetwork || failure.Timeout() {
		t.Errorf("the connection ends with %v, want a reset", err)
	}
}

func reset(c *net.TCPConn) {
	_ = c.SetLinger(0)
	_ = c.Close()
}

func TestEachDirectionEndsByItself(t *testing.T) {
	s := newScene(t)
	client, server := s.connect()
	wantTransfer(t, client, server)
	wantTransfer(t, server, client)

	client, server = s.connect()
	wantTransfer(t, server, client)
	wantTransfer(t, client, server)
	s.wantNoStreams()
}

func TestABrokenConnectionIsNoEnd(t *testing.T) {
	s := newScene(t)
	client, server := s.connect()
	reset(client)
	wantReset(t, server)

	client, server = s.connect()
	reset(server)
	wantReset(t, client)

	client, server = s.connect()
	must(t, s.stream.Load().Close())
	wantReset(t, client)
	wantReset(t, server)

	client, server = s.connect()
	s.n2.Close()
	wantReset(t, client)
	wantReset(t, server)

	s.wantRefusal("db", 9000)
	s.wantNoStreams()
}

func TestAServerThatIgnoresTheEndKeepsNoStreamOfAStoppedNode(t *testing.T) {
	s := newScene(t)
	client, server := s.connect()
	wantTransfer(t, client, server)

	s.n1.Close()
	s.wantNoStreams()
}

func TestOnlyListedPortsOfOwnInstancesAreReached(t *testing.T) {
	s := newScene(t)
	s.Node(fsm.Node{Name: "n3"})
	s.RunListening(shopDB, "elsewhere", "n3", 9000)
	s.RunListening(shopDB, "failed", "n2", 9000)
	s.Report("failed", fsm.Failed, "")
	s.RunListening(fsm.Group{Name: "shop-web", Project: "shop"}, "web", "n2", 9000)

	var refusals sync.WaitGroup // each waits a second for a newer state
	for id, port := range map[string]int{"db": 22, "elsewhere": 9000, "failed": 9000, "web": 9000, "unknown": 9000} {
		refusals.Go(func() { s.wantRefusal(id, port) })
	}
	refusals.Wait()
	s.wantNoStreams()
}

func TestStreamsAreLimited(t *testing.T) {
	for _, name := range []string{"streams from other nodes", "streams to one instance", "streams to other nodes"} {
		t.Run(name, func(t *testing.T) {
			s := newScene(t)
			s.n1.LimitToOne(name)
			s.n2.LimitToOne(name)
			client, _ := s.connect()
			s.wantRefusal("db", 9000)

			reset(client)
			s.wantNoStreams()
			s.connect()
		})
	}
}

// silentCluster has nodes that never finish a handshake.
type silentCluster struct {
	portstream.Cluster
	handshakes atomic.Int64
}

func (c *silentCluster) DialPortStream(ctx context.Context, _ string) (net.Conn, error) {
	c.handshakes.Add(1)
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestHandshakesWithOneNodeTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &silentCluster{}
		s := portstream.New(portstream.Config{Node: "n1", Cluster: c})
		defer s.Close()

		for _, node := range []string{"n2", "n3"} {
			for range 20 {
				go func() { _, _ = s.Dial(t.Context(), &fsm.Instance{Node: node}, 9000) }()
			}
		}
		synctest.Wait()
		if n := c.handshakes.Load(); n != 2*portstream.MaxHandshakes {
			t.Errorf("%d handshakes with two nodes are under way", n)
		}
	})
}
