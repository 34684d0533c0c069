package proxy

import (
	"bytes"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/problem"
)

const (
	// challengePath precedes the token of an HTTP-01 challenge (RFC 8555, 8.3).
	challengePath = "/.well-known/acme-challenge/"
	base64URL     = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"

	hstsField = "Strict-Transport-Security"
	httpsPort = 443
)

// challengeToken returns the token of a request that has the form of an HTTP-01 validation. Such
// requests are not redirected, so the form must admit no other path.
func challengeToken(req *http1.Request) (token []byte, ok bool) {
	token, ok = bytes.CutPrefix(req.Path, []byte(challengePath))
	isRead := string(req.Method) == http.MethodGet || string(req.Method) == http.MethodHead
	return token, ok && isRead && header.ConsistsOf(token, base64URL)
}

// answerChallenge sets the response to a pending HTTP-01 challenge, and reports whether the host has one with that token.
func (p *Proxy) answerChallenge(req *http1.Request, token []byte, response *problem.Response) bool {
	keyAuthorization, ok := p.cfg.Certificates.HTTPChallenge(routing.HostName(req.Host), string(token))
	if ok {
		p.stats.challenges.Add(1)
		*response = problem.Response{Status: http.StatusOK, Text: keyAuthorization}
	}
	return ok
}

// needsHTTPS reports whether a request has come in plain text to a service that does not allow that.
// A redirect of a request that a trusted proxy has received over TLS would be a loop.
func (c *party) needsHTTPS(t *target, req *http1.Request) bool {
	if c.at.kind.isLocal() || !t.spec.HasHTTPS() || t.spec.HTTPS.AllowHTTP {
		return false
	}
	return c.proto != "https" && !c.isForwardedTLS(req)
}

// isForOwnACMEClient reports whether a request may be a CA's validation for a service's own ACME client.
func (c *party) isForOwnACMEClient(req *http1.Request) bool {
	_, isChallenge := challengeToken(req)
	return isChallenge && c.at.kind == kindHTTP
}

// redirect returns the response that sends a request to the HTTPS listener. If the client
// has used the default port, so does the redirect: a balancer or NAT may map the ports.
func (p *Proxy) redirect(req *http1.Request) problem.Response {
	b := append([]byte("https://"), routing.HostName(req.Host)...)
	isDefaultPort := bytes.IndexByte(req.Host, ':') < 0 || bytes.HasSuffix(req.Host, []byte(":80"))
	if port := p.ports.httpsPort(); !isDefaultPort && port != httpsPort {
		b = strconv.AppendInt(append(b, ':'), int64(port), 10)
	}
	if string(req.Target) != "*" {
		b = header.AppendEscaped(b, string(header.AppendTarget(nil, req)))
	}
	return problem.Response{Status: http.StatusPermanentRedirect, Location: string(b), Text: "This site uses HTTPS.\n"}
}

// httpsPort is the port of the HTTPS listener, or the default one if this node has none.
func (s *ports) httpsPort() int {
	if l := s.fixed[kindHTTPS]; l != nil {
		return l.l.Addr().(*net.TCPAddr).Port
	}
	return httpsPort
}

// hstsValue returns the value of a service's Strict-Transport-Security field, or "".
func hstsValue(https *fsm.HTTPS) string {
	if https == nil || https.HSTS <= 0 {
		return ""
	}
	seconds := (https.HSTS.Std() + time.Second - 1) / time.Second // max-age=0 would mean the opposite
	return "max-age=" + strconv.FormatInt(int64(seconds), 10)
}

// appendHSTS appends the request's Strict-Transport-Security field, unless the response has its own.
func (w *work) appendHSTS(b []byte, fields []http1.Field) []byte {
	if w.hsts == "" || http1.Lookup(fields, hstsField) != nil {
		return b
	}
	return http1.AppendField(b, hstsField, w.hsts)
}

// setHSTS is appendHSTS for HTTP/2.
func (w *work) setHSTS(h http.Header) {
	if w.hsts != "" && h[hstsField] == nil {
		h[hstsField] = []string{w.hsts}
	}
}
