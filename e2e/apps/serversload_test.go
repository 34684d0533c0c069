//go:build linux

package apps_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// The pause between two requests of a visitor, and the most that one sends.
const (
	visitPause = 100 * time.Millisecond
	maxVisits  = 20_000
)

// A dialer opens a visitor's next connection.
type dialer func(ctx context.Context) (net.Conn, error)

// dial connects from the switch, which is outside the cluster, to a port of a server.
func (p *provider) dial(m *server, port string) dialer {
	return func(ctx context.Context) (conn net.Conn, err error) {
		err = p.InNetwork(func() error {
			conn, err = (&net.Dialer{Timeout: 10 * time.Second}).DialContext(ctx, "tcp", net.JoinHostPort(m.IP, port))
			return err
		})
		return conn, err
	}
}

// balance does what the manual asks of a load balancer: it connects to the first server that says it is ready.
func (p *provider) balance(servers []*server) dialer {
	return func(ctx context.Context) (net.Conn, error) {
		var errs []error
		for _, m := range servers {
			dial := p.dial(m, "7780")
			checker := newVisitor(dial)
			_, err := visit(ctx, checker, "GET http://"+m.IP+"/.well-known/paceline/ready")
			checker.CloseIdleConnections()
			if err == nil {
				return dial(ctx)
			}
			errs = append(errs, err)
		}
		return nil, errors.Join(errs...)
	}
}

// newVisitor returns a client that keeps its connection.
func newVisitor(dial dialer) *http.Client {
	connect := func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) }
	return &http.Client{Timeout: patience, Transport: &http.Transport{DialContext: connect}}
}

// visit sends a request such as "POST http://host/path BODY", and returns the body of a response with status 200.
func visit(ctx context.Context, visitor *http.Client, request string) (string, error) {
	method, rest, _ := strings.Cut(request, " ")
	url, body, _ := strings.Cut(rest, " ")
	r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	r.Header.Set("Content-Type", "application/json")

	response, err := visitor.Do(r)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()

	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s: %.300s", request, response.Status, text)
	}
	return string(text), err
}

// underLoad calls during while each visitor repeats each request, and fails the test for every request that fails.
// Go's client repeats no POST that it has sent.
func underLoad(t *testing.T, visitors []*http.Client, requests []string, during func()) {
	t.Helper()
	var sent, failed atomic.Int64
	var loops sync.WaitGroup
	done := make(chan struct{})

	repeat := func(visitor *http.Client, request string) {
		for range maxVisits {
			sent.Add(1)
			if _, err := visit(t.Context(), visitor, request); err != nil && failed.Add(1) <= 20 { //archtest:ok counts failures only
				t.Logf("%s: %v", time.Now().Format(time.TimeOnly), err)
			}

			select {
			case <-done:
				return
			case <-time.After(visitPause):
			}
		}
	}
	for _, visitor := range visitors {
		for _, request := range requests {
			loops.Go(func() { repeat(visitor, request) })
		}
	}

	defer func() {
		close(done)
		loops.Wait()
		t.Logf("%d of %d requests failed", failed.Load(), sent.Load())
		if failed.Load() > 0 {
			t.Fail()
		}
	}()
	during()
}
