package proxy

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/pires/go-proxyproto"

	"github.com/pacelinehq/paceline/routing/internal/retry"
)

// passThrough serves a connection of a tcp listener: it copies bytes to an instance and
// back. It tries instances and waits for them as a request does.
func (c *conn) passThrough() {
	defer c.end()
	pl := c.p.plans.current.Load()
	group, ok := c.routeTCP(pl)
	if !ok {
		return
	}
	t, began := pl.targets[group], c.now()
	if c.unlinked != "" {
		t.events.denied[deniedUnlinked].Add(1)
		c.reset()
		return
	}
	if c.at.kind != kindInternal && c.whyDenied(t, nil) != "" {
		t.events.denied[deniedAddress].Add(1)
		return
	}
	if !c.quota.takeClient(t, c.peer, began) {
		t.events.denied[deniedConnections].Add(1)
		return
	}
	if !c.quota.takeService(t) {
		t.events.denied[deniedConnections].Add(1)
		t.limited.Add(1) // clients hold their connections, however many instances there are
		return
	}
	t.arrivals.Add(1)
	if !c.assign(t, c.peer).Take(tunnelCost) {
		c.p.stats.turnedAway.Add(1)
		return
	}
	t.stats.inflight.Add(1)
	defer t.stats.inflight.Add(-1)
	uc := c.connect(t, began)
	head := c.now() - began
	if uc == nil {
		t.stats.count(0, head)
		t.stats.failures.Add(1)
		return
	}
	c.claim.Watch(uc)
	c.p.tunnels.Add(1)
	uc.inst.streams.Add(1)
	stop := c.closeWhenInternal(t, uc)
	uc.client.attach(c)
	received := c.relay(uc, t.spec.Timeouts.Tunnel.Std())
	uc.client.detach()
	stop()
	uc.inst.streams.Add(-1)
	c.p.tunnels.Add(-1)
	_ = uc.Close()
	t.release(uc.inst, c.now(), head)
	t.stats.count(http.StatusOK, head)
	uc.inst.stats.count(http.StatusOK, head)
	t.stats.received.Add(uint64(received))
}

// connect returns a new connection to an instance, or nil when there is none in time.
func (c *conn) connect(t *target, now time.Duration) *upConn {
	k := picker{claim: &c.claim}
	for k.begin(&c.party, t, nil, c.peer, now); k.find(); {
		began := c.now()
		uc, err := k.connectTCP(began)
		if err == nil {
			k.settle(retry.Answered, http.StatusOK, c.now()-began)
			return uc
		}
		k.settle(dialOutcome(err), 0, c.now()-began)
	}
	return nil
}

// A PROXY protocol header of version 2 begins with proxyV2Head bytes. The last
// two of them give the length of the rest.
const (
	proxyV2Head = 16
	maxProxyV2  = 2048
)

var errProxyHeader = errors.New("the connection does not start with a PROXY protocol v2 header")

// acceptProxyHeader charges the connection to the client that its PROXY protocol header names, or else closes it.
func (c *conn) acceptProxyHeader() bool {
	if err := c.readProxyHeader(); err != nil {
		c.p.stats.malformed.Add(1)
		c.p.log.Debug("invalid PROXY protocol header", "peer", c.peer, "err", err)
		_ = c.Close()
		return false
	}
	c.claim.Assign(c.owner("", c.peer))
	return true
}

// readProxyHeader takes the client's address from the PROXY protocol header that a proxy
// in front of this one sends first. It reads exactly the header.
func (c *conn) readProxyHeader() error {
	c.ForgetReadDeadline()
	c.ReadIn(c.now(), c.p.timing.head)
	head := make([]byte, proxyV2Head, proxyV2Head+128)
	if _, err := io.ReadFull(c.Conn, head); err != nil {
		return err
	}
	n := int(binary.BigEndian.Uint16(head[14:]))
	if !bytes.HasPrefix(head, proxyproto.SIGV2) || n > maxProxyV2 {
		return errProxyHeader
	}
	head = append(head, make([]byte, n)...)
	if _, err := io.ReadFull(c.Conn, head[proxyV2Head:]); err != nil {
		return err
	}
	h, err := proxyproto.Read(bufio.NewReader(bytes.NewReader(head)))
	if err != nil {
		return err
	}
	if h.Command.IsLocal() { // the proxy's own check of us
		return nil
	}
	src, ok := h.SourceAddr.(*net.TCPAddr)
	if !ok {
		return errProxyHeader
	}
	c.peer = addrOf(src)
	c.trusted = c.p.trusts(c.peer)
	c.isPeerForwarded = true
	return nil
}
