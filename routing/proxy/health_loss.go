package proxy

import (
	"context"
	"math"
	"sync"
	"sync/atomic"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/sys/socket"
	"github.com/pacelinehq/paceline/routing/loss"
)

// lossWatch resets the connections to instances that are gone, by the rule of package loss. The janitor runs it, so
// requests pay nothing for it.
type lossWatch struct {
	*env
	plans   *planner
	checker loss.Checker
	// followed replaces the frozen state of a retiring proxy; nil while the state itself is followed.
	followed atomic.Pointer[map[string]loss.Suspicion]
}

// FollowLosses tells a retiring proxy which of the instances in its [Proxy.Usage] are suspect, by ID.
func (p *Proxy) FollowLosses(suspects map[string]loss.Suspicion) { p.losses.followed.Store(&suspects) }

// checkSuspects starts a check of each suspect instance that is in use, unless one is under way.
func (w *lossWatch) checkSuspects() {
	for _, i := range w.plans.instancesInUse() {
		suspicion, isSuspect := w.suspect(i)
		canCheck := suspicion.IsLost || !i.isBehindNode() // otherwise pings end the link to a node that is gone
		if isSuspect && canCheck && !i.isBeingChecked.Swap(true) {
			w.wg.Go(func() { w.check(i, suspicion) })
		}
	}
}

func (w *lossWatch) suspect(i *instance) (_ loss.Suspicion, isSuspect bool) {
	if followed := w.followed.Load(); followed != nil {
		suspicion, isSuspect := (*followed)[i.id]
		return suspicion, isSuspect
	}
	return loss.Suspect(w.cfg.Cluster, i.id, i.node)
}

func (w *lossWatch) check(i *instance, suspicion loss.Suspicion) {
	defer i.isBeingChecked.Store(false)

	if cause, mustReset := w.checker.Confirm(w.life, suspicion, i.addr); mustReset {
		w.plans.replanNow() // before the requests look for another instance
		if cause == loss.InstanceLost {
			w.awaitRequests(i)
		}
		w.checker.Record(i.group, i.id, cause, i.resetConnections())
	}
	async.Sleep(w.life, loss.Pause)
}

// awaitRequests gives the requests at a lost instance a moment to finish. It may well work: a retained instance
// serves until its replacement is healthy, and is then lost without draining.
func (w *lossWatch) awaitRequests(i *instance) {
	ctx, cancel := context.WithTimeout(w.life, w.timing.lostGrace)
	defer cancel()

	for i.requestsInFlight() > 0 {
		if !async.Sleep(ctx, 10*shutdownPoll) {
			return
		}
	}
}

// instancesInUse returns the instances that have something in flight, in the plan or not.
func (p *planner) instancesInUse() (list []*instance) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.forgetDeparted()
	list = append(list, p.departed...)
	for _, t := range p.targets() {
		for _, u := range t.all {
			if u.stats.inflight.Load() > 0 {
				list = append(list, u.instance)
			}
		}
	}
	return list
}

// resetConnections resets all connections to the instance, and returns how many were in use. A request that still waits
// for its response is retried, or gets a 502. Any other client is reset, so that it cannot take a part for the whole.
func (i *instance) resetConnections() int {
	i.expire(math.MaxInt64)

	var open []*upConn
	i.dialled.Each(func(c *upConn) {
		if c.inst == i {
			open = append(open, c)
		}
	})

	for _, c := range open {
		socket.ResetOnClose(c.Conn)
		c.client.reset()
	}
	i.cancelWaits(true)
	for _, c := range open {
		_ = c.Close()
	}
	i.h2c.Reset()
	return len(open)
}

// attachedClient is the client of a tunnel, or of a response that is still arriving. Closing the instance's side is not
// enough: that would end the client's cleanly, and not at all while the proxy waits only for the client.
type attachedClient struct {
	mu      sync.Mutex
	to      downstream // nil for none
	isReset bool
}

// attach names the client. It is reset at once if the connection to its instance has been.
func (a *attachedClient) attach(to downstream) {
	a.mu.Lock()
	defer a.mu.Unlock()

	a.to = to
	if a.isReset {
		to.reset()
	}
}

// detach frees the client for other requests, and reports whether it was reset.
func (a *attachedClient) detach() (wasReset bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	a.to = nil
	return a.isReset
}

func (a *attachedClient) reset() {
	a.mu.Lock()
	defer a.mu.Unlock()

	a.isReset = true
	if a.to != nil {
		a.to.reset()
	}
}
