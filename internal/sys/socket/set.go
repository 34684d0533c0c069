package socket

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"sync"
	"syscall"
)

// Set has the listening sockets of a process by name, so that they can outlast their servers. While a socket is held, its
// clients wait in the kernel's queue, and the next server of that name gets it. A nil Set opens sockets and forgets them.
type Set struct {
	mu   sync.Mutex
	open map[string]syscall.Conn // some may have been closed since
	held map[string]*os.File
}

// NewSet returns a set that holds the sockets which another process has passed on, if any.
func NewSet(held map[string]*os.File) *Set {
	s := &Set{open: map[string]syscall.Conn{}, held: map[string]*os.File{}}
	maps.Copy(s.held, held)
	return s
}

// Listen returns the held TCP socket of a name if that is bound to addr, and otherwise what open returns.
func (s *Set) Listen(name, addr string, open func() (net.Listener, error)) (net.Listener, error) {
	return s.take(name, open, func(f *os.File) (net.Listener, bool, error) {
		l, err := net.FileListener(f)
		return l, err == nil && isBoundTo(l.Addr(), addr), err
	})
}

// ListenDirect is [Set.Listen] with the result of [Listen].
func (s *Set) ListenDirect(name, addr string) (net.Listener, error) {
	l, err := s.Listen(name, addr, func() (net.Listener, error) { return net.Listen("tcp", addr) })
	if err != nil {
		return nil, err
	}
	return listener{l}, nil
}

// ListenPacket is [Set.Listen] for UDP.
func (s *Set) ListenPacket(name, addr string, open func() (net.PacketConn, error)) (net.PacketConn, error) {
	return s.take(name, open, func(f *os.File) (net.PacketConn, bool, error) {
		c, err := net.FilePacketConn(f)
		return c, err == nil && isBoundTo(c.LocalAddr(), addr), err
	})
}

// take returns a copy of a held socket if it fits, or else opens one.
func (s *Set) take[S interface{ Close() error }](name string, open func() (S, error), copyOf func(*os.File) (_ S, fits bool, _ error)) (socket S, err error) {
	if s == nil {
		return open()
	}
	s.mu.Lock()
	defer s.mu.Unlock()

	fits := false
	if f := s.held[name]; f != nil {
		socket, fits, err = copyOf(f)
		if err != nil {
			return socket, err
		}
		if !fits {
			_ = socket.Close()
		}
	}
	if !fits {
		socket, err = open()
	}

	if c, is := any(socket).(syscall.Conn); is && err == nil {
		maps.DeleteFunc(s.open, func(_ string, c syscall.Conn) bool { return isClosed(c) })
		s.open[name] = c
	}
	return socket, err
}

func isClosed(c syscall.Conn) bool {
	raw, err := c.SyscallConn()
	return err != nil || raw.Control(func(uintptr) {}) != nil
}

// isBoundTo reports whether listening on addr could have given a socket its address.
func isBoundTo(bound net.Addr, addr string) bool {
	have, err := net.ResolveTCPAddr("tcp", bound.String())
	if err != nil {
		return false
	}
	want, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		return false
	}

	isAnyHost := want.IP == nil || want.IP.IsUnspecified()
	isSameHost := have.IP.Equal(want.IP) || (isAnyHost && have.IP.IsUnspecified())
	return isSameHost && (want.Port == 0 || want.Port == have.Port)
}

// Hold keeps all sockets that are open now from closing until Release. It returns all that are held; they remain the set's.
func (s *Set) Hold() (map[string]*os.File, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for name, c := range s.open {
		f, err := duplicate(c, name)
		if errors.Is(err, net.ErrClosed) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("cannot keep the listener %q open: %w", name, err)
		}

		if before := s.held[name]; before != nil {
			_ = before.Close()
		}
		s.held[name] = f
	}
	return maps.Clone(s.held), nil
}

// Release lets go of the held sockets. Those that no server has taken close.
func (s *Set) Release() {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, f := range s.held {
		_ = f.Close()
	}
	clear(s.held)
}
