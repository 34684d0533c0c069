package proxy

import (
	"crypto/tls"
	"errors"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/socket"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/budget"
	"github.com/pacelinehq/paceline/routing/internal/timed"
)

// shrinkForTunnel gives back the buffers of a request and its response, which a tunnel would hold for hours.
func (c *conn) shrinkForTunnel(uc *upConn) {
	w := c.w
	detach(&w.req)
	w.body, w.toClient, w.toInstance = nil, nil, nil
	w.reader.Release()

	uc.resp = http1.Response{Status: uc.resp.Status}
	uc.reader.Release()
	c.claim.Set(c.ownCost().Plus(tunnelCost).Plus(memory(int64(c.headSize))))
}

// detach copies a request's head out of its reader's buffer.
func detach(req *http1.Request) {
	for _, part := range []*[]byte{&req.Method, &req.Target, &req.Path, &req.Query, &req.Host, &req.Upgrade} {
		*part = slices.Clone(*part)
	}
	req.Fields = slices.Clone(req.Fields)
	for k := range req.Fields {
		f := &req.Fields[k]
		f.Name, f.Value = slices.Clone(f.Name), slices.Clone(f.Value)
	}
}

// tunnel copies between a client and an instance. Each direction has a goroutine, which ends when nothing has
// moved for timing.warm and leaves the wait to a new one: a stack that TLS has grown is larger than all else.
type tunnel struct {
	claim      *budget.Claim
	idle, warm time.Duration
	moved      atomic.Int64 // the time of the last movement
	ended      sync.WaitGroup

	toInstance, toClient direction
}

// direction is one half of a tunnel.
type direction struct {
	*tunnel
	to, from *timed.Socket
	socket   syscall.RawConn // of from; may be nil
	copied   int64
}

// relay runs a tunnel until both directions have ended or neither has moved for the idle time, and returns the bytes for the client.
func (c *conn) relay(uc *upConn, idle time.Duration) int64 {
	if c.at.kind != kindInternal {
		c.boundSockets(uc)
		if instance, ok := socket.TCP(uc.Conn); ok {
			socket.LimitUnsent(instance, unsentBytes)
		}
	}

	t := &tunnel{claim: &c.claim, idle: idle, warm: min(idle, c.p.timing.warm)}
	t.toInstance = direction{tunnel: t, to: &uc.Socket, from: &c.Socket, socket: c.raw}
	t.toClient = direction{tunnel: t, to: &c.Socket, from: &uc.Socket, socket: uc.raw}
	t.moved.Store(int64(c.now()))

	t.ended.Add(2)
	go t.toInstance.copy()
	go t.toClient.copy()
	t.ended.Wait()
	return t.toClient.copied
}

// closeWriter is a connection that can end one direction alone.
type closeWriter interface{ CloseWrite() error }

var _, _ closeWriter = (*net.TCPConn)(nil), (*tls.Conn)(nil)

// Write implements [io.Writer]. It charges the buffers, ours and the kernel's, during each write: that
// lasts for as long as the peer does not read.
func (d *direction) Write(b []byte) (int, error) {
	cost := memory(transferBytes + min(d.copied, boundedSocketBytes))
	d.claim.Charge(cost)
	defer d.claim.Give(cost)

	n, err := d.to.Conn.Write(b)
	d.copied += int64(n)
	return n, err
}

// copy passes bytes on until they pause or end. No buffer is held while nothing moves.
func (d *direction) copy() {
	arm := func(now time.Duration) {
		d.from.ReadIn(now, d.warm)
		d.to.WriteIn(now, d.idle)
	}
	d.from.ForgetReadDeadline()
	d.to.ForgetWriteDeadline()
	arm(d.from.Clock.Now())

	r := http1.NewReader(d.from.Conn, http1.Limits{})
	_, err := r.CopyBody(d, http1.BodyUntilClose, 0, http1.CopyOptions{
		Progress: func(int64) error {
			now := d.from.Clock.Now()
			d.moved.Store(int64(now))
			arm(now)
			return nil
		},
	})
	r.Release()

	if _, isRead := errors.AsType[*http1.ReadError](err); isRead && isTimeout(err) {
		go d.await()
		return
	}
	d.end(err)
}

// await waits for more bytes. While the other direction is busy, this one is only quiet.
func (d *direction) await() {
	for {
		now := d.from.Clock.Now()
		left := time.Duration(d.moved.Load()) + d.idle - now
		if left <= 0 {
			d.end(os.ErrDeadlineExceeded)
			return
		}

		d.from.ForgetReadDeadline()
		d.from.ReadIn(now, left)
		if d.socket == nil || !isTimeout(d.socket.Read(socket.IsReadable)) { // the read will meet any other error again
			d.copy()
			return
		}
	}
}

// end passes a clean end on, and closes both sides after an error: a peer must not take a part for the whole.
func (d *direction) end(err error) {
	defer d.ended.Done()
	half, ok := d.to.Conn.(closeWriter)
	if err == nil && ok && half.CloseWrite() == nil {
		return
	}
	_ = d.to.Close()
	_ = d.from.Close()
}
