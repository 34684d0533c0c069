package relay_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/pacelinehq/paceline/internal/testing/eventually"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/scaling/instance/relay"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// directory has one group, db, with one port.
type directory struct {
	port     int
	instance string
	// earlierPorts are named before the port, and lead nowhere.
	earlierPorts []int
	// lost gets a channel to report the instance as gone, and the number of connections that were reset.
	lost chan chan int
}

func (d directory) Ports(ctx context.Context, group string) iter.Seq[[]int] {
	return func(yield func([]int) bool) {
		if group == "db" && yield(slices.Concat(d.earlierPorts, []int{d.port})) {
			<-ctx.Done()
		}
	}
}

func (d directory) Dial(ctx context.Context, group string, port int) (*net.TCPConn, string, error) {
	if group == "silent" {
		<-ctx.Done()
	}
	if group != "db" || port != d.port || d.instance == "" {
		return nil, "", errors.New("no instance")
	}

	conn, err := net.Dial("tcp", d.instance)
	if err != nil {
		return nil, "", err
	}
	return conn.(*net.TCPConn), "i1", nil
}

func (d directory) Guard(ctx context.Context, group, label string, reset func() int) {
	if group != "db" || label != "i1" {
		return
	}

	select {
	case connections := <-d.lost:
		connections <- reset()
	case <-ctx.Done():
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// background runs a function until the result is called, or the test ends.
func background(t *testing.T, run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())

	var done sync.WaitGroup
	done.Go(func() { run(ctx) })
	stop = func() {
		cancel()
		done.Wait()
	}
	t.Cleanup(stop)
	return stop
}

func serve(t *testing.T, dir string, d directory) (server *relay.Server, stop func()) {
	server = relay.NewServer(dir, d)
	return server, background(t, func(ctx context.Context) {
		if err := server.Serve(ctx); err != nil {
			t.Error(err)
		}
	})
}

// scene is a relay of group db, its node, and the listener of an instance.
type scene struct {
	t        *testing.T
	dir      string
	address  string
	instance net.Listener
	directory
	stopNode func()
}

func newScene(t *testing.T) *scene {
	instance, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { _ = instance.Close() })

	s := &scene{t: t, dir: t.TempDir(), address: harness.FreeAddr(t), instance: instance}
	host, port, _ := net.SplitHostPort(s.address)
	s.directory.instance = instance.Addr().String()
	s.lost = make(chan chan int, 1)
	s.port, _ = strconv.Atoi(port)

	background(t, func(ctx context.Context) {
		relay.Run(ctx, relay.Config{Dir: s.dir, Group: "db", Host: host, Logger: slog.New(slog.DiscardHandler)})
	})
	s.startNode()
	return s
}

func (s *scene) startNode() {
	var server *relay.Server
	server, s.stopNode = serve(s.t, s.dir, s.directory)

	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	must(s.t, server.Await(ctx, "db"))
}

func (s *scene) keep(conn net.Conn, err error) *net.TCPConn {
	s.t.Helper()
	must(s.t, err)
	must(s.t, conn.SetDeadline(time.Now().Add(time.Minute)))
	s.t.Cleanup(func() { _ = conn.Close() })
	return conn.(*net.TCPConn)
}

func (s *scene) dial() *net.TCPConn   { return s.keep(net.Dial("tcp", s.address)) }
func (s *scene) accept() *net.TCPConn { return s.keep(s.instance.Accept()) }

// connect returns both ends of a connection that the relay has got from the node. That the instance has accepted does
// not show it: a node that stops then drops the connection, and the relay asks the next one.
func (s *scene) connect() (client, server *net.TCPConn) {
	s.t.Helper()

	client, server = s.dial(), s.accept()
	_, err := io.WriteString(client, "?")
	must(s.t, err)
	_, err = server.Read(make([]byte, 1))
	must(s.t, err)
	return client, server
}

// sendAll ends one direction with a text, and checks that the other side reads it whole.
func (s *scene) sendAll(from, to *net.TCPConn, text string) {
	s.t.Helper()

	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(func() {
		_, _ = io.WriteString(from, text)
		_ = from.CloseWrite()
	})

	if got, err := io.ReadAll(to); err != nil || string(got) != text {
		s.t.Errorf("read %d of %d bytes: %v", len(got), len(text), err)
	}
}

func TestConnectionsOutliveTheNode(t *testing.T) {
	s := newScene(t)
	client, server := s.connect()
	s.stopNode()

	s.sendAll(client, server, strings.Repeat("request ", 1<<17))
	s.sendAll(server, client, "the answer follows the client's end")

	waiting := s.dial()
	s.startNode()
	s.sendAll(s.accept(), waiting, "hello")
}

func TestBrokenConnectionIsNoEnd(t *testing.T) {
	s := newScene(t)
	client, server := s.connect()
	must(t, errors.Join(server.SetLinger(0), server.Close()))

	if _, err := io.ReadAll(client); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the client reads %v", err)
	}
}

func TestLossResetsBothSidesAfterARestartOfTheNode(t *testing.T) {
	s := newScene(t)
	client, server := s.connect()
	otherClient, otherServer := s.connect()
	s.stopNode()
	s.startNode()

	connections := make(chan int, 1)
	s.lost <- connections
	for _, side := range []net.Conn{client, server, otherClient, otherServer} {
		if _, err := io.ReadAll(side); !errors.Is(err, syscall.ECONNRESET) {
			t.Fatalf("a side reads %v", err)
		}
	}
	if n := <-connections; n != 2 {
		t.Errorf("the relay reports %d connections, want 2", n)
	}
}

func TestClosesPortsThatTheNodeWithdraws(t *testing.T) {
	s := newScene(t)
	s.stopNode()
	_, other, _ := net.SplitHostPort(harness.FreeAddr(t))
	s.port, _ = strconv.Atoi(other)
	s.startNode()

	if _, err := net.Dial("tcp", s.address); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("the old port: %v", err)
	}
}

func TestSilentGroupDelaysNoOther(t *testing.T) {
	s := newScene(t)

	// The node holds all requests but the one that is over its limit.
	var reads sync.WaitGroup
	turnedAway := make(chan struct{}, 133)
	for range cap(turnedAway) {
		conn, err := net.Dial("unix", filepath.Join(s.dir, "socket"))
		must(t, err)
		_, err = io.WriteString(conn, "dial silent 1\n")
		must(t, err)

		reads.Go(func() {
			_, _ = io.Copy(io.Discard, conn)
			_ = conn.Close()
			turnedAway <- struct{}{}
		})
	}
	<-turnedAway

	client := s.dial()
	s.sendAll(s.accept(), client, "hello")
	s.stopNode()
	reads.Wait()
}

// Relays of earlier versions keep running, and send these requests.
func TestProtocolStaysAsItIs(t *testing.T) {
	s := newScene(t)
	for request, want := range map[string]string{
		"watch db\n":                         fmt.Sprintf("%d\n", s.port),
		fmt.Sprintf("dial db %d\n", s.port):  "\x01i1", // a relay of 0.4.0 reads only the first byte
		fmt.Sprintf("dial web %d\n", s.port): "\x00",
		"dial db\n":                          "",
	} {
		conn, err := net.Dial("unix", filepath.Join(s.dir, "socket"))
		must(t, err)
		_, err = io.WriteString(conn, request)
		must(t, err)

		if got, _ := bufio.NewReader(conn).ReadString('\n'); got != want {
			t.Errorf("%q gets %q, want %q", request, got, want)
		}
		must(t, conn.Close())
	}
}

func TestAPortThatIsTakenKeepsNoOtherClosed(t *testing.T) {
	s := newScene(t)
	s.stopNode()

	_, port, _ := net.SplitHostPort(harness.FreeAddr(t))
	host, _, _ := net.SplitHostPort(s.address)
	taken, err := net.Listen("tcp4", net.JoinHostPort(host, "0"))
	must(t, err)
	t.Cleanup(func() { _ = taken.Close() })

	s.earlierPorts = []int{taken.Addr().(*net.TCPAddr).Port}
	s.port, _ = strconv.Atoi(port)
	s.startNode() // it waits for the relay's confirmation
	s.address = net.JoinHostPort(host, port)
	s.connect()

	must(t, taken.Close())
	eventually.True(t, "the port is opened once it is free", func() bool {
		conn, err := net.Dial("tcp", taken.Addr().String())
		if err == nil {
			_ = conn.Close()
		}
		return err == nil
	})
}
