package proxy

import (
	"bytes"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/socket"
	"github.com/pacelinehq/paceline/routing"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/budget"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/problem"
	"github.com/pacelinehq/paceline/routing/internal/spool"
	"github.com/pacelinehq/paceline/routing/internal/timed"
)

// conn is one connection of a client.
//
//	     ┌────────────────── answered, both sides may go on ──────────────┐
//	     ▼                                                                │
//	idle (warm, then without buffers) ──head──► request ──► exchange ─────┤
//	     │                                        │                       └─► tunnel ─► closed
//	     └─ idle timeout, closed by the client    └─ malformed: answered and closed
type conn struct {
	timed.Socket
	party
	l   *listener
	nc  net.Conn        // as it was accepted; any goroutine may close it
	raw syscall.RawConn // to wait without a buffer; nil when there is none

	phase phase
	w     *work       // nil while the connection is idle and cold
	idle  atomic.Bool // waits for a request
	cold  atomic.Bool // and has no buffer
	quota connQuota   // what it counts for
	cut   atomic.Bool // the body that is being read is of no use any more

	claim     budget.Claim
	lastUsed  atomic.Int64 // when its last request ended, or it began to wait for the first
	lingering atomic.Bool
	h2        atomic.Pointer[h2conn] // nil unless it speaks HTTP/2
	headSize  int                    // see chargeHead
	idleFor   time.Duration          // the idle timeout of its last request's service; 0 before the first
	spooling  *spool.Body            // where the body that is being read goes, if it is buffered

	mustLinger bool // the last response was sent while its request may still be arriving
}

// phase says which timeout the reads of a connection have.
type phase uint8

const (
	phaseIdle  phase = iota // no byte of the next request has come
	phaseHead               // a head has begun
	phaseBody               // a body is read
	phaseReady              // another part of the code has armed the deadline
)

// work is what a connection needs for a request, and gives back while it is
// idle: ten thousand idle connections cost little more than their goroutines.
type work struct {
	reader     *http1.Reader
	req        http1.Request
	toClient   []byte
	toInstance []byte
	fromStream []byte // the head of a request of HTTP/2
	body       []byte // a small body, in the reader's buffer
	hsts       string // the Strict-Transport-Security of the response, if any
	visit      visit
	x          exchange
	stream     h2stream
	claim      budget.Claim // of the stream
}

var workPool = sync.Pool{New: func() any { return &work{reader: http1.NewReader(nil, header.RequestLimits())} }}

func (c *conn) getWork() {
	c.w = workPool.Get().(*work)
	c.w.reader.Reset(c)
	c.claim.Set(c.ownCost())
}

// forget drops the last request: its slices point into a buffer that is about to be
// reused.
func (w *work) forget() {
	w.req, w.body, w.x = http1.Request{Fields: w.req.Fields[:0]}, nil, exchange{}
	w.hsts, w.visit = "", visit{}
}

func (c *conn) putWork() {
	w := c.w
	c.w = nil
	w.reader.Release()
	w.reader.Reset(nil)
	w.put()
	c.claim.Set(c.ownCost())
}

func (w *work) put() {
	w.forget()
	w.stream = h2stream{}
	for _, b := range []*[]byte{&w.toClient, &w.toInstance, &w.fromStream} {
		if cap(*b) > scratchLimit {
			*b = nil
		}
	}
	workPool.Put(w)
}

// serve answers requests until the connection ends.
func (c *conn) serve() {
	defer c.end()
	for c.nextRequest() {
		c.cut.Store(false)
		if !c.respond() || c.w.req.Close {
			return
		}
		if c.p.retired.Load() { // the response began before that, and has not announced it
			c.mustLinger = true
			return
		}
		c.claim.Set(c.ownCost())
		if c.trusted { // its next request may be another client's
			c.quota.giveClient()
		}
	}
}

// respond handles the request whose head has been read, and reports whether the client may send another.
func (c *conn) respond() bool {
	if c.isForStorage() {
		return c.serveStorage()
	}
	return c.p.dispatch(&c.party, c, c.w, &c.quota)
}

func (c *conn) end() {
	c.quota.give()
	if c.w != nil {
		c.putWork()
	}
	if c.mustLinger {
		c.linger()
	}
	_ = c.Close()
}

// nextRequest waits for the next request and reads its head. It reports false when
// the connection is to be closed.
func (c *conn) nextRequest() bool {
	idleSince := c.now()
	c.lastUsed.Store(int64(idleSince))
	c.headSize = 0
	for {
		c.phase = phaseIdle
		c.idle.Store(true)
		if c.w == nil {
			c.cold.Store(true)
			if !c.waitReadable(idleSince) {
				return false
			}
			c.cold.Store(false)
			c.getWork()
		}
		if c.w.forget(); c.w.reader.Buffered() > 0 { // a part of the next head, perhaps
			c.idle.Store(false)
			c.phase = phaseHead
			c.ForgetReadDeadline()
		}
		err := c.w.reader.ReadRequest(&c.w.req)
		if err == nil {
			c.idle.Store(false)
			return true
		}
		if c.phase != phaseIdle || !isTimeout(err) {
			c.refuseHead(err)
			return false
		}
		if c.raw == nil { // it cannot go cold, so that was its idle timeout
			return false
		}
		c.putWork()
	}
}

// Read implements [io.Reader] for the request reader. It sets the deadline of the
// present phase first.
func (c *conn) Read(b []byte) (int, error) {
	switch c.phase {
	case phaseIdle:
		wait := c.idleWait()
		if c.raw != nil {
			wait = min(wait, c.p.timing.warm)
		}
		c.ReadIn(c.now(), wait)
		n, err := c.Conn.Read(b)
		if n > 0 {
			c.idle.Store(false)
			c.phase = phaseHead
			c.ForgetReadDeadline() // the rest of the head, if any is missing, has its own time
			c.chargeHead(n)
		}
		return n, err
	case phaseHead:
		if !c.HasReadDeadline() {
			c.ReadIn(c.now(), c.p.timing.head)
		}
		n, err := c.Conn.Read(b)
		c.chargeHead(n)
		return n, err
	case phaseBody:
		c.ReadIn(c.now(), c.stallTimeout())
		if c.cut.Load() { // after arming, so that the interruption is not lost
			return 0, os.ErrDeadlineExceeded
		}
	}
	return c.Conn.Read(b)
}

// waitReadable waits, without holding a buffer, until the client sends something, and reports
// whether it did.
func (c *conn) waitReadable(since time.Duration) bool {
	if c.raw == nil {
		return true
	}
	left := min(since+c.idleTimeout()-c.now(), c.idleWait())
	if left <= 0 {
		return false
	}
	c.ReadIn(c.now(), left)
	return c.raw.Read(socket.IsReadable) == nil
}

// idleWait is how long the connection may wait for a request from now on.
func (c *conn) idleWait() time.Duration {
	if c.l.draining.Load() && c.l.kind != kindKeys { // see endKeepAlive
		return min(c.idleTimeout(), c.p.timing.drain)
	}
	return c.idleTimeout()
}

// idleTimeout is that of the last request's service. Before the first, no service can raise it for a shared listener.
func (c *conn) idleTimeout() time.Duration {
	switch {
	case c.idleFor > 0:
		return c.idleFor
	case c.l.port == routing.Shared && !c.trusted:
		return min(c.l.idleTimeout(), defaultIdle)
	}
	return c.l.idleTimeout()
}

// stallTimeout is how long the client may pause within a body.
func (c *conn) stallTimeout() time.Duration {
	if c.spooling != nil {
		return c.spooling.TimeLeft()
	}
	if c.quota.of != nil {
		if t := c.p.plans.targets()[c.quota.of.group]; t != nil {
			return t.spec.Timeouts.Stall.Std()
		}
	}
	return defaultStall
}

// refuseHead answers what is not a valid head of HTTP/1.1, and hands a client that
// speaks HTTP/2 over.
func (c *conn) refuseHead(err error) {
	var bad *http1.Error
	switch {
	case errors.As(err, &bad) && bytes.HasPrefix(c.w.reader.Peek(len(http2Preface)), http2Preface):
		c.p.h2.serve(c, c.w.reader.Peek(c.w.reader.Buffered()))
	case errors.As(err, &bad):
		c.p.stats.malformed.Add(1)
		c.sendProblem(problem.Response{Status: bad.Status, Code: "invalid", Message: "the request is not valid HTTP/1.1: " + bad.Reason, Close: true})
	case errors.Is(err, os.ErrDeadlineExceeded):
		c.p.stats.slowHeads.Add(1)
		c.sendProblem(problem.Response{Status: 408, Code: "timeout", Message: "timed out reading the request headers", Close: true})
	}
}
