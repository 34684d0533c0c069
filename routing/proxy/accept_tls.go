package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"syscall"

	"github.com/pacelinehq/paceline/routing"
	"github.com/pacelinehq/paceline/routing/internal/problem"
)

// The protocols of ALPN.
const (
	alpnHTTP2 = "h2"
	alpnHTTP1 = "http/1.1"
	alpnACME  = "acme-tls/1" // RFC 8737
)

// handshakeFailure is why a TLS handshake failed.
type handshakeFailure uint8

const (
	_ handshakeFailure = iota
	failureNoServerName
	failureUnknownServerName
	failureNoCertificate
	failureUnknownChallenge
	failurePlainHTTP
	failureTimeout
	failureRejected // the client sent an alert, mostly about the certificate
	failureDisconnected
	failureProtocol
	numHandshakeFailures
)

// String returns the failure's name in metrics and logs.
func (f handshakeFailure) String() string {
	return [numHandshakeFailures]string{
		"", "no_server_name", "unknown_server_name", "no_certificate", "unknown_challenge",
		"plain_http", "timeout", "rejected_by_client", "disconnected", "protocol",
	}[f]
}

// handshakeCounters count the TLS handshakes of all listeners.
type handshakeCounters struct {
	full, resumed, challenges atomic.Uint64
	failed                    [numHandshakeFailures]atomic.Uint64
}

// tlsConfigs are made once. Only their callbacks depend on the hosts, so session tickets outlive plans and renewals.
type tlsConfigs struct {
	shared *tls.Config // [Config].TLS, or nil
	https  *tls.Config
	// refusal has no certificate, so crypto/tls sends the alert unrecognized_name.
	refusal   *tls.Config
	challenge *tls.Config
}

func newTLSConfigs(p *Proxy) tlsConfigs {
	configs := tlsConfigs{
		https: &tls.Config{
			MinVersion: tls.VersionTLS12,
			// For TLS 1.2: those with forward secrecy and AEAD, as HTTP/2 requires.
			CipherSuites: []uint16{
				tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
				tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
				tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
			},
			NextProtos:                  []string{alpnHTTP2, alpnHTTP1},
			DynamicRecordSizingDisabled: true, // it would split a connection's first responses into several writes
			GetConfigForClient:          p.configFor,
			GetCertificate:              chosenCertificate,
		},
		refusal: &tls.Config{MinVersion: tls.VersionTLS12, SessionTicketsDisabled: true},
		challenge: &tls.Config{
			MinVersion: tls.VersionTLS12, SessionTicketsDisabled: true, NextProtos: []string{alpnACME}, GetCertificate: chosenCertificate,
		},
	}

	if p.cfg.TLS != nil {
		configs.shared = p.cfg.TLS.Clone()
		configs.shared.NextProtos = []string{alpnHTTP2, alpnHTTP1}
		configs.shared.DynamicRecordSizingDisabled = true
	}
	return configs
}

// handshake is what the HTTPS listener has made of a ClientHello.
type handshake struct {
	hasHello    bool
	serverName  string
	host        string // whose certificate it is; see [routing.TLSHost]
	certificate *tls.Certificate
	refusal     handshakeFailure
}

// handshakeKey is the key of the *handshake in the context of a ClientHello.
type handshakeKey struct{}

func handshakeOf(hello *tls.ClientHelloInfo) *handshake {
	return hello.Context().Value(handshakeKey{}).(*handshake)
}

func chosenCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	return handshakeOf(hello).certificate, nil
}

// configFor chooses the certificate for a ClientHello. GetCertificate would be too late for that:
// a resumed session skips it, and must still be refused once its host is gone.
func (p *Proxy) configFor(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	h := handshakeOf(hello)
	h.hasHello, h.serverName = true, hello.ServerName
	if hello.ServerName == "" {
		return p.refuse(h, failureNoServerName)
	}

	if slices.Equal(hello.SupportedProtos, []string{alpnACME}) {
		h.certificate = p.cfg.Certificates.ALPNChallenge(routing.HostName([]byte(hello.ServerName)))
		if h.certificate == nil {
			return p.refuse(h, failureUnknownChallenge)
		}
		return p.tls.challenge, nil
	}

	host := p.plans.current.Load().routes.TLSHost([]byte(hello.ServerName))
	if host == nil {
		host = p.plans.caughtUp().routes.TLSHost([]byte(hello.ServerName))
	}
	if host == nil {
		return p.refuse(h, failureUnknownServerName)
	}
	h.host = host.Name()
	h.certificate = p.cfg.Certificates.Certificate(h.host)
	if h.certificate == nil {
		return p.refuse(h, failureNoCertificate)
	}
	return nil, nil // the listener's own
}

func (p *Proxy) refuse(h *handshake, why handshakeFailure) (*tls.Config, error) {
	h.refusal = why
	return p.tls.refusal, nil
}

// serveTLS makes the TLS handshake and serves the connection in the protocol that the client has chosen.
func (c *conn) serveTLS(config *tls.Config) {
	switch protocol, ok := c.handshake(config); {
	case !ok:
	case protocol == alpnHTTP2:
		c.p.h2.serve(c, nil)
	default:
		c.getWork() // TLS may have read the first request already, which polling the socket would miss
		c.serve()
	}
}

// handshake returns the protocol of ALPN, or reports false after closing the connection. Its large
// frame must not stay below a tunnel, whose stack would then be twice as large.
func (c *conn) handshake(config *tls.Config) (protocol string, ok bool) {
	// A deadline bounds the handshake, and a shutdown closes the socket. A context that
	// can end would add a timer and a lock that all handshakes share.
	c.Limit(c.now(), c.p.timing.head)
	h := new(handshake)
	gate := &handshakeGate{Conn: c.Conn, c: c}
	t := tls.Server(gate, config)
	err := t.HandshakeContext(context.WithValue(context.Background(), handshakeKey{}, h))
	gate.open()
	if err != nil {
		c.failHandshake(h, err)
		return "", false
	}

	state, counts := t.ConnectionState(), &c.p.stats.handshakes
	switch {
	case state.NegotiatedProtocol == alpnACME: // the handshake was the response
		counts.challenges.Add(1)
		_ = t.Close()
		return "", false
	case state.DidResume:
		counts.resumed.Add(1)
	default:
		counts.full.Add(1)
	}

	c.proto, c.tlsHost = "https", h.host
	c.Conn = t
	return state.NegotiatedProtocol, true
}

// failHandshake counts a failed handshake and ends its connection.
func (c *conn) failHandshake(h *handshake, err error) {
	defer c.end()
	why := h.failure(err)
	if why == failureDisconnected && !h.hasHello { // a balancer's TCP check
		return
	}
	c.p.stats.handshakes.failed[why].Add(1)
	c.p.log.Debug("TLS handshake failed", "peer", c.peer, "serverName", h.serverName, "reason", why, "err", err)

	if why == failurePlainHTTP {
		c.getWork()
		c.sendProblem(problem.Response{Status: http.StatusBadRequest, Close: true, Text: "This port expects HTTPS, but the request was plain HTTP. Use https:// in the URL.\n"})
	}
}

// failure returns the reason for an error of the handshake.
func (h *handshake) failure(err error) handshakeFailure {
	record, isRecord := errors.AsType[tls.RecordHeaderError](err)
	op, isOp := errors.AsType[*net.OpError](err)
	switch {
	case h.refusal != 0:
		return h.refusal
	case isRecord && record.Conn != nil && looksLikeHTTP(record.RecordHeader):
		return failurePlainHTTP
	case isTimeout(err):
		return failureTimeout
	case isOp && op.Op == "remote error":
		return failureRejected
	case isDisconnect(err):
		return failureDisconnected
	}
	return failureProtocol
}

func isDisconnect(err error) bool {
	ends := []error{io.EOF, io.ErrUnexpectedEOF, net.ErrClosed, syscall.ECONNRESET, syscall.EPIPE}
	return slices.ContainsFunc(ends, func(end error) bool { return errors.Is(err, end) })
}

// looksLikeHTTP reports whether the first bytes of a connection begin a request of HTTP/1.
func looksLikeHTTP(first [5]byte) bool {
	switch string(first[:]) {
	case "GET /", "GET h", "HEAD ", "POST ", "PUT /", "PATCH", "DELET", "OPTIO":
		return true
	}
	return false
}
