package connlimit

import (
	"container/list"
	"net"
	"net/netip"
	"sync/atomic"
	"time"
)

// Conn is a connection with a place. It is evictable unless it is authenticated or held. SetAuthenticated and Hold
// do nothing on a nil Conn.
type Conn struct {
	net.Conn
	limiter *Limiter
	client  netip.Prefix

	// isAuthenticated is written under the limiter's lock, which also guards the other fields.
	isAuthenticated atomic.Bool
	holds           int
	isClosed        bool
	// entry is its place among the [candidates], and since is when it got that; nil while it is not evictable.
	entry *list.Element
	since time.Time
}

// Of returns the Conn below wrappers that have a NetConn method, as TLS does; nil if there is none.
func Of(c net.Conn) *Conn {
	for {
		switch layer := c.(type) {
		case *Conn:
			return layer
		case interface{ NetConn() net.Conn }:
			c = layer.NetConn()
		default:
			return nil
		}
	}
}

// SetAuthenticated says whether the client has valid credentials. Repeating the present value takes no lock.
func (c *Conn) SetAuthenticated(is bool) {
	if c != nil && c.isAuthenticated.Load() != is {
		c.change(func() { c.isAuthenticated.Store(is) })
	}
}

// Hold protects the connection until release is called, for work that was admitted without credentials.
func (c *Conn) Hold() (release func()) {
	if c == nil {
		return func() {}
	}

	c.change(func() { c.holds++ })
	return func() { c.change(func() { c.holds-- }) }
}

// Close closes the connection and frees its place.
func (c *Conn) Close() error {
	err := c.Conn.Close()
	c.change(func() {
		if !c.isClosed {
			c.isClosed = true
			c.limiter.open--
			c.limiter.wake()
		}
	})
	return err
}

// change edits the connection under the limiter's lock, and updates the candidates.
func (c *Conn) change(edit func()) {
	l := c.limiter
	l.mu.Lock()
	defer l.mu.Unlock()
	edit()

	isEvictable := !c.isClosed && !c.isAuthenticated.Load() && c.holds == 0
	switch {
	case isEvictable && c.entry == nil:
		l.evictable.add(c)
		l.wake()
	case !isEvictable && c.entry != nil:
		l.evictable.remove(c)
	}
}
