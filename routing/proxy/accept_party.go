package proxy

import (
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/budget"
	"github.com/pacelinehq/paceline/routing/internal/problem"
	"github.com/pacelinehq/paceline/routing/internal/spool"
)

// party is the client side of a request, in any protocol.
type party struct {
	p       *Proxy
	at      *endpoint  // of the listener
	peer    netip.Addr // the client
	local   net.Addr   // where the client has connected to
	proto   string     // "http" or "https"
	tlsHost string     // on the HTTPS listener, whose certificate the client has got
	trusted bool       // the peer is a proxy whose forwarding fields are believed

	isPeerForwarded bool // a PROXY protocol header has named the peer

	unlinked string // the caller's group, if the internal service refuses it

	requests  requestCount
	unbounded atomic.Pointer[net.TCPConn] // its socket, until boundSockets
}

func (c *party) now() time.Duration { return c.p.clock.Now() }

// requester is whoever waits for a response: a [downstream] or an [ownRequest].
type requester interface {
	// hasLeft reports whether it has stopped waiting, as by closing its connection or cancelling its stream.
	hasLeft() bool
}

// downstream is the client's side of an exchange: a connection of HTTP/1, or a
// stream of HTTP/2.
type downstream interface {
	requester
	// assign charges the client's side to a service and a client, and returns the claim of the request.
	assign(t *target, client netip.Addr) *budget.Claim
	// readSmall reads a body of a known length that is to be kept. It is
	// valid until the exchange ends.
	readSmall(n int64) ([]byte, error)
	// sendBody sends the body to an instance. gone says that an error is of
	// the client's side.
	sendBody(to bodySink, req *http1.Request, stall time.Duration, limit int64) (n int64, gone bool, err error)
	// interruptBody ends a sendBody that waits for the client.
	interruptBody()
	// receiveBody writes the whole body to a spool, without framing. It invites a client that expects 100 Continue.
	receiveBody(to *spool.Body, req *http1.Request, limit int64) error
	// reset breaks the client's connection or stream off. Any goroutine may call it.
	reset()
	// interim passes a 1xx answer on.
	interim(x *exchange, c *upConn) error
	// reply passes the answer on; early says that the request's body has not
	// been read. It reports whether the client may send another request.
	reply(x *exchange, c *upConn, early bool) (again bool, err error)
	// upgrade passes a 101 answer on, and then everything in both directions.
	upgrade(x *exchange, c *upConn) error
	// sendProblem sends an answer of the proxy itself, and reports whether the
	// client may send another request.
	sendProblem(a problem.Response) (again bool)
}
