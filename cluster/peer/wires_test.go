package peer_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/internal/async"
)

// fault is what happens to the packets from one host to another.
type fault int

const (
	intact      fault = iota
	dropsAll          // held back until the wire is intact again
	dropsLarge        // the same for writes above mtu
	blocksDials       // connections that the other host opens work
	rejects           // like blocksDials, but at once
)

const mtu = 1400

// wires is a network in virtual time. A host's address is its name.
type wires struct {
	t       *testing.T
	changed async.Signal
	// keepsUnsent has a closed connection deliver what it had not sent, as a router's queue may.
	keepsUnsent bool

	mu     sync.Mutex
	faults map[[2]string]fault
	ports  map[string]*peer.Port
	books  map[string]*book
	dials  map[[2]string]int
}

// newWires returns running ports that know each other. Each serves "echo".
func newWires(t *testing.T, names ...string) *wires {
	w := &wires{t: t, faults: map[[2]string]fault{}, ports: map[string]*peer.Port{}, books: map[string]*book{}, dials: map[[2]string]int{}}
	addrs := map[string]string{}
	for _, name := range names {
		addrs[name] = name
	}
	for _, name := range names {
		w.books[name] = &book{name: name, addrs: addrs}
		w.start(name).Open()
	}
	return w
}

const silence = 2 * time.Second

// start replaces a host's port by one that is not open yet.
func (w *wires) start(name string) *peer.Port {
	w.books[name].restarts.Add(1)
	p := peer.New(peer.Config{Name: name, Members: w.books[name], Network: host{w, name}, Silence: silence, Logger: slog.New(slog.DiscardHandler)})
	p.Handle("echo", func(_ context.Context, req []byte) ([]byte, error) { return req, nil })
	w.t.Cleanup(p.Close)

	w.mu.Lock()
	defer w.mu.Unlock()
	w.ports[name] = p
	return p
}

func (w *wires) port(name string) *peer.Port {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.ports[name]
}

func (w *wires) set(from, to string, f fault) {
	w.mu.Lock()
	w.faults[[2]string{from, to}] = f
	w.mu.Unlock()
	w.changed.Fire()
}

func (w *wires) fault(from, to string) fault {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.faults[[2]string{from, to}]
}

func (w *wires) countDials() (n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, count := range w.dials {
		n += count
	}
	return n
}

type host struct {
	w    *wires
	name string
}

func (host) Listen(string) (net.Listener, error) { return nil, errors.ErrUnsupported }

func (h host) Dial(ctx context.Context, to string) (net.Conn, error) {
	h.w.mu.Lock()
	h.w.dials[[2]string{h.name, to}]++
	h.w.mu.Unlock()

	there, back := h.w.fault(h.name, to), h.w.fault(to, h.name)
	if there == dropsAll || there == blocksDials || back == dropsAll {
		<-ctx.Done()
		return nil, ctx.Err()
	}

	port := h.w.port(to)
	select {
	case <-port.Closed():
		return nil, syscall.ECONNREFUSED
	default:
	}
	if there == rejects {
		return nil, syscall.ECONNREFUSED
	}

	near, far := &end{w: h.w, local: h.name, remote: to}, &end{w: h.w, local: to, remote: h.name}
	near.other, far.other = far, near
	port.Accept(far)
	return near, nil
}

// end is one end of a connection. The network's lock guards it.
type end struct {
	net.Conn      // nil
	w             *wires
	local, remote string
	other         *end

	incoming           [][]byte
	isClosed, isResets bool
	deadline           time.Time
}

func (e *end) change(f func()) error {
	e.w.mu.Lock()
	f()
	e.w.mu.Unlock()
	e.w.changed.Fire()
	return nil
}

func (e *end) Write(b []byte) (int, error) {
	return len(b), e.change(func() { e.other.incoming = append(e.other.incoming, append([]byte(nil), b...)) })
}

func (e *end) Close() error {
	return e.change(func() {
		e.isClosed = true
		if e.isResets && !e.w.keepsUnsent {
			e.other.incoming = nil
		}
	})
}

func (e *end) SetLinger(int) error               { return e.change(func() { e.isResets = true }) }
func (e *end) SetDeadline(t time.Time) error     { return e.change(func() { e.deadline = t }) }
func (e *end) SetReadDeadline(t time.Time) error { return e.SetDeadline(t) }
func (e *end) SetWriteDeadline(time.Time) error  { return nil }
func (e *end) RemoteAddr() net.Addr              { return &net.TCPAddr{} }

func (e *end) Read(b []byte) (int, error) {
	for {
		changed := e.w.changed.Wait()
		n, deadline, err := e.take(b)
		if n > 0 || err != nil {
			return n, err
		}

		var expired <-chan time.Time
		if !deadline.IsZero() {
			expired = time.After(time.Until(deadline))
		}
		select {
		case <-changed:
		case <-expired:
			return 0, os.ErrDeadlineExceeded
		}
	}
}

func (e *end) take(b []byte) (n int, deadline time.Time, err error) {
	e.w.mu.Lock()
	defer e.w.mu.Unlock()

	f := e.w.faults[[2]string{e.remote, e.local}]
	switch {
	case e.isClosed:
		err = net.ErrClosed
	case f == dropsAll:
	case len(e.incoming) == 0 && e.other.isClosed:
		err = io.EOF
	case len(e.incoming) == 0, f == dropsLarge && len(e.incoming[0]) > mtu:
	default:
		n = copy(b, e.incoming[0])
		if e.incoming[0] = e.incoming[0][n:]; len(e.incoming[0]) == 0 {
			e.incoming = e.incoming[1:]
		}
	}
	return n, e.deadline, err
}
