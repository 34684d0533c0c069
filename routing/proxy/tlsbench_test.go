package proxy_test

import (
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"

	"github.com/pacelinehq/paceline/fsm"
)

// The figures of these benchmarks include their client and instance.

var smallResponse = responseOf(strings.Repeat("x", 100))

// BenchmarkTLSRequest is a request of HTTP/1.1 on a TLS connection that stays open.
func BenchmarkTLSRequest(b *testing.B) {
	s := newSite(b, secure("a.test"))
	s.script("i1", answers(smallResponse))
	c := s.dialTLS("a.test")
	_ = c.SetDeadline(time.Time{})
	response := make([]byte, len(smallResponse))
	b.ReportAllocs()
	for b.Loop() {
		exchange(b, c, c.r, get, response)
	}
}

// BenchmarkHTTP2Request is a request of HTTP/2 over TLS, one stream at a time.
func BenchmarkHTTP2Request(b *testing.B) {
	s := newSite(b, secure("a.test"))
	s.script("i1", answers(smallResponse))
	c := s.dialFrames()
	_ = c.SetDeadline(time.Time{})
	b.ReportAllocs()
	for b.Loop() {
		c.get()
		c.await(http2.FrameData, http2.FlagDataEndStream)
	}
}

// BenchmarkTLSHandshake is a full handshake of TLS 1.3 with ECDSA P-256 and X25519, among few and many hosts.
func BenchmarkTLSHandshake(b *testing.B) {
	for _, hosts := range []int{1, 1000} {
		b.Run(fmt.Sprint("hosts=", hosts), func(b *testing.B) {
			s := newSite(b, secure("a.test"))
			s.addHosts(hosts - 1)
			config := clientConfig("a.test", "http/1.1")
			b.ReportAllocs()
			for b.Loop() {
				nc, err := net.Dial("tcp", s.p.HTTPSAddr())
				must(b, err)
				c := tls.Client(nc, config)
				must(b, c.Handshake())
				_ = c.Close()
			}
		})
	}
}

// addHosts adds hosts with certificates, in services of 50.
func (s *site) addHosts(n int) {
	cert := selfSigned(s.t, "other")
	for first := 0; first < n; first += 50 {
		service := fsm.Service{HTTPS: &fsm.HTTPS{}}
		for k := first; k < min(first+50, n); k++ {
			host := fmt.Sprintf("h%d.test", k)
			service.Hosts = append(service.Hosts, host)
			s.certs.byHost.Store(host, cert)
		}
		s.service(fmt.Sprint("g", first), service)
	}
}
