package proxy

import "net"

// handshakeGate is a connection below its TLS. During the handshake it charges what the client sends, and takes a turn
// for the computing between a read and the next read or write. So a crowd of handshakes leaves a processor to Raft.
type handshakeGate struct {
	net.Conn
	c       *conn
	isOpen  bool // the handshake is over
	hasTurn bool
	hasRead bool
}

// Read implements [net.Conn].
func (g *handshakeGate) Read(b []byte) (int, error) {
	if g.isOpen {
		return g.Conn.Read(b)
	}

	g.endTurn()
	n, err := g.Conn.Read(b)
	if err != nil {
		return n, err
	}

	g.c.chargeHead(n)
	if !g.hasRead {
		g.hasRead = true
		g.c.claim.Charge(memory(tlsBytes))
	}

	g.hasTurn = g.awaitTurn()
	if !g.hasTurn {
		return 0, net.ErrClosed
	}
	return n, nil
}

// awaitTurn reports false if the connection is shed first.
func (g *handshakeGate) awaitTurn() bool {
	turns := g.c.p.handshakeTurns
	select {
	case turns <- struct{}{}:
		return true
	default:
	}

	shed := make(chan struct{})
	g.c.claim.Watch(closerFunc(func() { close(shed) }))
	defer g.c.claim.Watch(nil)
	select {
	case turns <- struct{}{}:
		return true
	case <-shed:
		return false
	}
}

// Write implements [net.Conn].
func (g *handshakeGate) Write(b []byte) (int, error) {
	g.endTurn()
	return g.Conn.Write(b)
}

// open ends the handshake.
func (g *handshakeGate) open() {
	g.endTurn()
	g.isOpen = true
}

func (g *handshakeGate) endTurn() {
	if g.hasTurn {
		g.hasTurn = false
		<-g.c.p.handshakeTurns
	}
}
