package proxy

import (
	"bytes"
	"net/http"
	"time"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/problem"
)

// match finds the service of a request, and notes its target in w.visit. It returns the plan that has the target, or
// else the proxy's own response.
func (c *party) match(w *work) (*plan, *problem.Response) {
	p, req := c.p, &w.req
	switch method := string(req.Method); {
	case method == http.MethodConnect, method == http.MethodTrace:
		return nil, &problem.Response{Status: http.StatusMethodNotAllowed, Code: "invalid", Message: "the proxy does not support this method"}
	case !utf8.Valid(req.Target): // an instance might decode an overlong form to "." or "/"
		p.stats.malformed.Add(1)
		return nil, &problem.Response{Status: http.StatusBadRequest, Code: "invalid", Close: true,
			Message: "the request target is not valid UTF-8; percent-encode its non-ASCII bytes"}
	case string(req.Path) == ReadyPath:
		w.visit.from = nil // load balancers would fill the log
		return nil, new(p.readiness(p.plans.caughtUp(), c.at.kind))
	}

	var own problem.Response
	pl := p.plans.current.Load()
	group, ok := c.route(pl, req, &own)
	if !ok && own.Status == 0 { // the service may be newer than the plan
		pl = p.plans.caughtUp()
		group, ok = c.route(pl, req, &own)
	}
	if !ok && own.Status == 0 {
		p.stats.unrouted.Add(1)
		return nil, new(pl.unrouted())
	}

	w.visit.t = pl.targets[group]
	if own.Status != 0 {
		return nil, new(own)
	}
	if c.needsHTTPS(w.visit.t, req) && !c.isForOwnACMEClient(req) {
		p.stats.redirects.Add(1)
		return nil, new(p.redirect(req))
	}
	return pl, nil
}

// route returns the group that a request is for, by the routes of its listener. It
// reports false if there is none; own is then the proxy's response, unless its status is 0, and
// group is in whose access log that belongs.
func (c *party) route(pl *plan, req *http1.Request, own *problem.Response) (group string, ok bool) {
	switch c.at.kind {
	case kindInternal:
		return c.routeInternal(pl)
	case kindKeys:
		return c.routeCall(pl, req, own)
	case kindHTTP:
		return c.routeHTTP(pl, req, own)
	case kindHTTPS:
		return c.routeHTTPS(pl, req, own)
	}
	return pl.routes.HTTP(c.at.port, req.Host, req.Path)
}

// routeTCP returns the group that a connection of a tcp listener is for.
func (c *party) routeTCP(pl *plan) (group string, ok bool) {
	if c.at.kind == kindInternal {
		return c.routeInternal(pl)
	}
	return pl.routes.TCP(c.at.port)
}

// routeInternal returns the group of an internal listener, unless that has given up the port. A
// connection can outlive its listener, and must not reach the port's next service.
func (c *party) routeInternal(pl *plan) (group string, ok bool) {
	service, _ := pl.routes.Internal(c.at.port)
	return c.at.group, service.Group == c.at.group
}

// routeHTTPS is route for the HTTPS listener.
func (c *party) routeHTTPS(pl *plan, req *http1.Request, own *problem.Response) (group string, ok bool) {
	if token, is := challengeToken(req); is && c.p.answerChallenge(req, token, own) { // the CA has followed a CDN's redirect
		return "", false
	}

	host := pl.routes.TLSHost(req.Host)
	if host == nil {
		return "", false
	}
	group, ok = host.Group(req.Path)
	if host.Name() != c.tlsHost && !c.p.shareCertificate(host.Name(), c.tlsHost) {
		c.p.stats.misdirected.Add(1)
		*own = problem.Response{Status: http.StatusMisdirectedRequest, Code: "invalid", Close: true,
			Message: "the request's host has another certificate than the connection's TLS server name; open a new connection for it"}
		return group, false
	}
	return group, ok
}

// shareCertificate reports whether two hosts have the same certificate. Browsers then use one connection for both.
func (p *Proxy) shareCertificate(host, other string) bool {
	a, b := p.cfg.Certificates.Certificate(host), p.cfg.Certificates.Certificate(other)
	return a != nil && b != nil && bytes.Equal(a.Certificate[0], b.Certificate[0])
}

// routeHTTP is route for the HTTP listener.
func (c *party) routeHTTP(pl *plan, req *http1.Request, own *problem.Response) (group string, ok bool) {
	if token, is := challengeToken(req); is && c.p.answerChallenge(req, token, own) {
		return "", false
	}
	return c.plainGroup(pl, req.Host, req.Path)
}

// plainGroup returns the group of a host and path on the HTTP listener. A host with HTTPS belongs only to its own services.
// Any other host may reach the services that name the listener's port.
func (c *party) plainGroup(pl *plan, host, path []byte) (group string, ok bool) {
	if tlsHost := pl.routes.TLSHost(host); tlsHost != nil {
		return tlsHost.Group(path)
	}
	if port := c.p.ports.lentPort; port != 0 {
		return pl.routes.HTTP(port, host, path)
	}
	return "", false
}

// isForwardedTLS reports whether a trusted proxy says, in either form, that its client speaks TLS.
func (c *party) isForwardedTLS(req *http1.Request) bool {
	if !c.trusted {
		return false
	}
	req.Fields = header.WithXForwarded(req.Fields)
	return c.isSecure(req)
}

// unrouted returns the response to a request that matches no service. A node that has just started may not know the service yet.
func (pl *plan) unrouted() problem.Response {
	if pl.complete {
		return problem.Response{Status: http.StatusNotFound, Code: "not_found", Message: "no service matches this host and path"}
	}
	return problem.Response{Status: http.StatusServiceUnavailable, Code: "unavailable", RetryAfter: time.Second,
		Message: "no service on this node matches this host and path, but the node's state may be incomplete; see `paceline status`"}
}
