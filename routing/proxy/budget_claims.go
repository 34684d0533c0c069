package proxy

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/budget"
	"github.com/pacelinehq/paceline/routing/internal/problem"
	"github.com/pacelinehq/paceline/routing/internal/retry"
	"github.com/pacelinehq/paceline/routing/internal/throttle"
)

// The memory that the parts of traffic are charged with: what they were measured to take, rounded up.
const (
	connBytes     = 10 << 10
	tlsBytes      = 20 << 10
	fieldBytes    = 96 // of a header field in net/http, beside its text
	h2Bytes       = 48 << 10
	workBytes     = 12 << 10
	requestBytes  = 24 << 10
	transferBytes = 64 << 10 // the two buffers of a body that is being copied
	pipeBytes     = 256 << 10
	tunnelBytes   = 12 << 10

	// smallHead is the part of a head that workBytes includes. Beyond it, each byte of a head or
	// of a kept body is charged headCopies times: in a buffer that has doubled, and for the instance.
	smallHead  = 4 << 10
	headCopies = 3
)

func memory(bytes int64) budget.Cost { return budget.Cost{Bytes: bytes} }

// tunnelCost is what a tunnel takes beside its client's connection.
var tunnelCost = budget.Cost{Files: 1, Bytes: tunnelBytes}

// requestCost is what a request takes until the head of its response, with a connection to an instance.
func requestCost(req *http1.Request) budget.Cost {
	body := int64(transferBytes)
	if retry.IsBodyKept(req) {
		body = headCopies * max(req.Length, 0)
	}
	return budget.Cost{Files: 1, Bytes: requestBytes + body}
}

// overloaded is the response to a request that the budget refuses.
func overloaded() problem.Response {
	return problem.Response{Status: http.StatusServiceUnavailable, Code: "exhausted", Cause: problem.CauseConnectionLimit,
		Message: "the node is at its capacity for traffic", RetryAfter: time.Second, Close: true}
}

// owner returns whom the traffic of a client is charged to. A trusted proxy is no client, and
// all processes of a node reach an internal port from one address.
func (c *party) owner(group string, client netip.Addr) budget.Owner {
	switch {
	case c.at.kind.isLocal():
		return budget.Owner{Service: cmp.Or(group, c.at.group), IsLink: true}
	case c.trusted && client == c.peer:
		return budget.Owner{Service: group}
	}
	return budget.Owner{Service: group, Client: throttle.ClientKey(client)}
}

// ownCost is what the connection takes without a request.
func (c *conn) ownCost() budget.Cost {
	cost := budget.Cost{Files: 1, Bytes: connBytes}
	if c.proto == "https" {
		cost.Bytes += tlsBytes
	}
	if c.w != nil {
		cost.Bytes += workBytes
	}
	return cost
}

// chargeHead accounts for n more bytes of a head.
func (c *conn) chargeHead(n int) {
	c.headSize += n
	if beyond := min(n, c.headSize-smallHead); beyond > 0 {
		c.claim.Charge(memory(headCopies * int64(beyond)))
	}
}

// headSizeOf returns the memory of a head in net/http.
func headSizeOf(r *http.Request) int {
	size := len(r.RequestURI) + len(r.Host)
	for name, values := range r.Header {
		for _, v := range values {
			size += len(name) + len(v) + fieldBytes
		}
	}
	return size
}

// flushLargeHead waits for the response to be sent while the claim is open: net/http holds the request for as long.
func (s *h2stream) flushLargeHead() {
	if s.answered && !s.broken {
		_ = s.ctl.SetWriteDeadline(time.Now().Add(defaultStall))
		_ = s.ctl.Flush()
	}
}

// assign implements [downstream].
func (c *conn) assign(t *target, client netip.Addr) *budget.Claim {
	if !c.trusted && c.at.kind != kindKeys { // a balancer uses its connections for all services, and an owner for its storage too
		c.idleFor = t.spec.Timeouts.Idle.Std()
	}
	c.claim.Assign(c.owner(t.group, client))
	return &c.claim
}

// assign implements [downstream]. A client's connection counts for the service of its last stream.
func (s *h2stream) assign(t *target, client netip.Addr) *budget.Claim {
	c := s.conn.c
	if !c.trusted {
		c.claim.Assign(c.owner(t.group, c.peer))
	}
	s.w.claim.Assign(c.owner(t.group, client))
	return &s.w.claim
}

// IdleSince implements [budget.Holder].
func (c *conn) IdleSince() (time.Duration, bool) {
	if c.lingering.Load() { // it only waits for its end, and goes first
		return -time.Hour, true
	}

	isIdle := c.idle.Load()
	if h := c.h2.Load(); h != nil {
		isIdle = h.handlers.finished.Load() == h.handlers.begun.Load()
	}
	return time.Duration(c.lastUsed.Load()), isIdle
}

// Shed implements [budget.Holder]. A busy connection is reset: its end must not look like that of a response.
func (c *conn) Shed() {
	_, isIdle := c.IdleSince()
	if tcp, ok := c.nc.(*net.TCPConn); ok && !isIdle {
		_ = tcp.SetLinger(0)
	}
	_ = c.nc.Close()
}

// IdleSince implements [budget.Holder].
func (*h2stream) IdleSince() (time.Duration, bool) { return 0, false }

// Shed implements [budget.Holder]. A deadline in the past resets the stream.
func (s *h2stream) Shed() { _ = s.ctl.SetWriteDeadline(s.conn.c.Clock.At(0)) }

// closerFunc makes a function an [io.Closer].
type closerFunc func()

// Close implements [io.Closer].
func (f closerFunc) Close() error {
	f()
	return nil
}

// untilShed returns a context for a wait, which ends when the claim is shed or the proxy stops.
func (k *picker) untilShed() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(k.p.life)
	k.claim.Watch(closerFunc(cancel))
	return ctx, cancel
}

// maySplice reports whether the kernel may move a body of this length, which takes a pipe. Only plain connections can.
func (c *conn) maySplice(length int64) bool {
	return c.proto == "http" && length >= http1.SpliceFrom && c.claim.TakeSpare(budget.Cost{Files: 2, Bytes: pipeBytes})
}
