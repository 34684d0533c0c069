package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"time"
)

// tlsCipher is the cipher of every measured connection, by its name in Go and in OpenSSL.
const tlsCipher = "TLS_AES_128_GCM_SHA256"

// noResumption makes a client ask for session tickets, as browsers do, and never use one. Without a
// cache, Go's client would not ask, and only some of the servers would pay for issuing them.
type noResumption struct{}

// Get finds no session.
func (noResumption) Get(string) (*tls.ClientSessionState, bool) { return nil, false }

// Put drops the session.
func (noResumption) Put(string, *tls.ClientSessionState) {}

// clientConfig verifies a host's certificate, and fails a handshake that is not of the kind to be measured.
func (c *certificates) clientConfig(host string) *tls.Config {
	return &tls.Config{
		ServerName: host, RootCAs: c.roots, NextProtos: []string{"http/1.1"},
		CurvePreferences: []tls.CurveID{tls.X25519}, ClientSessionCache: noResumption{}, VerifyConnection: checkHandshake,
	}
}

// checkHandshake fails unless a handshake was a full one, with the parameters that all systems must use.
func checkHandshake(s tls.ConnectionState) error {
	key, isECDSA := s.PeerCertificates[0].PublicKey.(*ecdsa.PublicKey)
	switch {
	case s.Version != tls.VersionTLS13:
		return fmt.Errorf("the version is %s, not TLS 1.3", tls.VersionName(s.Version))
	case tls.CipherSuiteName(s.CipherSuite) != tlsCipher:
		return fmt.Errorf("the cipher is %s, not %s", tls.CipherSuiteName(s.CipherSuite), tlsCipher)
	case s.CurveID != tls.X25519:
		return fmt.Errorf("the key exchange is %s, not X25519", s.CurveID)
	case !isECDSA || key.Curve != elliptic.P256():
		return errors.New("the certificate's key is not ECDSA P-256")
	case s.DidResume:
		return errors.New("the session was resumed")
	case s.HelloRetryRequest:
		return errors.New("the server asked for a second ClientHello")
	}
	return nil
}

// handshake makes one connection without a request. It waits for the server to close, because
// a TLS 1.3 client is done before the server has read its last message and sent the tickets.
func (c *certificates) handshake(addr, host string) error {
	raw, err := net.DialTimeout("tcp", addr, attemptDeadline)
	if err != nil {
		return err
	}
	defer func() { _ = raw.Close() }()

	// A reset leaves no socket in TIME_WAIT, of which there would be more than there are ports.
	err = errors.Join(raw.SetDeadline(time.Now().Add(attemptDeadline)), raw.(*net.TCPConn).SetLinger(0))
	if err != nil {
		return err
	}

	conn := tls.Client(raw, c.clientConfig(host))
	if err := conn.Handshake(); err != nil {
		return fmt.Errorf("handshake for %s: %w", host, err)
	}
	if err := conn.CloseWrite(); err != nil {
		return err
	}

	_, err = io.Copy(io.Discard, conn)
	if errors.Is(err, io.ErrUnexpectedEOF) { // closed without close_notify
		return nil
	}
	return err
}

// handshakes makes handshakes for a time, for the hosts in turn, and counts them. Any failure is an error.
func (c *certificates) handshakes(ctx context.Context, addr string, window time.Duration) (int, error) {
	running, stop := context.WithTimeout(ctx, window)
	defer stop()

	var count atomic.Int64
	results := make(chan error)
	for range handshakeClients {
		go func() {
			var err error
			for err == nil && running.Err() == nil {
				err = c.handshake(addr, c.hosts[int(count.Add(1))%len(c.hosts)])
			}
			stop()
			results <- err
		}()
	}

	failure := ctx.Err()
	for range handshakeClients {
		if err := <-results; err != nil {
			failure = err
		}
	}
	return int(count.Load()), failure
}

// servedAt fails unless every host has its certificate at addr, and the first reaches an origin.
func (c *certificates) servedAt(addr string) error {
	for i := len(c.hosts) - 1; i >= 0; i-- { // the last is the likeliest to be missing
		if err := c.handshake(addr, c.hosts[i]); err != nil {
			return err
		}
	}

	transport := &http.Transport{TLSClientConfig: c.clientConfig(c.hosts[0]), DisableKeepAlives: true}
	req, err := http.NewRequest(http.MethodGet, "https://"+addr+"/", nil)
	if err != nil {
		return err
	}
	req.Host = c.hosts[0]

	res, err := (&http.Client{Transport: transport, Timeout: attemptDeadline}).Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }()

	body, err := io.ReadAll(io.LimitReader(res.Body, maxAnswer))
	if err == nil && (res.StatusCode != http.StatusOK || len(body) != originBytes) {
		return fmt.Errorf("status %d with %q is not an origin's response", res.StatusCode, body)
	}
	return err
}
