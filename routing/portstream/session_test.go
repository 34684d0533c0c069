package portstream_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/eventually"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/routing/portstream"
)

// sessionScene has two nodes. The instance bank-1 on n2 has turns, and n1 connects to it.
type sessionScene struct {
	*fsmtest.Cluster
	t        *testing.T
	n1, n2   *portstream.Sessions
	instance *net.TCPListener

	// stream is n2's end of the newest session.
	stream               atomic.Pointer[net.TCPConn]
	handshakes, suspects atomic.Int64
	isFrozen, isStopped  atomic.Bool
	serving              sync.WaitGroup
}

func newSessionScene(t *testing.T) *sessionScene {
	t.Parallel()
	instance, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)

	s := &sessionScene{Cluster: fsmtest.New(), t: t, instance: instance}
	s.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	s.Node(fsm.Node{Name: "n1"})
	s.Node(fsm.Node{Name: "n2"})
	s.GroupWithTurns("bank")
	s.Run("bank", "bank-1", "n2", instance.Addr().String(), fsm.Healthy)

	log := slog.New(slog.DiscardHandler)
	s.n1, s.n2 = portstream.NewSessions("n1", s, log), portstream.NewSessions("n2", s, log)
	t.Cleanup(func() {
		_ = instance.Close()
		s.cut()
		s.serving.Wait()
		s.wantNoConnections()
	})
	return s
}

func (s *sessionScene) DialSession(ctx context.Context, _ string) (net.Conn, error) {
	if s.isStopped.Load() {
		return nil, net.ErrClosed
	}
	accepted, dialled, err := portstream.LoopbackPair(ctx)
	if err != nil {
		return nil, err
	}

	s.handshakes.Add(1)
	s.stream.Store(accepted)
	if !s.isFrozen.Load() {
		s.serving.Go(func() { s.n2.Serve(accepted) })
	}
	return dialled, nil
}

func (s *sessionScene) SuspectLink(string) { s.suspects.Add(1) }

func (s *sessionScene) cut() {
	if stream := s.stream.Load(); stream != nil {
		_ = stream.Close()
	}
}

func (s *sessionScene) dial(id string) (net.Conn, error) {
	return s.dialAt(id, s.instance.Addr().String())
}

func (s *sessionScene) dialAt(id, address string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	return s.n1.Dial(ctx, "n2", id, address, eventually.Deadline)
}

func (s *sessionScene) connect() (client, server *net.TCPConn) {
	s.t.Helper()
	conn, err := s.dial("bank-1")
	must(s.t, err)
	client = conn.(*net.TCPConn)
	server, err = s.instance.AcceptTCP()
	must(s.t, err)

	for _, c := range []*net.TCPConn{client, server} {
		must(s.t, c.SetDeadline(time.Now().Add(eventually.Deadline)))
		s.t.Cleanup(func() { _ = c.Close() })
	}
	return client, server
}

func (s *sessionScene) wantNoConnections() {
	s.t.Helper()
	eventually.True(s.t, "all connections have ended", func() bool { return s.n1.NumCarried()+s.n2.NumCarried() == 0 })
}

func TestASessionCarriesEachDirectionToItsEnd(t *testing.T) {
	s := newSessionScene(t)
	client, server := s.connect()
	wantTransfer(t, client, server)
	wantTransfer(t, server, client)

	client, server = s.connect()
	wantTransfer(t, server, client)
	wantTransfer(t, client, server)
	s.wantNoConnections()
}

func TestAStalledConnectionBlocksNoOther(t *testing.T) {
	s := newSessionScene(t)
	var writing sync.WaitGroup
	defer writing.Wait()
	client, server := s.connect()
	for _, c := range []*net.TCPConn{client, server} {
		defer c.Close()
		writing.Go(func() { _, _ = c.Write(make([]byte, 32<<20)) }) // which nobody reads
	}

	for range 120 { // more than HTTP/2 allows at first
		s.connect()
	}
	otherClient, otherServer := s.connect()
	wantTransfer(t, otherClient, otherServer)
	wantTransfer(t, otherServer, otherClient)
	if n := s.handshakes.Load(); n != 1 {
		t.Errorf("the connections took %d handshakes, want 1", n)
	}
}

func TestACrashDiffersFromACutSession(t *testing.T) {
	s := newSessionScene(t)
	client, server := s.connect()
	isCut := s.n1.Watch("n2")
	reset(server)
	wantReset(t, client)
	if isCut() {
		t.Error("the program's reset counts as a cut session")
	}

	client, server = s.connect()
	s.cut()
	wantReset(t, client)
	if !isCut() {
		t.Error("the cut session counts as the program's reset")
	}
	wantReset(t, server)

	client, server = s.connect()
	wantTransfer(t, client, server)
	if !isCut() || s.n1.Watch("n2")() {
		t.Error("the new session is mistaken for the old one")
	}
}

func TestANodeLeadsOnlyToItsOwnInstancesWithTurns(t *testing.T) {
	s := newSessionScene(t)
	address := s.instance.Addr().String()
	s.Run("bank", "elsewhere", "n1", address, fsm.Healthy)
	s.Template()
	s.Group("web", nil)
	s.Run("web", "plain", "n2", address, fsm.Healthy)

	for _, id := range []string{"unknown", "elsewhere", "plain"} {
		conn, err := s.dial(id)
		if !errors.Is(err, portstream.ErrLink) {
			t.Errorf("%s: got %v, want an error of the link", id, err)
		}
		if err == nil {
			_ = conn.Close()
		}
	}

	must(t, s.instance.Close())
	if _, err := s.dial("bank-1"); !errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, portstream.ErrLink) {
		t.Errorf("a closed port: got %v, want a refusal", err)
	}
	if n := s.handshakes.Load(); n != 1 {
		t.Errorf("the refusals took %d handshakes, want 1", n)
	}
}

func TestANodeLeadsOnlyToAnInstancesOwnPorts(t *testing.T) {
	s := newSessionScene(t)
	further, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	defer further.Close()
	must(t, further.SetDeadline(time.Now().Add(eventually.Deadline)))

	if _, err := s.dialAt("bank-1", further.Addr().String()); !errors.Is(err, portstream.ErrLink) {
		t.Fatalf("another program's port: got %v, want an error of the link", err)
	}

	ports := fsm.PublishedPorts{{Container: 22, Node: further.Addr().(*net.TCPAddr).Port}}
	report := fsm.InstanceReport{ID: "bank-1", Address: s.instance.Addr().String(), Ports: &ports}
	s.Must(fsm.ReportInstances{Node: "n2", NodeIncarnation: 1, Reports: []fsm.InstanceReport{report}})

	client, err := s.dialAt("bank-1", further.Addr().String())
	must(t, err)
	defer client.Close()
	server, err := further.Accept()
	must(t, err)
	must(t, server.Close())
}

func TestASilentNodeIsNoFaultOfItsInstance(t *testing.T) {
	s := newSessionScene(t)
	s.isFrozen.Store(true)

	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, err := s.n1.Dial(ctx, "n2", "bank-1", s.instance.Addr().String(), time.Hour)
	if !errors.Is(err, portstream.ErrLink) || errors.Is(err, context.DeadlineExceeded) || s.suspects.Load() != 1 {
		t.Errorf("got %v and %d probes of the link, want an error of the link and 1", err, s.suspects.Load())
	}
}

func TestAStoppedNodeOpensNoSession(t *testing.T) {
	s := newSessionScene(t)
	s.isStopped.Store(true)
	if _, err := s.dial("bank-1"); !errors.Is(err, portstream.ErrStopped) || !errors.Is(err, portstream.ErrLink) {
		t.Errorf("got %v", err)
	}
}

func TestConnectionsInSessionsAreBounded(t *testing.T) {
	for _, node := range []string{"n1", "n2"} {
		t.Run(node, func(t *testing.T) {
			s := newSessionScene(t)
			map[string]*portstream.Sessions{"n1": s.n1, "n2": s.n2}[node].CarryOnlyOne()
			client, server := s.connect()
			if _, err := s.dial("bank-1"); !errors.Is(err, portstream.ErrLink) {
				t.Fatalf("a second connection: got %v, want an error of the link", err)
			}

			must(t, client.Close())
			_, _ = io.Copy(io.Discard, server)
			must(t, server.Close())
			s.wantNoConnections()
			s.connect()
		})
	}
}
