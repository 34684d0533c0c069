// Package throttle limits rates and the connections of each client, and queues the requests that wait for an instance.
package throttle

import (
	"maps"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

// Bucket limits a rate by the generic cell rate algorithm (ITU-T I.371): one
// word holds the time at which the bucket would be full again. The zero value
// is ready. It allows a burst of one second's worth.
type Bucket struct{ full atomic.Int64 }

// Take takes one request from the bucket, or returns how long to wait for the next.
func (b *Bucket) Take(now time.Duration, perSecond int) (wait time.Duration, ok bool) {
	return b.TakeWithin(now, perSecond, time.Second)
}

// TakeWithin is [Bucket.Take] with a burst of another length.
func (b *Bucket) TakeWithin(now time.Duration, perSecond int, burst time.Duration) (wait time.Duration, ok bool) {
	interval := int64(time.Second) / int64(perSecond)
	for {
		old := b.full.Load()
		next := max(old, int64(now)) + interval
		if over := next - int64(now) - int64(burst); over > 0 {
			return time.Duration(over), false
		}
		if b.full.CompareAndSwap(old, next) {
			return 0, true
		}
	}
}

const (
	// maxClients bounds the clients that are remembered.
	maxClients = 65536
)

// sweepEvery is the time between removals of inactive clients.
const sweepEvery = 10 * time.Second

// Clients counts the requests and connections of each client.
type Clients struct {
	mu      sync.Mutex
	clients map[netip.Addr]*clientState
	swept   time.Duration
}

type clientState struct {
	rate  Bucket
	conns int
	seen  time.Duration
}

// ClientKey returns the address that a client's limits are counted by. For IPv6 that is its
// network of 64 bits: one machine has all addresses of it (RFC 4291, 2.5.1), and could
// be a new client with each request.
func ClientKey(a netip.Addr) netip.Addr {
	if !a.Is6() || a.Is4In6() {
		return a.Unmap()
	}
	net, _ := a.WithZone("").Prefix(64) // never fails for an IPv6 address
	return net.Addr()
}

// of returns the counts of a client. When there are too many clients, a new one gets
// counts that are not kept: a flood of addresses must not make the proxy refuse everybody.
func (l *Clients) of(a netip.Addr, now time.Duration) *clientState {
	a = ClientKey(a)
	if l.clients == nil {
		l.clients = map[netip.Addr]*clientState{}
	}
	if now-l.swept > sweepEvery {
		l.swept = now
		maps.DeleteFunc(l.clients, func(_ netip.Addr, c *clientState) bool { return c.conns == 0 && now-c.seen > sweepEvery })
	}
	c := l.clients[a]
	if c == nil {
		c = &clientState{}
		if len(l.clients) < maxClients {
			l.clients[a] = c
		}
	}
	c.seen = now
	return c
}

// Take counts a request against the client's rate. It reports whether the rate allows
// it, and otherwise after how long the next one may come.
func (l *Clients) Take(a netip.Addr, now time.Duration, perSecond int) (wait time.Duration, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.of(a, now).rate.Take(now, perSecond)
}

// Open counts one more connection of a client, and reports false if the client is at its limit.
func (l *Clients) Open(a netip.Addr, now time.Duration, limit int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.of(a, now)
	if c.conns >= limit {
		return false
	}
	c.conns++
	return true
}

// Close ends a connection that Open has counted.
func (l *Clients) Close(a netip.Addr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.clients[ClientKey(a)]; c != nil && c.conns > 0 {
		c.conns--
	}
}
