package proxy

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// A shutdown waits for requests. It does not wait for what need never end: a connection without
// a request under way (an idle one, a tunnel, an event stream) is closed after timing.drain.
//
//	serving ── NotReady ──► serving, but not ready ── Finish ──► no keep-alive ── Shutdown ──► ports closed

// shutdownPoll is how often a shutdown checks the connections that it waits for.
const shutdownPoll = 10 * time.Millisecond

// requestCount counts the requests of one connection. A request counts as finished once it
// has become a tunnel or an event stream.
type requestCount struct {
	begun, finished atomic.Uint64
}

// finish counts the exchange as finished, once.
func (x *exchange) finish() {
	if !x.finished {
		x.finished = true
		x.requests.finished.Add(1)
	}
}

// becomeStream notes that the exchange is a tunnel or an event stream from now on: neither a shutdown
// nor the drain of its instance waits for it.
func (x *exchange) becomeStream() {
	x.finish()
	x.isStream = true
	x.up.streams.Add(1)
}

// quietness is what a shutdown knows of a connection: since when it has begun no request and had none under way.
type quietness struct {
	begun uint64
	since time.Duration
}

// Finish prepares [Proxy.Shutdown] while the ports stay open, so that requests under way can still use
// other services through this proxy. It ends keep-alive, and waits until the requests that are under
// way now have finished and other connections have had their time to end, or until ctx ends.
func (p *Proxy) Finish(ctx context.Context) {
	p.NotReady()
	p.ports.endKeepAlive()
	p.stopListening()

	p.stopping.Lock()
	defer p.stopping.Unlock()
	began := p.clock.Now()
	var open []*conn
	p.conns.Each(func(c *conn) {
		open = append(open, c)
		p.quiet[c] = quietness{c.requests.begun.Load(), began}
	})

	for {
		graceOver := p.clock.Now()-began >= p.timing.drain
		open = slices.DeleteFunc(open, func(c *conn) bool {
			return !p.conns.Has(c) || (graceOver && c.requests.finished.Load() >= p.quiet[c].begun)
		})
		if len(open) == 0 || !async.Sleep(ctx, shutdownPoll) {
			return
		}
	}
}

// awaitQuiet waits until no connection has had a request under way for timing.drain, and reports
// false if ctx ends first. Tunnels stay open meanwhile: a request may depend on one.
func (p *Proxy) awaitQuiet(ctx context.Context) bool {
	p.stopping.Lock()
	defer p.stopping.Unlock()
	for {
		now, isQuiet := p.clock.Now(), true
		p.conns.Each(func(c *conn) {
			q, known := p.quiet[c]
			finished, begun := c.requests.finished.Load(), c.requests.begun.Load()
			if !known || begun != q.begun || begun != finished {
				q = quietness{begun, now}
				p.quiet[c] = q
			}
			isQuiet = isQuiet && now-q.since >= p.timing.drain
		})
		if isQuiet {
			return true
		}
		if !async.Sleep(ctx, shutdownPoll) {
			return false
		}
	}
}

// stopServing closes the ports, and waits for the requests under way until ctx ends. It returns an error if some are left.
func (p *Proxy) stopServing(ctx context.Context) error {
	p.NotReady()
	p.ports.drain()
	p.stopListening()

	goAway, cancel := context.WithCancel(ctx)
	defer cancel()
	p.wg.Go(func() { _ = p.h2.shutdown(goAway) }) // its error says only that streams were left, which awaitQuiet knows

	if p.awaitQuiet(ctx) {
		return nil
	}
	return ctx.Err()
}

// withoutStoppingNodes drops the instances on nodes whose agent is shutting down: they cannot reach other
// services through their node's proxy until it is back. A pool keeps them if they are more than half of its
// usable instances, because the rest could not carry the load.
func (n *plan) withoutStoppingNodes(usable, steady []*upstream) (_, _ []*upstream) {
	isStopping := func(u *upstream) bool { return n.nodes[u.Node].stopping }
	if !slices.ContainsFunc(usable, isStopping) {
		return usable, steady
	}

	var stopping, others [fsm.NumPools]int
	for _, u := range usable {
		if isStopping(u) {
			stopping[u.pool]++
		} else {
			others[u.pool]++
		}
	}

	isAvoided := func(u *upstream) bool { return isStopping(u) && others[u.pool] >= max(1, stopping[u.pool]) }
	return slices.DeleteFunc(usable, isAvoided), slices.DeleteFunc(steady, isAvoided)
}
