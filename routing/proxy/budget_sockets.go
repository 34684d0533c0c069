package proxy

import (
	"net"

	"github.com/pacelinehq/paceline/internal/sys/socket"
	"github.com/pacelinehq/paceline/routing/http1"
)

// The kernel buffers megabytes for a client that stops reading, and a cgroup counts them as the node's memory.
const (
	// tunedSocketBytes is what Linux lets two sockets hold by default.
	tunedSocketBytes = 10 << 20
	// unsentBytes bounds what waits for a client's window. Unlike the size of a buffer, it does not slow a distant client down.
	unsentBytes = 128 << 10
	// receivedBytes bounds what has arrived at a socket. The kernel doubles it.
	receivedBytes      = 192 << 10
	boundedSocketBytes = unsentBytes + 2*receivedBytes
)

// chargeTransfer charges the buffers for a response's body. Those of the kernel are bounded, unless there is plenty for the whole body.
func (x *exchange) chargeTransfer(c *upConn) {
	x.claim.Charge(memory(transferBytes))

	length := c.resp.Length
	switch {
	case c.resp.Body != http1.BodyLength: // mostly short or quiet; see chargeProgress
		x.boundSockets(c)
	case length <= boundedSocketBytes:
		x.claim.Charge(memory(length))
	case !x.claim.TakeSpare(memory(min(length, tunedSocketBytes))):
		x.boundSockets(c)
		x.claim.Charge(memory(boundedSocketBytes))
	}
}

// chargeProgress charges the kernel's buffers for a body of unknown length, once it is long enough to fill them.
// A call of gRPC is left out, as an event stream is: it is mostly quiet.
func (x *exchange) chargeProgress(c *upConn, copied int64) {
	if copied > transferBytes && !x.hasSocketCharge && c.resp.Body != http1.BodyLength && !c.hasGRPCResponse() {
		x.hasSocketCharge = true
		x.claim.Charge(memory(boundedSocketBytes))
	}
}

// chargeUpload is chargeTransfer for a request's body. The windows of HTTP/2 bound what its clients have sent.
func (x *exchange) chargeUpload(c *upConn) {
	instance, isSocket := socket.TCP(c.Conn)
	length := int64(tunedSocketBytes)
	if x.req.Body == http1.BodyLength {
		length = min(length, x.req.Length)
	}
	if !isSocket || length <= transferBytes {
		return
	}
	if x.claim.TakeSpare(memory(length)) {
		x.uploadCharge = length
		return
	}

	socket.LimitUnsent(instance, unsentBytes)
	if from, ok := x.to.(*conn); ok && !x.isBuffered {
		limitReceived(from.nc)
	}
	x.uploadCharge = min(length, boundedSocketBytes)
	x.claim.Charge(memory(x.uploadCharge))
}

func limitReceived(c net.Conn) {
	if tcp, ok := socket.TCP(c); ok {
		_ = tcp.SetReadBuffer(receivedBytes)
	}
}

// boundSockets bounds what the kernel holds on the way from an instance to the client, once for each connection.
func (c *party) boundSockets(uc *upConn) {
	if !uc.isBounded {
		uc.isBounded = true
		limitReceived(uc.Conn)
	}
	c.boundOwnSocket()
}

// boundOwnSocket is the part of that for the client's side.
func (c *party) boundOwnSocket() {
	if tcp := c.unbounded.Swap(nil); tcp != nil {
		socket.LimitUnsent(tcp, unsentBytes)
	}
}
