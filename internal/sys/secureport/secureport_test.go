package secureport_test

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/pacelinehq/paceline/internal/sys/secureport"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// serve answers "secure" or "plain" at a port, and returns its address.
func serve(t *testing.T, plain bool) string {
	certificates := httptest.NewUnstartedServer(nil)
	certificates.StartTLS()
	defer certificates.Close()
	raw, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS != nil {
			_, _ = io.WriteString(w, "secure")
		} else {
			_, _ = io.WriteString(w, "plain")
		}
	})}
	l := secureport.Listen(raw, secureport.Config{
		TLS:     &tls.Config{Certificates: certificates.TLS.Certificates, NextProtos: []string{"http/1.1"}},
		Plain:   func(net.Conn) bool { return plain },
		Refusal: "HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\nuse https",
	})
	ended := make(chan error)
	go func() { ended <- s.Serve(l) }()
	t.Cleanup(func() {
		_ = s.Close()
		if err := <-ended; !errors.Is(err, http.ErrServerClosed) {
			t.Error(err)
		}
	})
	return raw.Addr().String()
}

func get(t *testing.T, url string) string {
	t.Helper()
	c := http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	res, err := c.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestOnePort(t *testing.T) {
	silent := func(addr string) { // neither holds up others nor outlives the port
		c, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
	}
	near, far := serve(t, true), serve(t, false)
	silent(near)
	silent(far)
	for url, want := range map[string]string{
		"http://" + near: "plain", "https://" + near: "secure", "http://" + far: "use https", "https://" + far: "secure",
	} {
		if got := get(t, url); got != want {
			t.Errorf("%s: %q, expected %q", strings.SplitN(url, ":", 2)[0], got, want)
		}
	}
}

func TestSameMachine(t *testing.T) {
	for _, c := range []struct {
		remote, local string
		same          bool
	}{
		{"127.0.0.1", "127.0.0.1", true}, {"::1", "::1", true}, {"10.0.0.1", "10.0.0.1", true}, {"10.0.0.2", "10.0.0.1", false}, {"", "", false},
	} {
		remote, _ := netip.ParseAddr(c.remote)
		local, _ := netip.ParseAddr(c.local)
		if secureport.SameMachine(remote, local) != c.same {
			t.Errorf("%q to %q: %v", c.remote, c.local, !c.same)
		}
	}
}
