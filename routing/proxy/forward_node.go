package proxy

import (
	"context"
	"errors"
	"net"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/routing/internal/retry"
)

// An instance with turns listens on loopback, so its address means another program on any other machine. A proxy there
// connects through the instance's node. All else is as with a direct connection, except that the link can fail by itself:
// that outcome, [retry.LinkLost], counts against no instance, and the request is sent again. It is a turn, which has no
// effect without its reply, or a stream without a body.

// NodeDialer connects to instances with turns through their nodes; see package portstream.
type NodeDialer interface {
	// Dial connects to an address of an instance, which has a timeout to accept. An error of the link wraps portstream.ErrLink.
	Dial(ctx context.Context, node, instance, address string, timeout time.Duration) (net.Conn, error)
	// Watch returns a function that reports whether the link that carries a node's connections now has been cut.
	Watch(node string) (isCut func() bool)
}

// isBehindNode reports whether new connections to the instance go through its node.
func (i *instance) isBehindNode() bool {
	return i.hasTurns && i.cfg.Nodes != nil && i.node != i.cfg.Node
}

// dialOnce opens a connection to one of the instance's addresses.
func (i *instance) dialOnce(ctx context.Context, address string, timeout time.Duration) (net.Conn, error) {
	if i.isBehindNode() {
		return i.cfg.Nodes.Dial(ctx, i.node, i.id, address, timeout)
	}

	dialer := net.Dialer{Timeout: timeout, KeepAliveConfig: instanceKeepAlive}
	return dialer.DialContext(ctx, "tcp", address)
}

// watchLink returns [upConn].isLinkCut for a connection that has just been opened.
func (i *instance) watchLink() func() bool {
	if !i.isBehindNode() {
		return nil
	}
	return i.cfg.Nodes.Watch(i.node)
}

// hasLostLink reports whether the connection has ended together with the link to its instance's node.
func (c *upConn) hasLostLink() bool { return c.isLinkCut != nil && c.isLinkCut() }

// blame returns an outcome, or LinkLost if the instance seems to have closed the connection, but the link was cut.
func (c *upConn) blame(o retry.Outcome) retry.Outcome {
	if (isConnectionLost(o) || o == retry.Refused) && c.hasLostLink() {
		return retry.LinkLost
	}
	return o
}

// probeInstance finds out whether an instance accepts connections. A node that cannot be asked makes it unreachable.
func (p *prober) probeInstance(i *instance, within time.Duration) probeResult {
	if !i.isBehindNode() {
		return p.probeAddress(i.addr, within)
	}

	ctx, cancel := context.WithTimeout(p.life, within)
	defer cancel()
	nc, err := p.cfg.Nodes.Dial(ctx, i.node, i.id, i.addr, within)
	switch {
	case err == nil:
		_ = nc.Close() // nothing was sent
		return probeOpen
	case errors.Is(err, syscall.ECONNREFUSED):
		return probeRefused
	}
	return probeUnreachable
}
