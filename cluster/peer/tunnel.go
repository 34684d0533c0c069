package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/socket"
)

// A tunnel leads through a relay to the peer port of a third node. The relay only copies bytes, and the two ends have their
// own handshake over it: so it can neither read, forge nor repeat a request, and lends nobody its identity.
//
//	request:  length u8 | the third node's name
//	answer:   one byte, once the relay has connected; otherwise it hangs up

// route is how a stream reaches its node: at an address, or through a relay.
type route struct {
	addr, via string
	// seq becomes [Hello.Seq].
	seq uint64
}

// openTunnel returns a connection to a node's peer port that leads through a relay.
func (p *Port) openTunnel(ctx context.Context, via, node string) (net.Conn, error) {
	s, err := p.Dial(ctx, via, tunnel)
	if err != nil {
		return nil, fmt.Errorf("cannot reach the relay %s: %v", via, err) // what the relay refuses must not count as the node's word
	}

	stop := context.AfterFunc(ctx, s.Discard)
	_, err = s.Write(append([]byte{byte(len(node))}, node...))
	if err == nil {
		_, err = io.ReadFull(s, make([]byte, 1))
	}
	if !stop() || err != nil {
		s.Discard()
		return nil, fmt.Errorf("node %s does not relay to %s: %v", via, node, errors.Join(err, ctx.Err()))
	}
	return s, nil
}

// serveTunnel relays a stream until either end closes it.
func (p *Port) serveTunnel(s *Stream) {
	defer s.Discard()

	select {
	case p.tunnels <- struct{}{}:
		defer func() { <-p.tunnels }()
	default:
		return
	}

	far, err := p.connectTunnel(s)
	if err != nil {
		p.log.Debug("cannot relay", "peer", s.Peer.From, "error", err)
		return
	}

	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = io.Copy(s, far) // both ends learn of an error by the end of their streams
		s.Discard()
	}()
	// With a write that hangs, the caller's hang-up would go unseen, and its requests would arrive when the link heals.
	_, _ = io.Copy((&Stream{Conn: far}).Moving(p.silence(s.Peer.From)), s)
	discard(far)
	<-done
}

// connectTunnel connects to the node that a tunnel names. The address is this node's own knowledge, never the caller's word.
func (p *Port) connectTunnel(s *Stream) (net.Conn, error) {
	if err := s.SetDeadline(time.Now().Add(longestHandshake)); err != nil {
		return nil, err
	}

	var length [1]byte
	if _, err := io.ReadFull(s, length[:]); err != nil {
		return nil, err
	}
	name := make([]byte, length[0])
	if _, err := io.ReadFull(s, name); err != nil {
		return nil, err
	}

	node := string(name)
	addr, known := p.cfg.Members.Addr(node)
	if !known || node == p.cfg.Name {
		return nil, fmt.Errorf("%q is not another member", node)
	}

	raw, err := p.connect(p.ctx, p.ctx, addr)
	if err != nil {
		return nil, err
	}
	socket.ResetOnClose(raw)
	far := p.conns.track(raw, tunnel, false)
	if far == nil {
		return nil, net.ErrClosed
	}

	if _, err = s.Write([]byte{helloOK}); err == nil {
		err = s.SetDeadline(time.Time{})
	}
	if err != nil {
		discard(far)
		return nil, err
	}
	return far, nil
}
