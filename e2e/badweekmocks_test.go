//go:build linux

package e2e_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// behavior is what a [dependency] does with a call. It reports whether the call succeeds.
type behavior func(ctx context.Context) bool

func takes(d time.Duration) behavior {
	return func(ctx context.Context) bool { return async.Sleep(ctx, d) }
}

func refuses(context.Context) bool { return false }

// thrashes serves one call at a time: ten a second for up to 12 callers, and fewer for more.
func thrashes() behavior {
	var callers atomic.Int64
	disk := make(chan struct{}, 1)
	return func(ctx context.Context) bool {
		callers.Add(1)
		defer callers.Add(-1)
		disk <- struct{}{}
		defer func() { <-disk }()
		return async.Sleep(ctx, time.Duration(max(12, callers.Load()))*100*time.Millisecond/12)
	}
}

// dependency is a mock of a database or a provider outside the cluster.
type dependency struct {
	// flags make storySource call it.
	flags []string

	mu     sync.Mutex
	behave behavior
	// served has the paths of the calls that have succeeded.
	served map[string]bool
}

// newDependency starts one that is healthy.
func newDependency(t *testing.T) *dependency {
	d := &dependency{served: map[string]bool{}}
	d.recovers()
	server := httptest.NewServer(d)
	t.Cleanup(server.Close)

	host, port, err := net.SplitHostPort(server.Listener.Addr().String())
	must(t, err)
	d.flags = []string{"--env", "DB_HOST=" + host, "--env", "DB_PORT=" + port, "--env", "DB_TIMEOUT=25", "--env", "DELAY=0"}
	return d
}

func (d *dependency) now(b behavior) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.behave = b
}

func (d *dependency) recovers() { d.now(takes(20 * time.Millisecond)) }

func (d *dependency) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	d.mu.Lock()
	behave := d.behave
	d.mu.Unlock()
	if !behave(r.Context()) {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.served[r.URL.Path] = true
}

// pathsServed counts the tasks that have succeeded, because each calls a path of its own.
func (d *dependency) pathsServed() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.served)
}

// resolver is a mock of a name server, which only storySource asks. It echoes each query, unless it is silent.
type resolver struct {
	// flags make storySource ask it before each call of its database.
	flags    []string
	isSilent atomic.Bool
}

func newResolver(t *testing.T) *resolver {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	must(t, err)
	_, port, err := net.SplitHostPort(conn.LocalAddr().String())
	must(t, err)
	r := &resolver{flags: []string{"--env", "RESOLVER_PORT=" + port}}

	var server sync.WaitGroup
	server.Go(func() { r.serve(conn) })
	t.Cleanup(func() {
		must(t, conn.Close())
		server.Wait()
	})
	return r
}

func (r *resolver) serve(conn net.PacketConn) {
	query := make([]byte, 64)
	for {
		size, peer, err := conn.ReadFrom(query)
		if err != nil {
			return
		}
		if !r.isSilent.Load() {
			_, _ = conn.WriteTo(query[:size], peer) // the program's timeout covers a lost response
		}
	}
}
