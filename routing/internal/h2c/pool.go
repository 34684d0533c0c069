package h2c

import (
	"context"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/socket"
	"github.com/pacelinehq/paceline/routing/internal/frames"
	"github.com/pacelinehq/paceline/routing/internal/header"
)

// Pool holds the HTTP/2 connections to one instance: one, and more only when its streams are used up.
// It is not an [http.Transport], which would repeat requests by rules of its own.
type Pool struct {
	mu      sync.Mutex
	conns   []*conn
	opening *pendingDial // nil while no connection is being made
	gone    bool         // the instance has left the plan; connections are closed after their last call
}

// conn is one connection of a pool, whose lock guards the fields.
type conn struct {
	*http.ClientConn
	socket    net.Conn
	calls     int
	idleSince time.Duration
}

// pendingDial is a connection that is being made. All who need one wait for it and share its error.
type pendingDial struct {
	done chan struct{}
	err  error
}

// reserveStream returns a connection with a stream reserved for one call, and whether it has made that
// connection. The caller gives it back with [Pool.release].
func (i *Instance) reserveStream() (c *conn, isNew bool, err error) {
	for {
		c, dial, isOwn := i.Pool.reserve()
		switch {
		case c != nil:
			return c, false, nil
		case isOwn:
			c, err := i.connect()
			return i.Pool.add(c, err), true, err
		}

		<-dial.done
		if dial.err != nil {
			return nil, false, dial.err
		}
	}
}

// connect opens a connection that speaks HTTP/2 without TLS.
func (i *Instance) connect() (c *conn, err error) {
	c = &conn{}
	dial := i.Dial // the connection must not keep i, which is part of its first call
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	transport := &http.Transport{
		Protocols: &protocols, DisableCompression: true, MaxResponseHeaderBytes: header.MaxHead,
		HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: frames.StreamWindow, WriteByteTimeout: i.WriteTimeout},
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			nc, err := dial(ctx)
			c.socket = nc
			return nc, err
		},
	}
	c.ClientConn, err = transport.NewClientConn(i.Life, "http", i.Addr)
	return c, err
}

// reserve returns a connection with a reserved stream, or else the dial to wait for. With isOwn, the
// caller has to make that connection and report it to add.
func (p *Pool) reserve() (c *conn, dial *pendingDial, isOwn bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, c := range p.conns {
		if c.Reserve() == nil {
			c.calls++
			return c, nil, false
		}
	}

	if p.opening == nil {
		p.opening = &pendingDial{done: make(chan struct{})}
		isOwn = true
	}
	return nil, p.opening, isOwn
}

// add ends the dial under way. It returns the new connection with one call counted, or nil after an error.
func (p *Pool) add(c *conn, err error) *conn {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.opening.err = err
	close(p.opening.done)
	p.opening = nil
	if err != nil {
		return nil
	}

	_ = c.Reserve() // if the instance has closed it already, the call fails with that error
	c.calls = 1
	p.conns = append(p.conns, c)
	return c
}

// release ends a call.
func (p *Pool) release(c *conn, now time.Duration) {
	p.mu.Lock()
	c.calls--
	c.idleSince = now
	p.mu.Unlock()

	p.Expire(0)
}

// Expire closes the connections without calls that have ended, or have been idle since before a time.
func (p *Pool) Expire(before time.Duration) {
	var closing []*conn
	p.mu.Lock()
	p.conns = slices.DeleteFunc(p.conns, func(c *conn) bool {
		isOver := c.calls == 0 && (p.gone || c.idleSince < before || c.Err() != nil)
		if isOver {
			closing = append(closing, c)
		}
		return isOver
	})
	p.mu.Unlock()

	for _, c := range closing {
		_ = c.Close()
	}
}

// Reset resets all connections, which fails their calls.
func (p *Pool) Reset() {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, c := range p.conns {
		socket.ResetOnClose(c.socket)
		_ = c.socket.Close()
	}
}

// Retire closes each connection as soon as it has no calls.
func (p *Pool) Retire() {
	p.mu.Lock()
	p.gone = true
	p.mu.Unlock()

	p.Expire(0)
}
