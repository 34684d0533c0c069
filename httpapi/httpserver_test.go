package httpapi_test

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

// withHTTP2 returns the option that serves HTTP/2 as n1, and the CA that its clients need.
func withHTTP2(t *testing.T) (func(*httpapi.Config), *x509.CertPool) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(rand.Reader)
	must(t, err)
	template := &x509.Certificate{DNSNames: []string{"n1"}, NotAfter: time.Now().Add(24 * time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	must(t, err)
	leaf, err := x509.ParseCertificate(der)
	must(t, err)
	roots := x509.NewCertPool()
	roots.AddCert(leaf)

	return func(cfg *httpapi.Config) {
		cfg.Secure = func(l net.Listener) net.Listener {
			certificate := tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}
			return tls.NewListener(l, &tls.Config{Certificates: []tls.Certificate{certificate}, NextProtos: []string{"h2"}})
		}
	}, roots
}

// overHTTP2 serves an API with TLS on a pipe, and returns a function that sends a GET over HTTP/2.
func overHTTP2(t *testing.T) (*api, func(path, accept string) *http.Response) {
	t.Helper()
	secure, roots := withHTTP2(t)
	a := newAPI(t, secure)
	pipe := piped(t, a).conn
	transport := &http.Transport{
		ForceAttemptHTTP2: true,
		TLSClientConfig:   &tls.Config{RootCAs: roots},
		DialContext:       func(context.Context, string, string) (net.Conn, error) { return pipe, nil },
	}

	return a, func(path, accept string) *http.Response {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://n1"+path, nil)
		must(t, err)
		req.Header.Set("Accept", accept)
		res, err := transport.RoundTrip(req)
		must(t, err)
		t.Cleanup(func() { _ = res.Body.Close() })
		if res.StatusCode != http.StatusOK || res.ProtoMajor != 2 {
			t.Fatalf("%s %s", res.Proto, res.Status)
		}
		return res
	}
}

// HTTP/2 resets a stream whose write deadline passes, even while the stream is idle.
func TestIdleStreamsSurviveOverHTTP2(t *testing.T) {
	for _, path := range []string{"/v1/events", "/v1/services/web"} {
		synctest.Test(t, func(t *testing.T) {
			a, get := overHTTP2(t)
			lines := bufio.NewScanner(get(path, "text/event-stream").Body)
			<-time.After(5 * time.Minute) // of the bubble
			a.cluster.Report(httpapitest.InstanceID(1), "", fsm.Unhealthy)

			for lines.Scan() {
				if strings.Contains(lines.Text(), "unhealthy") {
					return
				}
			}
			t.Errorf("%s ended before the change: %v", path, lines.Err())
		})
	}
}

func TestBlockingReadOutlastsTimeoutsOverHTTP2(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, get := overHTTP2(t)
		_, err := io.ReadAll(get(web(a, "5m"), "application/json").Body)
		must(t, err)
	})
}

func TestShutdownDoesNotWaitForUnusedConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t)
		piped(t, a)
		synctest.Wait()

		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // of the bubble
		defer cancel()
		must(t, a.server.Shutdown(ctx))
	})
}

// The CLI of 63a52cb sends a Host without a name for "-e :7700", and scripts end lines with a bare line feed.
func TestLenientRequests(t *testing.T) {
	dial := listening(t, newAPI(t))
	for _, request := range []string{
		"GET /v1/groups HTTP/1.1\r\nHost: :7700\r\n\r\n",
		"GET /v1/groups HTTP/1.1\nHost: n1\n\n",
	} {
		l := dial()
		_, err := io.WriteString(l.conn, request)
		must(t, err)
		l.whole(http.MethodGet)
	}
}
