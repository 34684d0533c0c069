package proxy

import (
	"net"

	"github.com/pacelinehq/paceline/routing/http1"
)

// The kernel buffers megabytes for a client that stops reading, and a cgroup counts them as the node's memory.
const (
	// tunedSocketBytes is what Linux lets two sockets hold by default.
	tunedSocketBytes = 10 << 20
	// unsentBytes bounds what waits for a client's window. Unlike the size of a buffer, it does not slow a distant client down.
	unsentBytes = 128 << 10
	// receivedBytes bounds what has come from an instance. The kernel doubles it.
	receivedBytes      = 192 << 10
	boundedSocketBytes = unsentBytes + 2*receivedBytes
)

// chargeTransfer charges the buffers for a response's body. Those of the kernel are bounded, unless there is plenty for the whole body.
func (x *exchange) chargeTransfer(c *upConn) {
	x.claim.Charge(memory(transferBytes))

	length := c.resp.Length
	switch {
	case c.resp.Body != http1.BodyLength: // mostly short or quiet, and so not charged
		x.boundSockets(c)
	case length <= boundedSocketBytes:
		x.claim.Charge(memory(length))
	case !x.claim.TakeSpare(memory(min(length, tunedSocketBytes))):
		x.boundSockets(c)
		x.claim.Charge(memory(boundedSocketBytes))
	}
}

// boundSockets bounds what the kernel holds on the way from an instance to the client, once for each connection.
func (c *party) boundSockets(uc *upConn) {
	if tcp, ok := uc.Conn.(*net.TCPConn); ok && !uc.isBounded {
		uc.isBounded = true
		_ = tcp.SetReadBuffer(receivedBytes)
	}
	if tcp := c.unbounded.Swap(nil); tcp != nil {
		limitUnsent(tcp)
	}
}
