package proxy

import (
	"bytes"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/password"
	"github.com/pacelinehq/paceline/routing/internal/problem"
)

// site has a service's settings that refuse, redirect or rewrite requests and responses, prepared for one target.
type site struct {
	// hasGate and shapesResponses spare other services all further checks.
	hasGate, shapesResponses bool

	allowed []netip.Prefix
	logins  *password.Logins // nil without basic authentication
	// headers replace those of the instance; one without a value only removes them.
	headers []http1.Field
	// isPrivate keeps shared caches from storing responses, which they would serve past the access rules.
	isPrivate bool
	assets    []assetSource // nil unless the service has asset paths, and several versions run
	created   time.Time     // of the group
}

// visit is what the proxy has found out about a request before it goes to an instance.
type visit struct {
	from   *party
	began  time.Duration
	t      *target // by which it was admitted or refused; nil if it is for no service
	user   string  // whom basic authentication has admitted
	prefix int     // how many bytes of its path the instance does not get
}

const (
	userField   = "X-Forwarded-User"
	prefixField = "X-Forwarded-Prefix"
)

// prepareSite fills in the site of a new target, which has its instances.
func (p *planner) prepareSite(s *fsm.State, g *fsm.Group, t, before *target) {
	spec := &t.spec
	t.created = g.CreatedAt
	t.allowed = spec.AllowedRanges()
	t.logins = p.loginsOf(s, t, before)
	t.assets = assetSourcesOf(s, t)

	for _, name := range slices.Sorted(maps.Keys(spec.ResponseHeaders)) {
		t.headers = append(t.headers, http1.Field{Name: []byte(name), Value: []byte(spec.ResponseHeaders[name])})
	}
	if header.Has(t.headers, hstsField) {
		t.hsts = ""
	}

	t.isPrivate = spec.IsRestricted() && len(http1.Lookup(t.headers, "Cache-Control")) == 0
	t.hasGate = spec.IsRestricted() || spec.CanonicalHost != "" || spec.StripPathPrefix
	t.shapesResponses = t.isPrivate || len(t.headers) > 0 || spec.Compress
}

// redirectToHost returns the response that sends a request to another host, with the same scheme and port.
func (c *party) redirectToHost(req *http1.Request, host string) problem.Response {
	b := []byte("http://")
	if c.isSecure(req) {
		b = []byte("https://")
	}
	b = append(b, host...)

	if _, port, _ := bytes.Cut(req.Host, []byte(":")); header.ConsistsOf(port, "0123456789") {
		b = append(append(b, ':'), port...)
	}
	if string(req.Target) != "*" {
		b = header.AppendEscaped(b, string(header.AppendTarget(nil, req)))
	}

	// Without a limit, browsers would loop for ever once the two hosts swap roles.
	return problem.Response{Status: http.StatusPermanentRedirect, Location: string(b), MaxAge: time.Hour, Text: "This site is at " + host + ".\n"}
}

// prefixLength returns how many bytes of a path a prefix has matched. It counts segments, since they may be percent-encoded.
func prefixLength(path []byte, prefix string) (n int) {
	for range strings.Count(strings.TrimRight(prefix, "/"), "/") {
		slash := bytes.IndexByte(path[min(n+1, len(path)):], '/')
		if slash < 0 {
			return len(path)
		}
		n += 1 + slash
	}
	return n
}

// appendRequestHead is [party.appendHead] with what the gate has found.
func (x *exchange) appendRequestHead(b []byte) []byte {
	v := &x.w.visit
	if v.user == "" && v.prefix == 0 {
		return x.appendHead(b, x.req, &x.picker)
	}

	req := *x.req
	if v.prefix > 0 { // with one slash: many servers redirect //example.com to that host
		req.Path = append([]byte("/"), bytes.TrimLeft(req.Path[v.prefix:], `/\`)...)
	}
	b = bytes.TrimSuffix(x.appendHead(b, &req, &x.picker), []byte("\r\n"))

	if v.prefix > 0 {
		b = http1.AppendField(b, prefixField, header.AppendEscaped(nil, string(x.req.Path[:v.prefix])))
	}
	if v.user != "" {
		b = http1.AppendField(b, userField, v.user)
	}
	return append(b, "\r\n"...)
}

// shapeResponse applies the service's settings to the head of an instance's response.
func (x *exchange) shapeResponse(resp *http1.Response) {
	x.applyOwnHeaders(resp)
	if x.t.spec.Compress {
		x.chooseCoding(resp)
	}
}

// applyOwnHeaders sets the fields that the service adds to each response.
func (x *exchange) applyOwnHeaders(resp *http1.Response) {
	for _, own := range x.t.headers {
		header.Drop(resp.Fields, string(own.Name))
		if len(own.Value) > 0 {
			resp.Fields = append(resp.Fields, own)
		}
	}

	if x.t.isPrivate && resp.Status != http.StatusSwitchingProtocols {
		header.MakePrivate(resp)
	}
}
