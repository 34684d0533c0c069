package proxy

import "crypto/tls"

// Certificates supplies the certificates and ACME challenges of the HTTP and HTTPS listeners. Its
// methods are called in handshakes and requests, concurrently, and must not block. Hosts are in lower case.
type Certificates interface {
	// Certificate returns the certificate of a host as services name it, so "*.example.com" for a
	// wildcard; nil if there is none.
	Certificate(host string) *tls.Certificate
	// HTTPChallenge returns the response to a host's pending HTTP-01 challenge, if it has that token.
	HTTPChallenge(host, token string) (keyAuthorization string, ok bool)
	// ALPNChallenge returns the certificate for a host's pending TLS-ALPN-01 challenge, or nil.
	ALPNChallenge(host string) *tls.Certificate
	// Loaded reports whether the certificates have been loaded since the node started.
	Loaded() bool
}

// noCertificates stands in for a nil [Config].Certificates.
type noCertificates struct{}

// Certificate implements [Certificates].
func (noCertificates) Certificate(string) *tls.Certificate { return nil }

// HTTPChallenge implements [Certificates].
func (noCertificates) HTTPChallenge(_, _ string) (string, bool) { return "", false }

// ALPNChallenge implements [Certificates].
func (noCertificates) ALPNChallenge(string) *tls.Certificate { return nil }

// Loaded implements [Certificates].
func (noCertificates) Loaded() bool { return true }
