package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"
)

func TestCheckHandshake(t *testing.T) {
	withCurve := func(curve elliptic.Curve) []*x509.Certificate {
		return []*x509.Certificate{{PublicKey: &ecdsa.PublicKey{Curve: curve}}}
	}
	good := tls.ConnectionState{
		Version: tls.VersionTLS13, CipherSuite: tls.TLS_AES_128_GCM_SHA256, CurveID: tls.X25519, PeerCertificates: withCurve(elliptic.P256()),
	}
	must(t, checkHandshake(good))

	for want, plant := range map[string]func(*tls.ConnectionState){
		"version":      func(s *tls.ConnectionState) { s.Version = tls.VersionTLS12 },
		"cipher":       func(s *tls.ConnectionState) { s.CipherSuite = tls.TLS_AES_256_GCM_SHA384 },
		"key exchange": func(s *tls.ConnectionState) { s.CurveID = tls.X25519MLKEM768 },
		"P-256":        func(s *tls.ConnectionState) { s.PeerCertificates = withCurve(elliptic.P384()) },
		"resumed":      func(s *tls.ConnectionState) { s.DidResume = true },
		"ClientHello":  func(s *tls.ConnectionState) { s.HelloRetryRequest = true },
	} {
		state := good
		plant(&state)
		if err := checkHandshake(state); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestHandshakesAreCountedAndVerified(t *testing.T) {
	certs, err := newCertificates(t.TempDir(), 2)
	must(t, err)
	first, err := tls.X509KeyPair(certs.bundles[0], certs.bundles[0])
	must(t, err)

	var mu sync.Mutex
	completed := 0
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.TLS = &tls.Config{Certificates: []tls.Certificate{first}, VerifyConnection: func(tls.ConnectionState) error {
		mu.Lock()
		defer mu.Unlock()
		completed++
		return nil
	}}
	server.StartTLS()
	defer server.Close()
	addr := server.Listener.Addr().String()

	one := &certificates{roots: certs.roots, hosts: certs.hosts[:1]}
	count, err := one.handshakes(t.Context(), addr, 50*time.Millisecond)
	mu.Lock()
	if err != nil || count != completed {
		t.Errorf("counted %d handshakes, the server %d: %v", count, completed, err)
	}
	mu.Unlock()

	if _, err := certs.handshakes(t.Context(), addr, time.Minute); err == nil {
		t.Error("the second host passed with the certificate of the first")
	}
	if err := one.servedAt(addr); err == nil {
		t.Error("a 404 passed for an origin's response")
	}
}

const h2loadOutput = `TLS Protocol: TLSv1.3
Cipher: TLS_AES_128_GCM_SHA256
Server Temp Key: X25519 253 bits
Application protocol: h2
finished in 1.01s, 900.00 req/s, 120.00KB/s
requests: 903 total, 967 started, 903 done, 900 succeeded, 3 failed, 0 errored, 0 timeout
status codes: 900 2xx, 0 3xx, 0 4xx, 3 5xx
`

func TestParseH2load(t *testing.T) {
	succeeded, failed, err := parseH2load(h2loadOutput, "h2")
	if succeeded != 900 || failed != 3 || err != nil {
		t.Errorf("got %d, %d, %v", succeeded, failed, err)
	}

	for good, bad := range map[string]string{
		"TLSv1.3": "TLSv1.2", "AES_128": "AES_256", "X25519": "X25519MLKEM768", ": h2": ": http/1.1", "0 3xx": "7 3xx", "requests:": "",
	} {
		if _, _, err := parseH2load(strings.Replace(h2loadOutput, good, bad, 1), "h2"); err == nil {
			t.Errorf("%q passed for %q", bad, good)
		}
	}
}
