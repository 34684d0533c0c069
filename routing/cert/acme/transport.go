package acme

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	dialTimeout = 10 * time.Second
	// maxResponse bounds a response's body, which acmez reads whole.
	maxResponse = 1 << 20
)

// InternetTransport reaches any CA, through the proxy that HTTPS_PROXY names unless NO_PROXY exempts the CA.
func InternetTransport() *http.Transport {
	return &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: (&net.Dialer{Timeout: dialTimeout}).DialContext}
}

// LoopbackTransport is for tests and the simulation. It passes only loopback addresses to dial, resolves no name and
// uses no proxy.
func LoopbackTransport(dial func(ctx context.Context, network, addr string) (net.Conn, error)) *http.Transport {
	return &http.Transport{DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
		host, port, _ := net.SplitHostPort(addr)
		if host == "localhost" {
			host = "127.0.0.1"
		}

		ip, err := netip.ParseAddr(host)
		if err != nil || !ip.IsLoopback() {
			return nil, &net.OpError{Op: "dial", Net: network, Err: fmt.Errorf("%s is not a loopback address, and tests contact no other", host)}
		}
		return dial(ctx, network, net.JoinHostPort(host, port))
	}}
}

// caTransport adds to a transport what acmez leaves out: HTTPS only, a limit of size, and Retry-After.
type caTransport struct {
	*http.Transport
	now func() time.Time
	// err fails every request if the settings are not usable.
	err error
}

func newCATransport(base *http.Transport, settings *fsm.ACMESettings, now func() time.Time) *caTransport {
	t := &caTransport{Transport: base.Clone(), now: now}
	t.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12}
	t.TLSHandshakeTimeout = dialTimeout
	t.MaxIdleConnsPerHost = workers[FirstOrder]
	t.IdleConnTimeout = 30 * time.Second

	if settings.RootCAs != "" {
		t.TLSClientConfig.RootCAs = x509.NewCertPool()
		if !t.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(settings.RootCAs)) {
			t.err = settingsError{errors.New("the CA file has no certificate in PEM")}
		}
	}
	return t
}

// RoundTrip implements [http.RoundTripper].
func (t *caTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	if t.err != nil {
		return nil, t.err
	}
	if req.URL.Scheme != "https" {
		return nil, errors.New("the CA named a URL that does not begin with https://")
	}

	resp, err := t.Transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}

	if noted, ok := req.Context().Value(retryAfterKey{}).(*retryAfter); ok {
		noted.set(resp, t.now())
	}
	resp.Body = http.MaxBytesReader(nil, resp.Body, maxResponse)
	return resp, nil
}

// retryAfter holds the Retry-After of a task's last response: in at if that was an error, else in poll.
type retryAfter struct{ at, poll atomic.Pointer[time.Time] }

type retryAfterKey struct{}

func withRetryAfter(ctx context.Context) (context.Context, *retryAfter) {
	noted := &retryAfter{}
	return context.WithValue(ctx, retryAfterKey{}, noted), noted
}

func (r *retryAfter) set(resp *http.Response, now time.Time) {
	r.at.Store(nil)
	r.poll.Store(nil)
	noted := &r.at
	if resp.StatusCode < http.StatusBadRequest {
		noted = &r.poll
	}

	value := resp.Header.Get("Retry-After")
	at, err := http.ParseTime(value)
	if err != nil {
		seconds, _ := strconv.ParseInt(value, 10, 32) // 0 if it is no number, and the largest one if it is too large
		at = now.Add(time.Duration(seconds) * time.Second)
	}
	if at.After(now) {
		noted.Store(new(earlier(at, now.Add(maxRetryAfter)).UTC()))
	}
}

// get returns the zero time if there is none.
func (r *retryAfter) get() time.Time {
	if at := r.at.Load(); at != nil {
		return *at
	}
	return time.Time{}
}

// pollIn returns how long the CA wants the next poll to wait.
func (r *retryAfter) pollIn(now time.Time) time.Duration {
	if at := r.poll.Load(); at != nil {
		return at.Sub(now)
	}
	return 0
}
