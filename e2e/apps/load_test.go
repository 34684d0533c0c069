//go:build linux

package apps_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// sender sends one request, and fails unless the response is the expected one.
type sender func(ctx context.Context, c *caller, id string) error

// kind is a request that some clients send again and again.
type kind struct {
	name    string
	clients int
	pause   time.Duration
	// endless marks a stream, which lasts until its server or the load stops.
	endless bool
	send    sender
}

// load is the clients of all applications, and what they have seen.
type load struct {
	ctx     context.Context
	address string // of the balancer
	apps    []*application
	grpc    *grpcClient

	running  context.Context // ends when no more requests are to begin
	end      context.CancelFunc
	clients  sync.WaitGroup
	lastID   atomic.Int64
	cutsPass atomic.Bool

	mu       sync.Mutex
	phase    string
	outcomes map[*application][]outcome
}

func startLoad(c *cluster, address string, apps []*application) *load {
	l := &load{ctx: c.ctx, address: address, apps: apps, phase: "the start", outcomes: map[*application][]outcome{}}
	if slices.ContainsFunc(apps, func(app *application) bool { return app.name == "grpc" }) {
		l.grpc = startGRPCClient(c, address)
	}

	l.running, l.end = context.WithCancel(c.ctx)
	c.t.Cleanup(l.stop)
	for _, app := range apps {
		for _, k := range app.kinds {
			for i := range k.clients {
				delay := time.Duration(i) * 700 * time.Millisecond // so that slow requests overlap
				l.clients.Go(func() { l.run(app, k, delay) })
			}
		}
	}

	c.eventually("the load to start", l.covered)
	return l
}

// run is one client.
func (l *load) run(app *application, k kind, delay time.Duration) {
	c := l.newCaller(app)
	defer c.close()

	for async.Sleep(l.running, delay) && l.running.Err() == nil {
		o := l.send(c, k, fmt.Sprintf("%s-%d", app.name, l.lastID.Add(1)))
		l.mu.Lock()
		l.outcomes[app] = append(l.outcomes[app], o)
		l.mu.Unlock()

		delay = k.pause
		if o.err != nil {
			delay = quickPause
		}
	}
}

func (l *load) send(c *caller, k kind, id string) outcome {
	ctx, cancel := context.WithTimeout(l.ctx, patience)
	defer cancel()
	if k.endless {
		ctx = l.ctx
	}

	err := k.send(ctx, c, id)
	if errors.Is(err, errStreamCut) && l.cutsPass.Load() {
		err = nil
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	return outcome{id: id, kind: k.name, phase: l.phase, err: err}
}

func (l *load) enter(phase string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.phase = phase
}

// allowCutStreams accepts from now on that an open stream ends without a goodbye.
func (l *load) allowCutStreams() { l.cutsPass.Store(true) }

// covered fails until a request of every kind, other than streams, has ended in this phase.
func (l *load) covered() error {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, app := range l.apps {
		for _, k := range app.kinds {
			isOfNow := func(o outcome) bool { return o.kind == k.name && o.phase == l.phase }
			if !k.endless && !slices.ContainsFunc(l.outcomes[app], isOfNow) {
				return fmt.Errorf("no %s request to %s has ended", k.name, app.name)
			}
		}
	}
	return nil
}

// stop waits for the requests in flight.
func (l *load) stop() {
	l.end()
	l.clients.Wait()
}

func (l *load) outcomesOf(app *application) []outcome {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.outcomes[app])
}
