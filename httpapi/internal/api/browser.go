package api

import (
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/signin"
)

// A browser sends the requests of any page from where its user sits, so that an
// address on loopback, or in an office's network, keeps no page out. Pages of
// other sites may therefore change nothing, and without tokens a request has to
// use a host name that no outsider can point at the node.

// refuseStrangeHost refuses a request without a token whose host name could come from DNS rebinding.
func refuseStrangeHost(c *Call) error {
	if host := c.gin.Request.Host; !c.Route.AnyHost && !c.s.ownHost(host) {
		return fsm.Errorf(fsm.Forbidden, "host", host, "is not an allowed host name for this node").
			WithHint("use the node's address, or start the node with --allow-host and this name")
	}
	return nil
}

// refusePages reports why a request of a browser is refused: it comes from a page
// of another site.
func refusePages(c *Call) error {
	r := c.gin.Request
	if err := c.s.pages.Check(r); err != nil && !c.s.fromMember(r) {
		return fsm.Errorf(fsm.Forbidden, "", "", "cross-site write requests are not allowed").
			WithHint("send the request from a non-browser client, or from a page served by a node of this cluster")
	}
	return nil
}

// ownHost reports whether a Host header is an address, a name without a dot, a
// member's own address, or one that the configuration allows.
func (s *Server) ownHost(hostport string) bool {
	host := hostport
	if h, _, err := net.SplitHostPort(hostport); err == nil {
		host = h
	}
	if _, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil || !strings.Contains(host, ".") {
		return true
	}
	allowed := func(name string) bool { return strings.EqualFold(name, host) }
	return slices.ContainsFunc(s.cfg.AllowHosts, allowed) || s.isMember(hostport)
}

// fromMember reports whether a request was sent by a page of this cluster: the
// web UI asks the next node when its own is gone.
func (s *Server) fromMember(r *http.Request) bool {
	_, host, found := strings.Cut(r.Header.Get("Origin"), "://")
	return found && s.isMember(host)
}

func (s *Server) isMember(hostport string) bool {
	return slices.ContainsFunc(s.cfg.Status().Members, func(m client.Member) bool {
		return m.API != "" && canonicalAddress(m.API) == canonicalAddress(hostport)
	})
}

// canonicalAddress writes localhost as 127.0.0.1. Browsers resolve that name themselves, so
// no DNS server can point it elsewhere. The web UI's net.js has the same rule.
func canonicalAddress(hostport string) string {
	port, isLocalhost := strings.CutPrefix(hostport, "localhost:")
	if isLocalhost {
		return "127.0.0.1:" + port
	}
	return hostport
}

// allowMembersPages lets a page of another node of the cluster read responses. It
// reports whether the request was the browser's question whether it may ask.
func (s *Server) allowMembersPages(w http.ResponseWriter, r *http.Request) (answered bool) {
	origin := r.Header.Get("Origin")
	if origin == "" || !s.fromMember(r) {
		return false
	}
	h := w.Header()
	h.Add("Vary", "Origin")
	h.Set("Access-Control-Allow-Origin", origin)
	h.Set("Access-Control-Expose-Headers", strings.Join([]string{client.HeaderIndex, client.HeaderServedBy, client.HeaderStale, client.HeaderLogOffset, "ETag"}, ", "))
	if r.Method != http.MethodOptions {
		return false
	}
	h.Set("Access-Control-Allow-Methods", "GET, PUT, POST, PATCH, DELETE")
	h.Set("Access-Control-Allow-Headers", "Authorization, "+signin.Header+", Content-Type, Last-Event-ID, If-Match, If-None-Match, "+client.HeaderIdempotencyKey+", "+client.HeaderFeatureLevel)
	h.Set("Access-Control-Max-Age", "600")
	w.WriteHeader(http.StatusNoContent)
	return true
}
