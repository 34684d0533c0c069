//go:build linux

package apps_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// writersPerHost is also the number of connections in the application's pool.
	writersPerHost = 3
	writePause     = 200 * time.Millisecond
)

// rowWriters are clients that store numbered rows through the application of examples/patroni. Each runs on one host and
// uses that host's instance, so it keeps writing while the host is cut off. None has a timeout: a request that hangs stops its client.
type rowWriters struct {
	*rowLedger
	lastRow atomic.Int64
}

func startRowWriters(t *testing.T, h *hosts) *rowWriters {
	w := &rowWriters{rowLedger: newRowLedger()}
	ctx, cancel := context.WithCancel(h.ctx)

	var running sync.WaitGroup
	for _, m := range h.all {
		web := &http.Client{Transport: &http.Transport{
			DialContext:         func(context.Context, string, string) (net.Conn, error) { return dialApplication(m) },
			MaxIdleConnsPerHost: writersPerHost,
			MaxConnsPerHost:     writersPerHost,
		}}
		for _, name := range writerNames(m) {
			running.Go(func() { w.write(ctx, web, name) })
		}
	}

	t.Cleanup(func() {
		cancel()
		running.Wait()
	})
	return w
}

func writerNames(on ...*host) []string {
	var names []string
	for _, m := range on {
		for k := range writersPerHost {
			names = append(names, fmt.Sprintf("%s/%d", m.name, k))
		}
	}
	return names
}

// dialApplication connects to the host's own instance, from within the host.
func dialApplication(m *host) (conn net.Conn, err error) {
	// The lookup starts a process, and fails for as long as the host is off, so it must be rare.
	if !async.Sleep(m.hosts.ctx, 2*time.Second) {
		return nil, m.hosts.ctx.Err()
	}

	running, err := listInstances(m, "shop-web --state running --node "+m.name)
	if len(running) == 0 {
		return nil, errors.Join(err, errors.New("the application does not run"))
	}

	err = m.InNetwork(func() (err error) {
		conn, err = net.Dial("tcp", running[0].Address)
		return err
	})
	return conn, err
}

func (w *rowWriters) write(ctx context.Context, web *http.Client, name string) {
	for async.Sleep(ctx, writePause) {
		row := w.lastRow.Add(1)
		if err := putRow(ctx, web, row); err != nil {
			w.add(entry{Host: name, Error: time.Now().Format(time.TimeOnly) + " " + err.Error()})
		} else {
			w.add(entry{Host: name, Row: row, At: unixSeconds(time.Now())})
		}
	}
}

func putRow(ctx context.Context, web *http.Client, row int64) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPut, fmt.Sprint("http://web/", row), nil)
	if err != nil {
		return err
	}
	response, err := web.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close() //nolint:errcheck // only read

	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", response.Status, body)
	}
	return err
}

// committedOn returns the commits of the clients on these hosts, oldest first.
func (w *rowWriters) committedOn(on []*host) []entry {
	names := writerNames(on...)
	return slices.DeleteFunc(w.committed(), func(e entry) bool { return !slices.Contains(names, e.Host) })
}

// forgetSince drops the commits that a restore may have undone.
func (w *rowWriters) forgetSince(since time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.commits = slices.DeleteFunc(w.commits, func(e entry) bool { return e.At >= unixSeconds(since) })
}
