package proxy

import (
	"cmp"
	"net/http"
	"net/netip"
	"time"

	"github.com/pacelinehq/paceline/routing"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/problem"
)

// denial is a reason for which a service refuses a request. To add one, give it a constant and an event here, and
// return [target.deny] from a check below.
type denial uint8

const (
	deniedOther denial = iota // has no event
	deniedAddress
	deniedPassword
	deniedMaintenance
	deniedConnections
	deniedRate
	deniedBodySize
	numDenials
)

// denialEvents has the label of each reason in paceline_proxy_events_total.
var denialEvents = [numDenials]string{
	deniedAddress:     "address_denied",
	deniedPassword:    "unauthenticated",
	deniedMaintenance: "maintenance",
	deniedConnections: "connection_limited",
	deniedRate:        "rate_limited",
	deniedBodySize:    "body_too_large",
}

// deny counts a refused request, and returns its response with the service's error page.
func (t *target) deny(why denial, a problem.Response) *problem.Response {
	t.events.denied[why].Add(1)
	t.events.failed[a.Cause].Add(1)
	t.stats.count(a.Status, 0)
	a.Page = t.spec.ErrorPage
	return &a
}

// admit applies the rules and limits of the service that a request has matched. It begins the exchange w.x and returns
// nil, or else returns the refusal.
func (c *party) admit(pl *plan, to downstream, w *work, quota *connQuota) *problem.Response {
	t, req, now := w.visit.t, &w.req, w.visit.began
	c.completeRequest(req)
	client := c.clientOf(req)
	claim := to.assign(t, client)
	if c.proto == "https" {
		w.hsts = t.hsts
	}

	if !c.at.kind.isLocal() && (t.hasGate || pl.guarded != nil) {
		if own := c.gate(pl, t, w); own != nil {
			return own
		}
	}

	t.arrivals.Add(1) // what is refused from here on is demand
	if own := t.checkRequest(req); own != nil {
		return own
	}
	if c.at.kind != kindKeys { // a call between keys serves a request that the limits have admitted
		if own := t.checkLimits(quota, client, req, now); own != nil {
			return own
		}
	}
	if !claim.Take(requestCost(req)) {
		return t.deny(deniedOther, overloaded())
	}

	t.budget.Earn(t.spec.Retry.BudgetPercent)
	t.stats.inflight.Add(1)
	x := &w.x // empty, see work.forget
	x.to, x.watched, x.w, x.began, x.claim = to, to, w, now, claim
	x.shard.prefix = w.visit.prefix
	x.begin(c, t, req, client, now)
	c.requests.begun.Add(1)
	return nil
}

// gate applies a service's access rules and canonical host to a request of a public listener. It returns the refusal, or nil.
func (c *party) gate(pl *plan, t *target, w *work) *problem.Response {
	req := &w.req
	if why := c.whyDenied(t, req.Fields); why != "" {
		return t.deny(deniedAddress, problem.Response{Status: http.StatusForbidden, Code: "forbidden", Message: why})
	}
	if pl.guarded != nil && c.evadesPrefix(pl, t, req) {
		return t.deny(deniedOther, problem.Response{Status: http.StatusBadRequest, Code: "invalid",
			Message: "the path may be another spelling of a prefix that has access rules"})
	}
	if host := t.spec.CanonicalHost; host != "" && routing.HostName(req.Host) != host {
		return t.deny(deniedOther, c.redirectToHost(req, host))
	}

	if t.logins != nil {
		if t.spec.HasHTTPS() && !t.spec.HTTPS.AllowHTTP && !c.isSecure(req) { // a browser would send the password in the clear
			return t.deny(deniedOther, problem.Response{Status: http.StatusForbidden, Code: "forbidden",
				Message: "the service asks for a password only over HTTPS"})
		}

		user, own := t.logins.Authenticate(c.guesser(req.Fields), http1.Lookup(req.Fields, "Authorization"))
		if own.Status != 0 {
			return t.deny(deniedPassword, own)
		}
		w.visit.user = user
		header.Drop(req.Fields, "Authorization", userField)
	}

	if t.spec.StripPathPrefix {
		w.visit.prefix = prefixLength(req.Path, t.spec.PathPrefix)
		header.Drop(req.Fields, prefixField)
	}
	return nil
}

// checkRequest applies the rules that hold on every listener. It returns the refusal, or nil.
func (t *target) checkRequest(req *http1.Request) *problem.Response {
	if m := t.stamp.maintenance; m != nil {
		// This response is intended, so it counts neither as a request nor as a failure: rollouts, alerts and policies read those.
		t.events.denied[deniedMaintenance].Add(1)
		return &problem.Response{Status: http.StatusServiceUnavailable, Code: problem.CodeMaintenance,
			Message: "the service is down for maintenance", RetryAfter: m.RetryAfterOrDefault(), Page: cmp.Or(m.Page, t.spec.ErrorPage)}
	}
	if len(t.spec.PathPrefix) > len("/") && routing.HasDotSegment(req.Path) {
		return t.deny(deniedOther, problem.Response{Status: http.StatusBadRequest, Code: "invalid",
			Message: "the path contains a . or .. segment, which could escape the service's path prefix"})
	}
	return nil
}

// checkLimits applies the service's limits. It returns the refusal, or nil.
func (t *target) checkLimits(quota *connQuota, client netip.Addr, req *http1.Request, now time.Duration) *problem.Response {
	if !quota.take(t, client, now) {
		return t.deny(deniedConnections, problem.Response{Status: http.StatusServiceUnavailable, Code: "exhausted", Cause: problem.CauseConnectionLimit,
			Message: "the service has reached its connection limit", RetryAfter: time.Second, Close: true})
	}

	if wait, ok := t.takeRate(client, now); !ok {
		return t.deny(deniedRate, problem.Response{Status: http.StatusTooManyRequests, Code: "exhausted",
			Message: "the service's rate limit is exceeded", RetryAfter: wait})
	}

	if limits := &t.spec.Limits; limits.MaxBodyMiB > 0 && req.Body == http1.BodyLength && req.Length > int64(limits.MaxBodyMiB)<<20 {
		return t.deny(deniedBodySize, problem.Response{Status: http.StatusRequestEntityTooLarge, Code: "too_large",
			Message: "the request body exceeds the service's size limit"})
	}
	return nil
}

// takeRate counts a request against the service's rates, or returns how long to wait for the next. The client's own rate comes
// first, so that its excess does not use up the rate of all clients.
func (t *target) takeRate(client netip.Addr, now time.Duration) (wait time.Duration, ok bool) {
	limits, ok := &t.spec.Limits, true
	if limits.RequestsPerSecondPerClient != 0 {
		wait, ok = t.clients.Take(client, now, limits.RequestsPerSecondPerClient)
	}
	if ok && limits.RequestsPerSecond != 0 {
		wait, ok = t.rate.Take(now, limits.RequestsPerSecond)
	}
	return wait, ok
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
