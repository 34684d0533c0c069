package peer_test

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// book is an address book that the tests write.
type book struct {
	name     string
	mu       sync.Mutex
	addrs    map[string]string
	heard    []string
	restarts atomic.Uint64
}

func (b *book) Hello(to string) peer.Hello {
	return peer.Hello{Cluster: "c", From: b.name, To: to, Inc: 7 + b.restarts.Load()}
}
func (b *book) Heard(node string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.heard = append(b.heard, node)
}
func (b *book) Addr(node string) (string, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	addr, known := b.addrs[node]
	return addr, known
}

const bulk peer.Kind = 'b'

// ports returns a running port for each name; all know each other.
func ports(t *testing.T, change func(*peer.Config), names ...string) []*peer.Port {
	t.Helper()
	list, addrs := make([]*peer.Port, len(names)), map[string]string{}
	for i, name := range names {
		cfg := peer.Config{Name: name, Members: &book{name: name, addrs: addrs}, Silence: time.Second, Logger: slog.New(slog.DiscardHandler)}
		change(&cfg)
		list[i] = peer.New(cfg)
		addr, err := list[i].Listen("127.0.0.1:0")
		must(t, err)
		addrs[name] = addr.String()
		t.Cleanup(list[i].Close)
	}
	return list
}

func plain(*peer.Config) {}

// Both sides send 100 MiB at once over one stream, and get what was sent.
func TestStream(t *testing.T) {
	const size = 100 << 20
	exchange := func(s *peer.Stream, seed byte) (sent, got [32]byte, err error) {
		defer s.Discard()
		conn := s.Moving(time.Minute)
		in, out := sha256.New(), sha256.New()
		read := make(chan error, 1)
		go func() {
			_, err := io.CopyN(in, conn, size)
			read <- err
		}()
		_, err = io.CopyN(io.MultiWriter(conn, out), rand.NewChaCha8([32]byte{seed}), size)
		err = errors.Join(err, <-read)
		return [32]byte(out.Sum(nil)), [32]byte(in.Sum(nil)), err
	}
	p := ports(t, plain, "a", "b")
	type result struct {
		sent, got [32]byte
		err       error
	}
	there := make(chan result, 1)
	p[1].HandleStream(bulk, func(s *peer.Stream) {
		if s.Peer.From != "a" {
			t.Errorf("the stream is from %q", s.Peer.From)
		}
		sent, got, err := exchange(s, 2)
		there <- result{sent, got, err}
	})
	for _, port := range p {
		port.Serve()
		port.Open()
	}
	s, err := p[0].Dial(t.Context(), "b", bulk)
	must(t, err)
	sent, got, err := exchange(s, 1)
	other := <-there
	must(t, errors.Join(err, other.err))
	if sent != other.got || got != other.sent {
		t.Error("what arrived is not what was sent")
	}
}

func TestCall(t *testing.T) {
	p := ports(t, plain, "a", "b")
	for _, port := range p {
		port.Handle("echo", func(_ context.Context, req []byte) ([]byte, error) { return req, nil })
		port.Handle("conflict", func(context.Context, []byte) ([]byte, error) {
			return nil, fsm.Errorf(fsm.Conflict, "thing", "x", "is taken")
		})
		port.Handle("lead", func(context.Context, []byte) ([]byte, error) { return nil, peer.ErrNotLeader })
		port.Handle("panic", func(context.Context, []byte) ([]byte, error) { panic("oops") })
		port.Handle("large", func(context.Context, []byte) ([]byte, error) { return make([]byte, 9<<20), nil })
		port.Serve()
		port.Open()
	}
	kind := func(err error) fsm.Kind {
		if e, ok := errors.AsType[*fsm.Error](err); ok {
			return e.Kind
		}
		return ""
	}
	for _, node := range []string{"a", "b"} { // itself, and another
		call := func(method, req string) (string, error) {
			resp, err := p[0].Call(t.Context(), node, peer.Bulk, method, []byte(req))
			return string(resp), err
		}
		if resp, err := call("echo", "hello"); err != nil || resp != "hello" {
			t.Errorf("%s: echo answers %q, %v", node, resp, err)
		}
		if _, err := call("lead", ""); !errors.Is(err, peer.ErrNotLeader) {
			t.Errorf("%s: lead fails with %v", node, err)
		}
		for method, want := range map[string]fsm.Kind{"conflict": fsm.Conflict, "panic": fsm.Internal, "unknown": fsm.Unavailable} {
			if _, err := call(method, ""); kind(err) != want {
				t.Errorf("%s: %s fails with %v", node, method, err)
			}
		}
	}
	if _, err := p[0].Call(t.Context(), "b", peer.Core, "large", nil); kind(err) != fsm.TooLarge {
		t.Errorf("a large reply fails with %v", err)
	}
	if _, err := p[0].Call(t.Context(), "b", peer.Core, "echo", make([]byte, 9<<20)); !errors.Is(err, peer.ErrNotSent) || kind(err) != fsm.TooLarge {
		t.Errorf("a large request fails with %v", err)
	}
	if _, err := p[0].Call(t.Context(), "c", peer.Core, "echo", nil); !errors.Is(err, peer.ErrNotSent) || kind(err) != fsm.NotFound {
		t.Errorf("a call to an unknown node fails with %v", err)
	}
	p[1].Close()
	if _, err := p[0].Call(t.Context(), "b", peer.Core, "echo", nil); err == nil {
		t.Error("a node that has stopped answers")
	}
}

// Until a port is open it says who it is and serves nothing; when it closes,
// streams that wait end as well.
func TestBeforeOpen(t *testing.T) {
	p := ports(t, plain, "a", "b")
	p[1].HandleStream(bulk, func(s *peer.Stream) { s.Discard(); t.Error("a stream was served before the port was open") })
	p[1].Serve()
	waiting, err := p[0].Dial(t.Context(), "b", bulk)
	must(t, err)
	idle, err := p[0].Dial(t.Context(), "b", peer.Idle)
	if err != nil || idle.Peer.Inc != 7 {
		t.Fatal(idle, err)
	}
	go p[1].Close()
	waiting.WaitEnd()
	idle.WaitEnd()
}

// pipes is a network of one address, without the system's.
type pipes struct{ accept chan net.Conn }

func (p pipes) Listen(string) (net.Listener, error) { return p, nil }
func (p pipes) Addr() net.Addr                      { return &net.TCPAddr{} }
func (p pipes) Close() error                        { close(p.accept); return nil }
func (p pipes) Accept() (net.Conn, error) {
	if c, ok := <-p.accept; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (p pipes) Dial(context.Context, string) (net.Conn, error) {
	here, there := net.Pipe()
	p.accept <- there
	return here, nil
}

// A frame that never ends is given up.
func TestEndlessFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := pipes{make(chan net.Conn)}
		p := ports(t, func(c *peer.Config) { c.Network = network }, "a")[0]
		p.Serve()
		p.Open()
		s, err := p.DialAddr(t.Context(), "a", "a", 'c')
		must(t, err)
		if _, err := s.Write(append(binary.BigEndian.AppendUint32(nil, 7<<20), 'x')); err != nil {
			t.Fatal(err)
		}
		s.WaitEnd() // else synctest reports that everything waits
	})
}

// must ends the test at an error of its set-up.
func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
