// Package secureport serves TLS and plain text at one port: TLS for everybody, plain text
// for those who may have it, which are usually the programs of the same machine.
package secureport

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/connlimit"
)

// handshake is the first byte of TLS.
const handshake = 0x16

// Config says who gets what.
type Config struct {
	// TLS is for those who begin a handshake; nil ends their connections.
	TLS *tls.Config
	// Plain reports whether a client may speak plain text.
	Plain func(net.Conn) bool
	// Refusal is the answer to other clients that do.
	Refusal string
	// Greeting is how long a client may take to send its first byte; 0 for ever, as pools of
	// connections may keep new ones in store.
	Greeting time.Duration
}

// Listen returns a listener whose connections are each a [tls.Conn] or plain. It sets no limit on clients that have
// sent nothing yet: raw must have one that evicts them.
func Listen(raw net.Listener, cfg Config) net.Listener {
	l := &listener{
		Listener: raw, cfg: cfg, sorted: make(chan net.Conn), failed: make(chan error),
		closed: make(chan struct{}), unsorted: map[net.Conn]struct{}{},
	}
	l.wg.Go(l.run)
	return l
}

type listener struct {
	net.Listener
	cfg    Config
	sorted chan net.Conn
	failed chan error // of the listener below
	once   sync.Once
	closed chan struct{}
	wg     sync.WaitGroup

	mu       sync.Mutex
	unsorted map[net.Conn]struct{} // those that have not been sorted yet; nil when closed
}

func (l *listener) run() {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			select {
			case l.failed <- err:
			case <-l.closed:
			}
			if errors.Is(err, net.ErrClosed) {
				return
			}
			continue
		}
		l.mu.Lock()
		if l.unsorted == nil {
			_ = c.Close()
		} else {
			l.unsorted[c] = struct{}{}
			l.wg.Go(func() { l.sort(c) })
		}
		l.mu.Unlock()
	}
}

// sort looks at the first byte of a client.
func (l *listener) sort(c net.Conn) {
	first := make([]byte, 1)
	if l.cfg.Greeting > 0 {
		_ = c.SetReadDeadline(time.Now().Add(l.cfg.Greeting))
	}
	_, err := c.Read(first)
	defer func() {
		l.mu.Lock()
		delete(l.unsorted, c)
		l.mu.Unlock()
	}()
	if err != nil {
		_ = c.Close()
		return
	}
	_ = c.SetReadDeadline(time.Time{})
	var conn net.Conn = &begun{Conn: c, first: first}
	switch {
	case first[0] == handshake && l.cfg.TLS != nil:
		conn = tls.Server(conn, l.cfg.TLS)
	case first[0] == handshake || !l.cfg.Plain(c):
		_ = c.SetDeadline(time.Now().Add(time.Second))
		_, _ = c.Write([]byte(l.cfg.Refusal))
		_, _ = io.CopyN(io.Discard, c, 64<<10) // else the client gets a reset instead of the answer
		_ = c.Close()
		return
	}
	select {
	case l.sorted <- conn:
	case <-l.closed:
		_ = c.Close()
	}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.sorted:
		return c, nil
	case err := <-l.failed:
		return nil, err
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() (err error) {
	l.once.Do(func() {
		close(l.closed)
		err = l.Listener.Close()
		l.mu.Lock()
		for c := range l.unsorted {
			_ = c.Close()
		}
		l.unsorted = nil
		l.mu.Unlock()
		l.wg.Wait()
	})
	return err
}

// begun is a connection whose first byte was read.
type begun struct {
	net.Conn
	first []byte
}

// NetConn returns the connection below, as [tls.Conn.NetConn] does.
func (b *begun) NetConn() net.Conn { return b.Conn }

var _ connlimit.Wrapper = (*begun)(nil)

func (b *begun) Read(p []byte) (int, error) {
	if len(b.first) > 0 && len(p) > 0 {
		p[0], b.first = b.first[0], nil
		return 1, nil
	}
	return b.Conn.Read(p)
}

// SameMachine reports whether a connection's client runs on this machine: it comes from
// loopback, or from the address that it goes to.
func SameMachine(remote, local netip.Addr) bool {
	return remote.IsLoopback() || remote.IsValid() && remote == local
}

// IP returns the address of one end of a connection, without its port.
func IP(a net.Addr) netip.Addr {
	at, ok := a.(*net.TCPAddr)
	if !ok {
		return netip.Addr{}
	}
	return at.AddrPort().Addr().Unmap().WithZone("")
}
