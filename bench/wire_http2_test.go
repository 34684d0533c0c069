package main

import (
	"crypto/tls"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

func TestHTTP2WireCountsOnlyAnOriginsResponse(t *testing.T) {
	certs, err := newCertificates(t.TempDir(), 1)
	must(t, err)
	certificate, err := tls.X509KeyPair(certs.bundles[0], certs.bundles[0])
	must(t, err)

	for _, c := range []struct {
		name        string
		speaksHTTP2 bool
		size        int
		succeeds    bool
	}{
		{"an origin", true, originBytes, true},
		{"another body", true, originBytes - 1, false},
		{"HTTP/1.1", false, originBytes, false},
	} {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write(make([]byte, c.size))
		}))
		server.Config.ErrorLog = log.New(io.Discard, "", 0)
		server.EnableHTTP2, server.TLS = c.speaksHTTP2, &tls.Config{Certificates: []tls.Certificate{certificate}}
		server.StartTLS()
		defer server.Close()

		w, err := newHTTP2Wire(server.Listener.Addr().String(), certs, 1)
		must(t, err)
		defer w.close()

		must(t, w.send(0))
		var answers []answer
		for len(answers) == 0 {
			answers, err = w.wait(time.Now().Add(time.Millisecond), nil)
			must(t, err)
		}
		if err := answers[0].err; (err == nil) != c.succeeds {
			t.Errorf("%s: got the error %v", c.name, err)
		}
	}
}
