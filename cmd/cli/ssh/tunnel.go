package ssh

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"time"
)

// firstByteTime is how long a tunnel may stay silent at its start, unless ssh may be waiting for the user.
const firstByteTime = 30 * time.Second

// Dial opens a tunnel to a TCP address as the machine sees it. It needs no shell there. Since ssh does not report success, Dial returns
// at once, and a failure to connect is the error of the first read or write: a [*net.OpError] of "dial" around an [*Error].
func (c *Conn) Dial(ctx context.Context, address string) (net.Conn, error) {
	theirIn, in, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer func() { _ = theirIn.Close() }()

	out, theirOut, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, in.Close())
	}
	defer func() { _ = theirOut.Close() }()

	lifetime, kill := context.WithCancel(context.WithoutCancel(ctx)) // a connection outlasts the context of its dial
	t := &tunnel{target: c.target, in: in, out: out, kill: kill, ended: make(chan struct{})}

	var said tail
	cmd := c.command(lifetime, "-W", address)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = theirIn, theirOut, &said
	if err := cmd.Start(); err != nil {
		_ = t.Close()
		return nil, dialError(explain(c.target, "", err))
	}

	go func() {
		defer close(t.ended)
		limit := time.AfterFunc(firstByteTime, func() {
			if !c.asks && !t.hasRead.Load() {
				_ = t.Close()
			}
		})
		defer limit.Stop()

		err := cmd.Wait()
		if lifetime.Err() != nil {
			err = errors.New("no response")
		}
		t.failure = explain(c.target, said.String(), err)
	}()
	return t, nil
}

func dialError(err *Error) error { return &net.OpError{Op: "dial", Err: err} }

// tunnel is the standard input and output of one `ssh -W`.
type tunnel struct {
	target  Target
	in, out *os.File
	kill    func()
	hasRead atomic.Bool

	ended   chan struct{} // closed when ssh has exited
	failure *Error        // set before that
}

// Read implements [net.Conn].
func (t *tunnel) Read(p []byte) (int, error) {
	n, err := t.out.Read(p)
	if n > 0 {
		t.hasRead.Store(true)
	}
	return n, t.cause(err)
}

// Write implements [net.Conn].
func (t *tunnel) Write(p []byte) (int, error) {
	n, err := t.in.Write(p)
	return n, t.cause(err)
}

// cause replaces the error of a pipe with the reason why ssh could not connect, if nothing has come through the tunnel.
func (t *tunnel) cause(err error) error {
	if err == nil || t.hasRead.Load() || errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}

	select {
	case <-t.ended:
		return dialError(t.failure)
	case <-time.After(2 * exitTime):
		return io.ErrUnexpectedEOF
	}
}

// Close implements [net.Conn].
func (t *tunnel) Close() error {
	t.kill()
	return errors.Join(t.in.Close(), t.out.Close())
}

// LocalAddr implements [net.Conn].
func (t *tunnel) LocalAddr() net.Addr { return tunnelAddr("local") }

// RemoteAddr implements [net.Conn].
func (t *tunnel) RemoteAddr() net.Addr { return tunnelAddr(t.target.String()) }

// SetDeadline implements [net.Conn].
func (t *tunnel) SetDeadline(at time.Time) error {
	return errors.Join(t.SetReadDeadline(at), t.SetWriteDeadline(at))
}

// SetReadDeadline implements [net.Conn].
func (t *tunnel) SetReadDeadline(at time.Time) error { return t.out.SetReadDeadline(at) }

// SetWriteDeadline implements [net.Conn].
func (t *tunnel) SetWriteDeadline(at time.Time) error { return t.in.SetWriteDeadline(at) }

// tunnelAddr is an end of a tunnel.
type tunnelAddr string

// Network implements [net.Addr].
func (tunnelAddr) Network() string { return "ssh" }

// String implements [net.Addr].
func (a tunnelAddr) String() string { return string(a) }
