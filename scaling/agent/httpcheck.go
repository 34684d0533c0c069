package agent

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// maxProbeBody is how much of a response is read.
const maxProbeBody = 64 << 10

// checkHTTP makes one http check. It connects to addr whatever the check's host is, and follows no redirect.
func checkHTTP(ctx context.Context, addr string, c fsm.HealthCheck) (status int, err error) {
	r, err := checkRequest(ctx, addr, c)
	if err != nil {
		return 0, err
	}

	transport := checkTransport(c)
	defer transport.CloseIdleConnections() // also cancels a connection attempt that outlives the check

	resp, err := transport.RoundTrip(r)
	if _, isPlain := errors.AsType[tls.RecordHeaderError](err); isPlain {
		return 0, noResponse{errors.New("does not use TLS"), "if the program serves plain HTTP, set --check-https=false"}
	}
	if err != nil {
		return 0, brief(ctx, err)
	}
	defer resp.Body.Close() //nolint:errcheck // only read

	if resp.StatusCode >= http.StatusOK { // the body of a 101 is the connection itself, which ctx does not end
		_, _ = io.CopyN(io.Discard, resp.Body, maxProbeBody)
	}
	if !c.AcceptsStatus(resp.StatusCode) {
		return resp.StatusCode, fmt.Errorf("returned %s%s", statusText(resp.StatusCode), statusAdvice(resp.StatusCode, c))
	}
	return resp.StatusCode, nil
}

func checkRequest(ctx context.Context, addr string, c fsm.HealthCheck) (*http.Request, error) {
	scheme := "http://"
	if c.HTTPS {
		scheme = "https://"
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+addr+c.Path, nil)
	if err != nil {
		return nil, err
	}

	r.Header.Set("User-Agent", userAgent)
	for _, name := range slices.Sorted(maps.Keys(c.Headers)) {
		r.Header.Set(name, c.Headers[name])
	}
	if c.Host != "" {
		r.Host = c.Host
	}
	return r, nil
}

// checkTransport returns a transport for one check, because the TLS server name is a setting of the transport.
func checkTransport(c fsm.HealthCheck) *http.Transport {
	t := &http.Transport{DialContext: dialInstance, DisableKeepAlives: true, DisableCompression: true, MaxResponseHeaderBytes: maxProbeHeader}
	if c.HTTPS {
		host := url.URL{Host: c.Host}
		t.TLSClientConfig = &tls.Config{ServerName: host.Hostname(), InsecureSkipVerify: true} //nolint:gosec // no certificate names an instance's address
	}
	return t
}

// statusAdvice names the flag that may fix a failing status. Frameworks reject an unknown Host with 400, 403 or 421.
func statusAdvice(status int, c fsm.HealthCheck) string {
	switch {
	case status >= http.StatusMultipleChoices && status < http.StatusBadRequest:
		return "; check a path that does not redirect, or set --check-header 'X-Forwarded-Proto: https' or --check-status 200-399"
	case status != http.StatusBadRequest && status != http.StatusForbidden && status != http.StatusMisdirectedRequest:
		return ""
	case c.Host == "":
		return "; if the program accepts only certain hosts, set --check-host"
	}
	return "; check that the program accepts the host set with --check-host"
}
