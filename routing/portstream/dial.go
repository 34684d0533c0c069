package portstream

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/pacelinehq/paceline/fsm"
)

// maxHandshakes bounds the handshakes under way to one node. A client without keep-alive causes one for each request,
// and a node that has too many at once drops the oldest, which may be Raft's.
const maxHandshakes = 4

var errTooMany = errors.New("this node has too many connections to undeclared ports")

// Dial connects to a port that an instance lists. The connection outlasts ctx. An error of kind [fsm.Unavailable] says
// that the other instances of that node cannot be reached either.
func (s *Streams) Dial(ctx context.Context, i *fsm.Instance, port int) (*net.TCPConn, error) {
	if i.Node == s.cfg.Node {
		return s.cfg.DialInstance(ctx, i.ID, port)
	}

	if !s.acquire(&s.dialled, "") {
		return nil, errTooMany
	}
	conn, err := s.dialRemote(ctx, i.Node, request{Instance: i.ID, Port: port})
	if err != nil {
		s.release(&s.dialled, "")
	}
	return conn, err
}

// dialRemote returns a socket whose bytes are carried to another node. The stream's end releases its count.
func (s *Streams) dialRemote(ctx context.Context, node string, req request) (*net.TCPConn, error) {
	stream, err := s.handshake(ctx, node)
	if err != nil {
		return nil, err
	}

	var own, other *net.TCPConn
	err = ask(ctx, stream, req)
	if err == nil {
		own, other, err = loopbackPair(ctx)
	}
	if err != nil {
		_ = stream.Close()
		return nil, err
	}

	link := newLink(own, stream)
	isStarted := s.tasks.Go(func() {
		defer s.release(&s.dialled, "")
		link.carry(s.life)
	})
	if !isStarted {
		link.abort()
		_ = other.Close()
		return nil, net.ErrClosed
	}
	return other, nil
}

// handshake opens a stream to a node when it is this caller's turn.
func (s *Streams) handshake(ctx context.Context, node string) (net.Conn, error) {
	stored, _ := s.handshakes.LoadOrStore(node, make(chan struct{}, maxHandshakes))
	turns := stored.(chan struct{})

	select {
	case turns <- struct{}{}:
		defer func() { <-turns }()
		return s.cfg.Cluster.DialPortStream(ctx, node)
	case <-ctx.Done():
		return nil, fsm.Errorf(fsm.Unavailable, "node", node, "is busy with other connections: %v", ctx.Err())
	}
}

// ask sends a request, and waits until the container has accepted.
func ask(ctx context.Context, stream net.Conn, req request) error {
	stop := context.AfterFunc(ctx, func() { _ = stream.Close() })

	err := json.NewEncoder(stream).Encode(req)
	if err == nil {
		_, err = io.ReadFull(stream, make([]byte, 1))
	}

	if !stop() {
		return ctx.Err()
	}
	if err != nil {
		return fmt.Errorf("the node of instance %s has refused port %d: %w", req.Instance, req.Port, err)
	}
	return nil
}

// loopbackPair returns the two ends of a new TCP connection. A Unix socket would not do: relays of earlier releases
// accept only TCP, and only TCP has a reset.
func loopbackPair(ctx context.Context) (own, other *net.TCPConn, _ error) {
	l, err := listenOnLoopback()
	if err != nil {
		return nil, nil, err
	}
	defer l.Close() //nolint:errcheck // its connection stays open
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()

	return pairAt(ctx, l)
}

func listenOnLoopback() (*net.TCPListener, error) {
	return net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
}

// pairAt is loopbackPair with a listener that nobody else accepts from meanwhile.
func pairAt(ctx context.Context, l *net.TCPListener) (own, other *net.TCPConn, _ error) {
	dialled, err := new(net.Dialer).DialContext(ctx, "tcp4", l.Addr().String())
	if err != nil {
		return nil, nil, err
	}

	for {
		accepted, err := l.AcceptTCP()
		if err != nil {
			_ = dialled.Close()
			return nil, nil, err
		}
		if accepted.RemoteAddr().String() == dialled.LocalAddr().String() {
			return accepted, dialled.(*net.TCPConn), nil
		}
		_ = accepted.Close() // another program of this machine was faster
	}
}
