package proxy

import (
	"net/http"
	"net/netip"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/problem"
)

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
		if !t.clients.Open(client, now, limits.MaxConnectionsPerClient) {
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
		q.of.clients.Close(q.client)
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
func admit(t *target, client netip.Addr, req *http1.Request, now time.Duration) (problem.Response, bool) {
	limits := &t.spec.Limits
	wait, ok := time.Duration(0), true
	if limits.RequestsPerSecondPerClient != 0 {
		wait, ok = t.clients.Take(client, now, limits.RequestsPerSecondPerClient)
	}
	if ok && limits.RequestsPerSecond != 0 {
		wait, ok = t.rate.Take(now, limits.RequestsPerSecond)
	}
	if !ok {
		t.events.rateLimited.Add(1)
		return problem.Response{Status: http.StatusTooManyRequests, Code: "exhausted", Message: "the service's rate limit is exceeded", RetryAfter: wait}, true
	}
	if limits.MaxBodyMiB > 0 && req.Body == http1.BodyLength && req.Length > int64(limits.MaxBodyMiB)<<20 {
		t.events.tooLarge.Add(1)
		return problem.Response{Status: http.StatusRequestEntityTooLarge, Code: "too_large", Message: "the request body exceeds the service's size limit"}, true
	}
	return problem.Response{}, false
}
