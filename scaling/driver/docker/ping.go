package docker

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/moby/moby/client"
)

const (
	// pingTimeout is how long the engine may take to respond to a ping.
	pingTimeout = 3 * time.Second
	// launchHungAfter is how long it may take to create or to start a container.
	launchHungAfter = 25 * time.Second
)

// Ping returns an error if the engine does not respond, or hangs in a launch. A proxy in front of the socket may refuse the
// request, which is a response too.
func (d *Driver) Ping(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()

	err := d.engine.call(ctx, func(context.Context, *client.Client) error { return nil }) // connecting pings
	return cmp.Or(err, d.launches.check())
}

// launchCalls tracks the calls that create or start a container. An engine can hang in those while it responds to pings.
type launchCalls struct {
	// hungAfter is how long one may take.
	hungAfter time.Duration

	mu    sync.Mutex
	begun map[*container]time.Time
}

// launchCall makes a short request that is part of a launch.
func (d *Driver) launchCall(ctx context.Context, c *container, do request) error {
	l := &d.launches
	l.mu.Lock()
	l.begun[c] = time.Now()
	l.mu.Unlock()

	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.begun, c)
	}()
	return d.engine.call(ctx, do)
}

// check returns an error while a call hangs.
func (l *launchCalls) check() error {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, begun := range l.begun {
		if time.Since(begun) >= l.hungAfter {
			return unavailable("has not created or started a container within %s", l.hungAfter)
		}
	}
	return nil
}
