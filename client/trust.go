package client

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/netip"

	"github.com/pacelinehq/paceline/fsm"
)

// trust checks the certificates of nodes by the mark in a token: it names the authority of
// the token's cluster. Names and dates of such certificates play no part.
type trust struct {
	mark []byte
	dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// isTunnel is true if an endpoint's host only labels a tunnel, so that a public certificate for it proves nothing.
	isTunnel bool
}

func (t trust) dialTLS(ctx context.Context, network, addr string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	raw, err := t.dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	if t.isTunnel {
		host = "localhost"
	}
	cfg := &tls.Config{
		MinVersion: tls.VersionTLS12, ServerName: host,
		InsecureSkipVerify: true, // VerifyConnection does it
		VerifyConnection:   func(s tls.ConnectionState) error { return t.check(s, host) },
	}
	if !isName(host) { // a node with a certificate of its own shows that of the cluster for this name
		cfg.ServerName = fsm.InternalName
	}
	conn := tls.Client(raw, cfg)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = raw.Close()
		return nil, err
	}
	return conn, nil
}

func isName(host string) bool {
	_, err := netip.ParseAddr(host)
	return err != nil && host != "localhost"
}

// ErrOtherCluster is the cause of an error if an endpoint is not a node of the token's cluster.
var ErrOtherCluster = errors.New("the server's certificate does not belong to the cluster that issued the token")

// check takes a certificate that the authority has signed. For a host with a name, such as
// a balancer's, it may also be one that everybody trusts.
func (t trust) check(s tls.ConnectionState, host string) error {
	leaf := s.PeerCertificates[0]
	for _, authority := range s.PeerCertificates[1:] {
		if bytes.Equal(fsm.MarkOf(authority.RawSubjectPublicKeyInfo), t.mark) && authority.CheckSignature(leaf.SignatureAlgorithm, leaf.RawTBSCertificate, leaf.Signature) == nil {
			return nil
		}
	}
	if !isName(host) {
		return ErrOtherCluster
	}
	others := x509.NewCertPool()
	for _, c := range s.PeerCertificates[1:] {
		others.AddCert(c)
	}
	_, err := leaf.Verify(x509.VerifyOptions{DNSName: host, Intermediates: others})
	return err
}
