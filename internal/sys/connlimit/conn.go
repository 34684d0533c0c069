package connlimit

import (
	"container/list"
	"crypto/tls"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/fairlimit"
)

// Conn is a connection with a place. It is evictable unless it is authenticated or held. SetAuthenticated, Hold and
// WasAuthenticated may be called on a nil Conn.
type Conn struct {
	net.Conn
	limiter *Limiter
	client  netip.Prefix

	// isAuthenticated is written under the limiter's lock, which also guards the other fields.
	isAuthenticated atomic.Bool
	holds           int
	isClosed        bool
	// holder has claimed the connection; zero for nobody.
	holder           fairlimit.Holder
	wasAuthenticated bool
	// entry is its place among the [candidates], and since is when it got that; nil while it is not evictable.
	entry *list.Element
	since time.Time
}

// Wrapper is a connection around another one.
type Wrapper interface{ NetConn() net.Conn }

var _ Wrapper = (*tls.Conn)(nil)

// Of returns the Conn below any number of [Wrapper]s; nil if there is none.
func Of(c net.Conn) *Conn {
	for {
		switch layer := c.(type) {
		case *Conn:
			return layer
		case Wrapper:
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

// WasAuthenticated reports whether the client has ever had valid credentials on this connection.
func (c *Conn) WasAuthenticated() bool {
	if c == nil {
		return false
	}

	c.limiter.mu.Lock()
	defer c.limiter.mu.Unlock()
	return c.wasAuthenticated
}

// Hold protects the connection until release is called, and charges it to a holder, in place of an earlier one. It does
// neither if the holder has too many, and the caller should then close the connection.
//
// The charge ends with the last hold, unless the client has ever authenticated. Then it lasts while the connection is
// open, or a client could keep any number within their grace by sending its token only now and then.
func (c *Conn) Hold(h fairlimit.Holder) (release func(), isGranted bool) {
	if c == nil {
		return func() {}, true
	}

	c.change(func() {
		isGranted = c.claim(h)
		if isGranted {
			c.holds++
		}
	})
	if !isGranted {
		return nil, false
	}
	return func() { c.change(func() { c.holds-- }) }, true
}

// claim moves the charge to a holder, unless it has too many. The limiter's lock is held.
func (c *Conn) claim(h fairlimit.Holder) (isGranted bool) {
	if c.holder == h {
		return true
	}
	if !c.limiter.claims.Take(h) {
		return false
	}

	c.dropClaim()
	c.holder = h
	return true
}

// dropClaim ends the charge, if there is one. The limiter's lock is held.
func (c *Conn) dropClaim() {
	if c.holder != (fairlimit.Holder{}) {
		c.limiter.claims.Release(c.holder)
		c.holder = fairlimit.Holder{}
	}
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

// change edits the connection under the limiter's lock, and updates its charge and the candidates.
func (c *Conn) change(edit func()) {
	l := c.limiter
	l.mu.Lock()
	defer l.mu.Unlock()
	edit()

	c.wasAuthenticated = c.wasAuthenticated || c.isAuthenticated.Load()
	if c.isClosed || (c.holds == 0 && !c.wasAuthenticated) {
		c.dropClaim()
	}

	isEvictable := !c.isClosed && !c.isAuthenticated.Load() && c.holds == 0
	switch {
	case isEvictable && c.entry == nil:
		l.evictable.add(c)
		l.wake()
	case !isEvictable && c.entry != nil:
		l.evictable.remove(c)
	}
}
