package proxy

import (
	"bytes"
	"net"
	"net/http"
	"net/netip"
	"time"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/routing"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/problem"
)

// dispatch finds the service of a request, checks its limits, and lets an exchange answer.
// It reports whether the client may send another request.
func (p *Proxy) dispatch(from *party, to downstream, w *work, quota *connQuota) bool {
	x, again := p.beginExchange(from, to, w, quota)
	if x == nil {
		return again
	}

	admittedBy := x.t // the exchange may go on with a later plan's
	again = x.run()
	if x.bodyCopy != nil {
		x.bodyCopy.close()
	}
	x.finish()
	admittedBy.stats.inflight.Add(-1)
	x.report()
	return again
}

// beginExchange admits a request. If it declines the request instead, it returns nil, and whether the client may send another.
// It is apart from dispatch because its stack frame is large: below it, each HTTP/2 stream would have to grow its stack.
func (p *Proxy) beginExchange(from *party, to downstream, w *work, quota *connQuota) (x *exchange, again bool) {
	req, now := &w.req, p.clock.Now()
	w.visit = visit{from: from, began: now}
	if m := string(req.Method); m == http.MethodConnect || m == http.MethodTrace {
		return nil, decline(to, w, nil, problem.Response{Status: http.StatusMethodNotAllowed, Code: "invalid", Message: "the proxy does not support this method"})
	}
	if !utf8.Valid(req.Target) { // an instance might decode an overlong form to "." or "/"
		p.stats.malformed.Add(1)
		return nil, decline(to, w, nil, problem.Response{Status: http.StatusBadRequest, Code: "invalid", Close: true,
			Message: "the request target is not valid UTF-8; percent-encode its non-ASCII bytes"})
	}
	pl := p.plans.current.Load()
	if string(req.Path) == ReadyPath {
		w.visit.from = nil // load balancers would fill the log
		return nil, decline(to, w, nil, p.readiness(p.plans.caughtUp(), from.at.kind))
	}
	var own problem.Response
	group, ok := from.route(pl, req, &own)
	if !ok && own.Status == 0 {
		pl = p.plans.caughtUp()
		group, ok = from.route(pl, req, &own)
	}
	if own.Status != 0 {
		w.visit.t = pl.targets[group]
		return nil, decline(to, w, nil, own)
	}
	if !ok {
		p.stats.unrouted.Add(1)
		return nil, decline(to, w, nil, pl.unrouted())
	}

	t := pl.targets[group]
	from.completeRequest(req)
	client := from.clientOf(req)
	claim := to.assign(t, client)
	if from.proto == "https" {
		w.hsts = t.hsts
	}
	w.visit.t = t
	if !from.at.kind.isLocal() && (t.hasGate || pl.guarded != nil) {
		if own, isOver := from.gate(pl, t, w); isOver {
			return nil, decline(to, w, t, own)
		}
	}

	t.arrivals.Add(1)
	if t.stamp.maintenance != nil {
		return nil, t.declineForMaintenance(to, w)
	}
	if len(t.spec.PathPrefix) > len("/") && routing.HasDotSegment(req.Path) {
		return nil, decline(to, w, t, problem.Response{Status: http.StatusBadRequest, Code: "invalid",
			Message: "the path contains a . or .. segment, which could escape the service's path prefix"})
	}
	isLimited := from.at.kind != kindKeys // a call between keys serves a request that the limits have admitted
	if isLimited && !quota.take(t, client, now) {
		t.events.connLimited.Add(1)
		return nil, decline(to, w, t, problem.Response{Status: http.StatusServiceUnavailable, Code: "exhausted", Cause: problem.CauseConnectionLimit,
			Message: "the service has reached its connection limit", RetryAfter: time.Second, Close: true})
	}
	if isLimited {
		if a, isOver := admit(t, client, req, now); isOver {
			return nil, decline(to, w, t, a)
		}
	}
	if !claim.Take(requestCost(req)) {
		return nil, decline(to, w, t, overloaded())
	}
	t.budget.Earn(t.spec.Retry.BudgetPercent)
	t.stats.inflight.Add(1)
	x = &w.x // empty, see work.forget
	x.to, x.w, x.began, x.claim = to, w, now, claim
	x.begin(from, t, req, client, now)
	from.requests.begun.Add(1)
	return x, false
}

// completeRequest adds what a routed request leaves implied.
func (c *party) completeRequest(req *http1.Request) {
	if req.Host == nil { // HTTP/1.0 needs none, but the instance gets HTTP/1.1 (RFC 9112, 3.3)
		req.Host = hostOf(c.local)
	}
	if c.trusted {
		req.Fields = header.WithXForwarded(req.Fields)
	}
}

// hostOf returns an address as the value of a Host field.
func hostOf(a net.Addr) []byte {
	port := 0
	if tcp, ok := a.(*net.TCPAddr); ok {
		port = tcp.Port
	}
	return netip.AddrPortFrom(addrOf(a).WithZone(""), uint16(port)).AppendTo(nil)
}

// clientOf returns the address of the user who sent a request. Behind trusted proxies it
// is the last address in X-Forwarded-For that is not one of them.
func (c *party) clientOf(req *http1.Request) netip.Addr {
	client := c.peer
	if !c.trusted {
		return client
	}
	for k := len(req.Fields) - 1; k >= 0; k-- {
		f := &req.Fields[k]
		if !http1.EqualName(f.Name, "X-Forwarded-For") {
			continue
		}
		list := f.Value
		for len(list) > 0 {
			comma := bytes.LastIndexByte(list, ',')
			a, err := netip.ParseAddr(string(header.WithoutPort(bytes.TrimSpace(list[comma+1:]))))
			if err != nil {
				return client // nothing before it can be trusted
			}
			if client = a.Unmap(); !c.p.trusts(client) {
				return client
			}
			list = list[:max(comma, 0)]
		}
	}
	return client
}

// unrouted is the answer to a request that no service of the plan takes. A node
// that has just started may not know the service yet.
func (pl *plan) unrouted() problem.Response {
	if pl.complete {
		return problem.Response{Status: http.StatusNotFound, Code: "not_found", Message: "no service matches this host and path"}
	}
	return problem.Response{Status: http.StatusServiceUnavailable, Code: "unavailable", RetryAfter: time.Second,
		Message: "no service on this node matches this host and path, but no leader has confirmed the node's state since it started"}
}

// decline answers a request without asking an instance. The rest of its body is not read.
func decline(to downstream, w *work, t *target, a problem.Response) bool {
	a.Close = a.Close || w.req.Body != http1.BodyNone
	if t != nil {
		a.Page = t.spec.ErrorPage
		t.events.failed[a.Cause].Add(1)
		t.stats.count(a.Status, 0)
	}
	if w.visit.t != nil {
		a.Headers = w.visit.t.headers
	}

	again := to.sendProblem(a)
	w.logDeclined(&a)
	return again
}
