package proxy

import (
	"maps"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
)

// bucket limits a rate by the generic cell rate algorithm (ITU-T I.371): one
// word holds the time at which the bucket would be full again. The zero value
// is ready. It allows a burst of one second's worth.
type bucket struct{ full atomic.Int64 }

// take takes one request from the bucket, or tells how long to wait for the next.
func (b *bucket) take(now time.Duration, perSecond int) (wait time.Duration, ok bool) {
	return b.takeWithin(now, perSecond, time.Second)
}

// takeWithin is take with a burst of another time's worth.
func (b *bucket) takeWithin(now time.Duration, perSecond int, burst time.Duration) (wait time.Duration, ok bool) {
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

// clientLimits counts the requests and connections of each client.
type clientLimits struct {
	mu      sync.Mutex
	clients map[netip.Addr]*clientState
	swept   time.Duration
}

type clientState struct {
	rate  bucket
	conns int
	seen  time.Duration
}

// sweepEvery is the time between removals of clients that are not heard of.
const sweepEvery = 10 * time.Second

// clientKey returns the address that a client's limits are counted by. For IPv6 that is its
// network of 64 bits: one machine has all addresses of it (RFC 4291, 2.5.1), and could
// be a new client with each request.
func clientKey(a netip.Addr) netip.Addr {
	if !a.Is6() || a.Is4In6() {
		return a.Unmap()
	}
	net, _ := a.WithZone("").Prefix(64) // never fails for an IPv6 address
	return net.Addr()
}

// of returns the counts of a client. When there are too many clients, a new one gets
// counts that are not kept: a flood of addresses must not make the proxy refuse everybody.
func (l *clientLimits) of(a netip.Addr, now time.Duration) *clientState {
	a = clientKey(a)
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

// take counts a request against the client's rate. It reports whether the rate allows
// it, and otherwise after how long the next one may come.
func (l *clientLimits) take(a netip.Addr, now time.Duration, perSecond int) (wait time.Duration, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.of(a, now).rate.take(now, perSecond)
}

// open asks for one more connection of a client.
func (l *clientLimits) open(a netip.Addr, now time.Duration, limit int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.of(a, now)
	if c.conns >= limit {
		return false
	}
	c.conns++
	return true
}

// close ends a connection that open has counted.
func (l *clientLimits) close(a netip.Addr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.clients[clientKey(a)]; c != nil && c.conns > 0 {
		c.conns--
	}
}

// connQuota is the service whose connection limits a client's connection counts towards. A
// stream of HTTP/2 counts as a connection for as long as its request takes.
type connQuota struct {
	of     *service   // whose limits
	client netip.Addr // and those of this client there, if it is valid
}

// take makes the connection count towards a service and a client, in the place of those before. It
// reports whether the service's limits allow that.
func (q *connQuota) take(t *target, client netip.Addr, now time.Duration) bool {
	limits := &t.spec.Limits
	if q.of != t.service {
		q.give()
		if n := t.conns.Add(1); limits.MaxConnections > 0 && n > int64(limits.MaxConnections) {
			t.conns.Add(-1)
			return false
		}
		q.of = t.service
	}

	if limits.MaxConnectionsPerClient > 0 && q.client != client {
		q.giveClient()
		if !t.clients.open(client, now, limits.MaxConnectionsPerClient) {
			q.give()
			return false
		}
		q.client = client
	}
	return true
}

// giveClient stops counting the connection towards its client.
func (q *connQuota) giveClient() {
	if q.client.IsValid() {
		q.of.clients.close(q.client)
		q.client = netip.Addr{}
	}
}

// give stops counting the connection.
func (q *connQuota) give() {
	if q.of != nil {
		q.giveClient()
		q.of.conns.Add(-1)
		q.of = nil
	}
}

// admit applies the service's limits to a request. If they refuse it, it returns the answer.
// The client's own rate comes first: what that refuses must not use up the rate of all.
func admit(t *target, client netip.Addr, req *http1.Request, now time.Duration) (problem, bool) {
	limits := &t.spec.Limits
	wait, ok := time.Duration(0), true
	if limits.RequestsPerSecondPerClient != 0 {
		wait, ok = t.clients.take(client, now, limits.RequestsPerSecondPerClient)
	}
	if ok && limits.RequestsPerSecond != 0 {
		wait, ok = t.rate.take(now, limits.RequestsPerSecond)
	}
	if !ok {
		t.events.rateLimited.Add(1)
		return problem{status: http.StatusTooManyRequests, code: "exhausted", message: "the service's rate limit is exceeded", retryAfter: wait}, true
	}
	if limits.MaxBodyMiB > 0 && req.Body == http1.BodyLength && req.Length > int64(limits.MaxBodyMiB)<<20 {
		t.events.tooLarge.Add(1)
		return problem{status: http.StatusRequestEntityTooLarge, code: "too_large", message: "the request body exceeds the service's size limit"}, true
	}
	return problem{}, false
}
