package relay

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/sys/tcpend"
)

const (
	// nodePatience is how long a new connection waits for a node that restarts, and for its answer.
	nodePatience = 15 * time.Second
	retryPause   = 100 * time.Millisecond
	// reopenPause is the time between two attempts at a port that could not be opened.
	reopenPause = time.Second

	maxConnections = 8192
	// maxDials bounds the descriptors that one relay can take of its node.
	maxDials   = 32
	bufferSize = 16 << 10
)

// keepAlive ends a quiet connection to a machine that has died, after 35 s, even if the node is away and guards nothing.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 5 * time.Second, Count: 4}

// Init must be called at the start of main. If the process was started as a relay, it does that work and exits.
func Init() {
	if len(os.Args) != 3 || os.Args[1] != Command {
		return
	}

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	Run(ctx, Config{Dir: MountPath, Group: os.Args[2], Logger: slog.Default()})
	stop()
	os.Exit(0)
}

// Config describes a relay.
type Config struct {
	// Dir has the node's socket.
	Dir   string
	Group string
	// Host is the address to listen on; all by default.
	Host   string
	Logger *slog.Logger
}

type relay struct {
	Config
	listeners   map[string]net.Listener // by port
	failedPorts []string                // those that the last attempt could not open
	connections chan struct{}
	dials       chan struct{}
	guards      guards
	tasks       sync.WaitGroup
}

// Run relays until ctx ends. While the node is away, the ports stay as they are.
func Run(ctx context.Context, cfg Config) {
	r := &relay{
		Config: cfg, listeners: map[string]net.Listener{}, guards: guards{byLabel: map[string]*guarded{}},
		connections: make(chan struct{}, maxConnections), dials: make(chan struct{}, maxDials),
	}
	for ctx.Err() == nil {
		r.follow(ctx)
		async.Sleep(ctx, retryPause)
	}

	r.listenOn(ctx, nil)
	r.tasks.Wait()
}

// follow keeps the ports that the node names open, for as long as it is there.
func (r *relay) follow(ctx context.Context) {
	node, err := r.ask(ctx, watchRequest, r.Group)
	if err != nil {
		return
	}
	defer node.Close() //nolint:errcheck // nothing is lost
	defer context.AfterFunc(ctx, func() { _ = node.Close() })()

	var ports []string
	var line string
	for lines := bufio.NewReader(node); ; {
		part, err := lines.ReadString('\n')
		isRetry := errors.Is(err, os.ErrDeadlineExceeded)
		if err != nil && !isRetry {
			return
		}

		line += part // the deadline can cut a line
		if !isRetry {
			ports, line = strings.Fields(line), ""
		}

		var retryAt time.Time
		if !r.listenOn(ctx, ports) {
			retryAt = time.Now().Add(reopenPause)
		}
		_ = node.SetReadDeadline(retryAt) // or the next read fails too
		if isRetry {
			continue
		}

		// A port that failed is confirmed too, or each container that needs this relay would wait for it.
		if _, err := io.WriteString(node, "\n"); err != nil {
			return
		}
	}
}

// listenOn closes all other ports, and reports whether these are open. One that fails does not keep the rest closed: an
// instance may list any port, also that of the engine's resolver in this container.
func (r *relay) listenOn(ctx context.Context, ports []string) bool {
	for port, l := range r.listeners {
		if !slices.Contains(ports, port) {
			_ = l.Close()
			delete(r.listeners, port)
		}
	}

	var failed []string
	for _, port := range ports {
		if r.listeners[port] != nil {
			continue
		}

		l, err := net.Listen("tcp4", net.JoinHostPort(r.Host, port))
		if err != nil {
			if !slices.Contains(r.failedPorts, port) {
				r.Logger.Warn("cannot open a port; will retry", "port", port, "error", err)
			}
			failed = append(failed, port)
			continue
		}
		r.listeners[port] = l
		r.tasks.Go(func() { r.accept(ctx, l, port) })
	}

	r.failedPorts = failed
	return len(failed) == 0
}

func (r *relay) accept(ctx context.Context, l net.Listener, port string) {
	acceptAll(ctx, l, func(conn net.Conn) {
		client := conn.(*net.TCPConn)
		select {
		case r.connections <- struct{}{}:
			r.tasks.Go(func() {
				r.serve(ctx, client, port)
				<-r.connections
			})
		default:
			reset(client)
		}
	})
}

func (r *relay) serve(ctx context.Context, client *net.TCPConn, port string) {
	instance, label, err := r.dial(ctx, port)
	if err != nil {
		r.Logger.Warn("cannot reach an instance", "port", port, "error", err)
		reset(client)
		return
	}
	_ = instance.SetKeepAliveConfig(keepAlive) // or it has the defaults

	p := &pair{client: newSide(client), instance: newSide(instance)}
	defer context.AfterFunc(ctx, p.abort)()
	if label != "" {
		defer r.guard(ctx, label, p)()
	}

	var upload sync.WaitGroup
	upload.Go(func() { p.forward(p.instance, p.client) })
	p.forward(p.client, p.instance)
	upload.Wait()

	_ = client.Close()
	_ = instance.Close()
}

// pair is a client's connection with the one to its instance.
type pair struct {
	client, instance side
}

// side is one connection of a pair. All writes go through its writer.
type side struct {
	conn   *net.TCPConn
	writer *tcpend.Writer
}

func newSide(conn *net.TCPConn) side { return side{conn: conn, writer: tcpend.NewWriter(conn)} }

func (p *pair) abort() {
	reset(p.client.conn)
	reset(p.instance.conn)
}

// forward copies one direction, and passes its end on. If a side breaks, what it has sent is still forwarded, and then
// the other gets a reset, so that it cannot take a part for the whole.
func (p *pair) forward(to, from side) {
	buffer := make([]byte, bufferSize) // io.Copy would splice, and hold a pipe for as long as the connection is idle
	for {
		n, readErr := from.conn.Read(buffer)
		if n > 0 {
			if _, err := to.writer.Write(buffer[:n]); err != nil {
				_ = from.conn.SetWriteDeadline(time.Now().Add(nodePatience)) // the other direction must not wait for a client that only sends
				return
			}
		}

		switch {
		case readErr == nil:
		case errors.Is(readErr, io.EOF) && !from.writer.HasFailed():
			_ = to.conn.CloseWrite()
			return
		default:
			p.abort()
			return
		}
	}
}

func reset(c *net.TCPConn) {
	_ = c.SetLinger(0)
	_ = c.Close()
}

// dial gets a connection to an instance from the node.
func (r *relay) dial(ctx context.Context, port string) (_ *net.TCPConn, label string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, nodePatience)
	defer cancel()

	select {
	case r.dials <- struct{}{}:
		defer func() { <-r.dials }()
	case <-ctx.Done():
		return nil, "", ctx.Err()
	}

	for {
		instance, label, err := r.dialOnce(ctx, port)
		if err == nil || errors.Is(err, errRefused) || !async.Sleep(ctx, retryPause) {
			return instance, label, err
		}
	}
}

func (r *relay) dialOnce(ctx context.Context, port string) (_ *net.TCPConn, label string, _ error) {
	node, err := r.ask(ctx, dialRequest, r.Group, port)
	if err != nil {
		return nil, "", err
	}
	defer node.Close() //nolint:errcheck // nothing is lost
	defer context.AfterFunc(ctx, func() { _ = node.Close() })()

	return receiveConn(node)
}

// ask sends a request to the node.
func (r *relay) ask(ctx context.Context, words ...string) (*net.UnixConn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", filepath.Join(r.Dir, socketName))
	if err != nil {
		return nil, err
	}

	if _, err := fmt.Fprintln(conn, strings.Join(words, " ")); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn.(*net.UnixConn), nil
}
