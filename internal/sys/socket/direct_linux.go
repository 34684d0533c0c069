package socket

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
)

// Direct returns a TCP connection that makes its system calls itself, and any other value as it is.
// Deadlines, errors and Close work as before.
func Direct(c net.Conn) net.Conn {
	if tcp, is := c.(*net.TCPConn); is {
		if raw, err := tcp.SyscallConn(); err == nil {
			return &direct{c, tcp, raw}
		}
	}
	return c
}

type direct struct {
	net.Conn
	tcp *net.TCPConn
	raw syscall.RawConn
}

// TCP returns the TCP connection that c is, or that [Direct] has wrapped.
func TCP(c any) (*net.TCPConn, bool) {
	if d, is := c.(*direct); is {
		return d.tcp, true
	}
	tcp, is := c.(*net.TCPConn)
	return tcp, is
}

// CloseWrite is [net.TCPConn.CloseWrite].
func (d *direct) CloseWrite() error { return d.tcp.CloseWrite() }

// SetLinger is [net.TCPConn.SetLinger].
func (d *direct) SetLinger(seconds int) error { return d.tcp.SetLinger(seconds) }

var (
	_ lingerer                        = (*direct)(nil)
	_ interface{ CloseWrite() error } = (*direct)(nil) // the proxy asserts it
)

// ReadNow is [syscall.Read] for a socket that does not block. b must not be empty.
func ReadNow(fd uintptr, b []byte) (int, error) {
	n, errno := callDirectly(syscall.SYS_READ, fd, b)
	if errno != 0 {
		return 0, errno
	}
	return n, nil
}

// Read implements [net.Conn].
func (d *direct) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	t := newTransfer(syscall.SYS_READ, b)
	defer t.release()

	wait := d.raw.Read(t.attempt)
	err := d.failure("read", wait, t.errno)
	if err == nil && t.done == 0 {
		return 0, io.EOF
	}
	return t.done, err
}

// Write implements [net.Conn].
func (d *direct) Write(b []byte) (int, error) {
	t := newTransfer(syscall.SYS_WRITE, b)
	defer t.release()

	err := d.raw.Write(t.attempt)
	return t.done, d.failure("write", err, t.errno)
}

// failure returns the error that package net would: that of the wait, or that of the system call.
func (d *direct) failure(op string, wait error, errno syscall.Errno) error {
	if e, is := wait.(*net.OpError); is {
		e.Op = op
	}
	if wait != nil || errno == 0 {
		return wait
	}
	return &net.OpError{Op: op, Net: "tcp", Source: d.LocalAddr(), Addr: d.RemoteAddr(), Err: os.NewSyscallError(op, errno)}
}

// transfer is one Read or Write.
type transfer struct {
	call  uintptr
	b     []byte
	done  int
	errno syscall.Errno
	// attempt is the method try, bound once: binding it allocates.
	attempt func(fd uintptr) bool
}

// transfers spares each Read and Write two allocations.
var transfers = sync.Pool{New: func() any {
	t := new(transfer)
	t.attempt = t.try
	return t
}}

func newTransfer(call uintptr, b []byte) *transfer {
	t := transfers.Get().(*transfer)
	t.call = call
	t.b = b
	return t
}

func (t *transfer) release() {
	*t = transfer{attempt: t.attempt}
	transfers.Put(t)
}

// try moves bytes, and reports false if it has to wait for the socket. A read ends with its first bytes.
func (t *transfer) try(fd uintptr) bool {
	for t.done < len(t.b) {
		n, errno := callDirectly(t.call, fd, t.b[t.done:])
		switch errno {
		case syscall.EINTR:
		case syscall.EAGAIN:
			return false
		case 0:
			if t.done += n; t.call == syscall.SYS_READ {
				return true
			}
		default:
			t.errno = errno
			return true
		}
	}
	return true
}
