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
	deniedUnlinked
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
	deniedUnlinked:    "unlinked",
}

// deny counts a refused request, and returns its response with the service's error page.
func (t *target) deny(why denial, a problem.Response) *problem.Response {
	t.events.denied[why].Add(1)
	t.events.failed[a.Cause].Add(1)
	t.stats.count(a.Status, 0)
	if a.Status < http.StatusInternalServerError {
		t.events.ownResponses.Add(1)
	}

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

	if c.unlinked != "" {
		return t.denyUnlinked(c.unlinked)
	}
	if !c.at.kind.isLocal() && (t.hasGate || pl.guarded != nil) {
		if own := c.gate(pl, t, w); own != nil {
			return own
		}
	}

	isExempt := c.at.kind == kindKeys // a call between keys serves a request that the limits have admitted
	if t.stamp.maintenance != nil {
		if isExempt || t.isWithinRates(client, now) { // a forecast needs a history without a gap
			t.arrivals.Add(1)
		}
		return t.denyForMaintenance()
	}
	if len(t.spec.PathPrefix) > len("/") && routing.HasDotSegment(req.Path) {
		return t.deny(deniedOther, problem.Response{Status: http.StatusBadRequest, Code: "invalid",
			Message: "the path contains a . or .. segment, which could escape the service's path prefix"})
	}
	if !isExempt {
		if own := t.checkLimits(quota, client, req, now); own != nil {
			return own
		}
	}

	t.arrivals.Add(1) // replyError retracts it if the request turns out to be invalid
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
		if c.needsHTTPS(t, req) { // at the path of a challenge; a browser would send the password in the clear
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

// denyForMaintenance returns the response of a service in maintenance. It is intended, so it counts neither as a request nor
// as a failure: rollouts, alerts and policies read those.
func (t *target) denyForMaintenance() *problem.Response {
	m := t.stamp.maintenance
	t.events.denied[deniedMaintenance].Add(1)
	return &problem.Response{Status: http.StatusServiceUnavailable, Code: problem.CodeMaintenance,
		Message: "the service is down for maintenance", RetryAfter: m.RetryAfterOrDefault(), Page: cmp.Or(m.Page, t.spec.ErrorPage)}
}

// checkLimits applies the service's limits. It returns the refusal, or nil. A client's own limits come first, so that its
// excess neither uses up the limits of all clients nor counts as load.
func (t *target) checkLimits(quota *connQuota, client netip.Addr, req *http1.Request, now time.Duration) *problem.Response {
	if !quota.takeClient(t, client, now) {
		return t.denyConnection()
	}
	if wait, ok := t.takeClientRate(client, now); !ok {
		return t.denyRate(wait)
	}

	if !quota.takeService(t) {
		t.arrivals.Add(1) // slow instances fill this limit
		return t.denyConnection()
	}
	if wait, ok := t.takeServiceRate(now); !ok {
		return t.denyRate(wait)
	}

	if limits := &t.spec.Limits; limits.MaxBodyMiB > 0 && req.Body == http1.BodyLength && req.Length > int64(limits.MaxBodyMiB)<<20 {
		return t.deny(deniedBodySize, problem.Response{Status: http.StatusRequestEntityTooLarge, Code: "too_large",
			Message: "the request body exceeds the service's size limit"})
	}
	return nil
}

func (t *target) denyConnection() *problem.Response {
	return t.deny(deniedConnections, problem.Response{Status: http.StatusServiceUnavailable, Code: "exhausted", Cause: problem.CauseConnectionLimit,
		Message: "the service has reached its connection limit", RetryAfter: time.Second, Close: true})
}

func (t *target) denyRate(wait time.Duration) *problem.Response {
	return t.deny(deniedRate, problem.Response{Status: http.StatusTooManyRequests, Code: "exhausted",
		Message: "the service's rate limit is exceeded", RetryAfter: wait})
}

// isWithinRates counts a request against its client's rate, and then against the service's. It reports whether both allow it.
func (t *target) isWithinRates(client netip.Addr, now time.Duration) bool {
	_, ok := t.takeClientRate(client, now)
	if ok {
		_, ok = t.takeServiceRate(now)
	}
	return ok
}

// takeClientRate counts a request against its client's rate, or counts it as limited and returns how long to wait for the next.
func (t *target) takeClientRate(client netip.Addr, now time.Duration) (wait time.Duration, ok bool) {
	limit := t.spec.Limits.RequestsPerSecondPerClient
	if limit == 0 {
		return 0, true
	}

	if wait, ok = t.clients.Take(client, now, limit); !ok {
		t.limited.Add(1)
	}
	return wait, ok
}

// takeServiceRate is [target.takeClientRate] for the rate of all clients, which does not rise with the group's size either.
func (t *target) takeServiceRate(now time.Duration) (wait time.Duration, ok bool) {
	limit := t.spec.Limits.RequestsPerSecond
	if limit == 0 {
		return 0, true
	}

	if wait, ok = t.rate.Take(now, limit); !ok {
		t.limited.Add(1)
	}
	return wait, ok
}

// connQuota is the service whose connection limits a client's connection counts towards. A
// stream of HTTP/2 counts as a connection for as long as its request takes.
type connQuota struct {
	of        *service   // whose limits
	client    netip.Addr // and those of this client there, if it is valid
	isCounted bool       // in of.conns
}

// takeClient makes the connection count towards a client of a service, in the place of those before. It reports whether the
// client's limit allows that, and counts a refusal as limited.
func (q *connQuota) takeClient(t *target, client netip.Addr, now time.Duration) bool {
	if q.of != t.service {
		q.give()
		q.of = t.service
	}

	if limit := t.spec.Limits.MaxConnectionsPerClient; limit > 0 && q.client != client {
		q.giveClient()
		if !t.clients.Open(client, now, limit) {
			q.give()
			t.limited.Add(1)
			return false
		}
		q.client = client
	}
	return true
}

// takeService makes the connection count towards the service, after [connQuota.takeClient]. It reports whether the service's
// limit allows that.
func (q *connQuota) takeService(t *target) bool {
	if q.isCounted {
		return true
	}

	q.isCounted = true
	if n, limit := t.conns.Add(1), t.spec.Limits.MaxConnections; limit > 0 && n > int64(limit) {
		q.give()
		return false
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
	q.giveClient()
	if q.isCounted {
		q.of.conns.Add(-1)
	}
	*q = connQuota{}
}
