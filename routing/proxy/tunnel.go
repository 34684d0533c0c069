package proxy

import (
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/budget"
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

// relay copies between a client and an instance until both directions have ended or
// neither has moved for the idle time, and returns the bytes for the client.
func (c *conn) relay(uc *upConn, idle time.Duration) int64 {
	if c.at.kind != kindInternal {
		c.boundSockets(uc)
	}

	a, b := &c.timedConn, &uc.timedConn
	var moved atomic.Int64 // the time of the last movement
	moved.Store(int64(a.clk.now()))
	done := make(chan struct{})
	go func() {
		defer close(done)
		pipe(b, a, &c.claim, idle, &moved)
	}()
	n := pipe(a, b, &c.claim, idle, &moved)
	<-done
	return n
}

// closeWriter is a connection that can end one direction alone.
type closeWriter interface{ CloseWrite() error }

// chargedWriter charges the buffers of a tunnel during each write, which lasts for as long as the peer does not read.
type chargedWriter struct {
	to    io.Writer
	claim *budget.Claim
}

// Write implements [io.Writer].
func (w chargedWriter) Write(b []byte) (int, error) {
	w.claim.Charge(memory(transferBytes))
	defer w.claim.Give(memory(transferBytes))
	return w.to.Write(b)
}

// pipe copies from one connection to the other. It passes a clean end on, and closes both
// after an error: a peer must not take a part for the whole. No buffer is held while
// nothing moves.
func pipe(to, from *timedConn, claim *budget.Claim, idle time.Duration, moved *atomic.Int64) (n int64) {
	r := http1.NewReader(from.Conn, http1.Limits{})
	from.readBy, to.writeBy = 0, 0
	arm := func(now time.Duration) {
		from.readIn(now, idle)
		to.writeIn(now, idle)
	}
	arm(from.clk.now())
	for {
		k, err := r.CopyBody(chargedWriter{to.Conn, claim}, http1.BodyUntilClose, 0, http1.CopyOptions{
			Progress: func(int64) error {
				now := from.clk.now()
				moved.Store(int64(now))
				arm(now)
				return nil
			},
		})
		n += k
		var read *http1.ReadError
		if isTimeout(err) && errors.As(err, &read) {
			// The other direction may be busy: then this one is only quiet.
			now := from.clk.now()
			if left := time.Duration(moved.Load()) + idle - now; left > 0 {
				from.readBy, to.writeBy = 0, 0
				from.readIn(now, left)
				to.writeIn(now, idle)
				continue
			}
		}
		half, ok := to.Conn.(closeWriter)
		if err == nil && ok && half.CloseWrite() == nil {
			return n
		}
		_ = to.Close()
		_ = from.Close()
		return n
	}
}
