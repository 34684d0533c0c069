package proxy_test

import (
	"crypto/tls"
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/pires/go-proxyproto"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

const failedHandshakes = "tls_handshake_failures_total"

func TestCertificateByServerName(t *testing.T) {
	s := newSite(t, secure("a.test", "*.w.test", "x.w.test"))
	s.service("new", secure("new.w.test"))
	s.service("plain", fsm.Service{Hosts: []string{"plain.test"}})
	s.certs.byHost.Store("plain.test", selfSigned(t, "left over"))

	for _, tt := range []struct{ serverName, certificate, refusal string }{
		{"a.test", "a.test", ""},
		{"A.Test", "a.test", ""},
		{"y.w.test", "*.w.test", ""},
		{"x.w.test", "x.w.test", ""},
		{"new.w.test", "", "no_certificate"},
		{"z.y.w.test", "", "unknown_server_name"},
		{"plain.test", "", "unknown_server_name"},
		{"127.0.0.1", "", "no_server_name"},
	} {
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			config := clientConfig(tt.serverName)
			config.MaxVersion = version
			if tt.refusal == "" {
				if _, got, err := s.handshake(config); got != tt.certificate {
					t.Errorf("%s: got certificate %q, %v", tt.serverName, got, err)
				}
				continue
			}

			before := s.counted(failedHandshakes, tt.refusal)
			if _, _, err := s.handshake(config); err == nil || !strings.Contains(err.Error(), "unrecognized name") {
				t.Errorf("%s: got %v", tt.serverName, err)
			}
			s.awaitCount(failedHandshakes, tt.refusal, before+1)
		}
	}
	s.awaitCount("tls_handshakes_total", "full", 8)
}

// A ticket outlives a renewal, but not its host.
func TestResumption(t *testing.T) {
	s := newSite(t, secure("a.test"))
	s.script("i1", answers(ok))
	config := clientConfig("a.test")
	config.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	for range 2 {
		c, _, err := s.handshake(config)
		must(t, err)
		c.ask(get).want(t, 200, "ok")
		s.certs.byHost.Store("a.test", selfSigned(t, "renewed"))
	}
	s.awaitCount("tls_handshakes_total", "resumed", 1)
	if _, got, err := s.handshake(clientConfig("a.test")); got != "renewed" {
		t.Errorf("a new client got %q, %v", got, err)
	}

	s.service("web", secure("b.test"))
	if _, _, err := s.handshake(config); err == nil {
		t.Error("a session of a host that is gone was resumed")
	}
}

func TestALPNChallenge(t *testing.T) {
	s := newSite(t, secure("a.test"))
	s.certs.alpn.Store("a.test", selfSigned(t, "challenge"))
	s.certs.alpn.Store("first.test", selfSigned(t, "first"))

	for serverName, want := range map[string]string{"A.test": "challenge", "first.test": "first"} {
		c, got, err := s.handshake(clientConfig(serverName, "acme-tls/1"))
		if got != want || c.Conn.(*tls.Conn).ConnectionState().NegotiatedProtocol != "acme-tls/1" {
			t.Fatalf("%s: got %q, %v", serverName, got, err)
		}
		c.ended()
	}
	s.awaitCount("acme_challenges_total", "tls-alpn-01", 2)

	if _, got, err := s.handshake(clientConfig("a.test", "acme-tls/1", "h2")); got != "a.test" {
		t.Errorf("a client that is no CA got %q, %v", got, err)
	}
	s.certs.alpn.Delete("a.test")
	if _, got, err := s.handshake(clientConfig("a.test", "acme-tls/1")); err == nil {
		t.Errorf("without a challenge, the CA got %q", got)
	}
	s.awaitCount(failedHandshakes, "unknown_challenge", 1)
}

func TestFailedHandshakes(t *testing.T) {
	s := newSite(t, secure("a.test"))
	_ = dial(t, s.p.HTTPSAddr()).Close() // a TCP check is no failure

	plain := dial(t, s.p.HTTPSAddr())
	if r := plain.ask(post(strings.Repeat("x", 100_000))); r.StatusCode != 400 || !strings.Contains(r.body, "https://") {
		t.Errorf("plain HTTP got %d %q", r.StatusCode, r.body)
	}
	plain.ended()
	s.awaitCount(failedHandshakes, "plain_http", 1)

	distrustful := &tls.Config{ServerName: "a.test", RootCAs: x509.NewCertPool()}
	old := &tls.Config{ServerName: "a.test", InsecureSkipVerify: true, MinVersion: tls.VersionTLS10, MaxVersion: tls.VersionTLS11}
	for reason, config := range map[string]*tls.Config{"rejected_by_client": distrustful, "protocol": old} {
		if _, _, err := s.handshake(config); err == nil {
			t.Errorf("%s: the handshake succeeded", reason)
		}
		s.awaitCount(failedHandshakes, reason, 1)
	}

	_ = plain.Close()
	eventually(t, "all connections have ended", func() bool { return s.p.UnderWay().Conns == 0 })
	if n := s.counted(failedHandshakes, "disconnected"); n != 0 {
		t.Errorf("%v TCP checks were counted", n)
	}
}

func TestHandshakeTimeout(t *testing.T) {
	s := newSite(t, secure("a.test"), withWaits(10*time.Millisecond, 0, 0, 0))
	c := dial(t, s.p.HTTPSAddr())
	c.ended()
	s.awaitCount(failedHandshakes, "timeout", 1)
}

func TestProxyProtocolPrecedesTLS(t *testing.T) {
	s := newSite(t, secure("a.test"), withTrust(true), withConfig(func(c *proxy.Config) { c.ProxyProtocol = true }))
	heads := s.heads("i1")
	c := dial(t, s.p.HTTPSAddr())
	c.send(proxyHeader(t, proxyproto.PROXY, "9.8.7.6:1234"))
	c.Conn = tls.Client(c.Conn, clientConfig("a.test"))
	c.r.Reset(c.Conn)
	c.ask(get).want(t, 200, "ok")
	if h := <-heads; !strings.Contains(h, "X-Forwarded-For: 9.8.7.6\r\n") || !strings.Contains(h, "X-Forwarded-Proto: https\r\n") {
		t.Errorf("the instance got %s", h)
	}
}

// An idle TLS connection gives its buffers back, and loses no request over that.
func TestIdleTLSConnection(t *testing.T) {
	s := newSite(t, secure("a.test"), withWaits(0, time.Millisecond, 0, 0))
	s.script("i1", answers(ok))
	c := s.dialTLS("a.test")
	for range 2 {
		c.send(get)
		c.ask(get).want(t, 200, "ok")
		c.read("GET").want(t, 200, "ok")
		eventually(t, "it is cold", func() bool { return s.p.UnderWay().Cold == 1 })
	}
}
