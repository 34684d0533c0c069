package proxy

import (
	"cmp"
	"context"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/budget"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/problem"
)

// ownRequest is a request that Paceline makes itself, such as an alarm. It has no connection, so it skips the stages
// accept, match and admit, and its exchange has no [downstream].
type ownRequest struct {
	ctx   context.Context // ends the waits for an instance, and see [ownRequest.endsWithContext]
	head  []byte          // of HTTP/1.1, with a Content-Length
	body  []byte
	shard shardState // for a service that routes by shard
	// run is the loop of attempts of this kind of request. It reads the response, and decides what its outcome counts towards.
	run func(*exchange) (status int, err error)
	// isRelayed says that it stands for a client's request, which the proxy that was asked has counted, and will log.
	isRelayed bool

	claim budget.Claim
}

// ownTarget returns the newest target of a group, which is nil if it has no service.
func (p *Proxy) ownTarget(group string) (*target, error) {
	if p.plans.current.Load() == nil || p.life.Err() != nil {
		return nil, fsm.Errorf(fsm.Unavailable, "node", p.cfg.Node, "is not routing requests")
	}
	return p.plans.caughtUp().targets[group], nil
}

// sendOwn is the one way in for such a request. It returns the result of r.run, or the error of r.ctx if that ends first.
// An attempt that has begun then goes on without its caller, as it does when a client leaves, unless it ends with its context.
func (p *Proxy) sendOwn(t *target, r *ownRequest) (int, error) {
	if t.stamp.maintenance != nil && !r.isRelayed && !r.shard.isOperator && !r.shard.isQuestion() {
		return 0, fsm.Errorf(fsm.Unavailable, "group", t.group, "is in maintenance")
	}
	if r.endsWithContext() {
		status, err := p.runOwn(t, r)
		if err != nil && r.ctx.Err() != nil {
			return 0, r.ctx.Err()
		}
		return status, err
	}

	var status int
	done := make(chan error, 1)
	go func() {
		var err error
		status, err = p.runOwn(t, r)
		done <- err
	}()

	select {
	case err := <-done:
		return status, err
	case <-r.ctx.Done():
		return 0, r.ctx.Err()
	}
}

// runOwn charges a request to the budget, counts it as demand, runs its exchange and logs it.
func (p *Proxy) runOwn(t *target, r *ownRequest) (status int, err error) {
	from := &party{p: p, at: &endpoint{kind: kindKeys}, peer: netip.AddrFrom4([4]byte{127, 0, 0, 1}), proto: "http"}
	w := workPool.Get().(*work)
	defer w.put()

	if _, err := http1.ParseRequest(r.head, &w.req); err != nil {
		return 0, err
	}
	w.body = r.body

	p.budget.Open(&r.claim, r, from.owner(t.group, from.peer))
	defer r.claim.Close()
	if !r.isRelayed {
		t.arrivals.Add(1)
	}
	if !r.claim.Take(requestCost(&w.req)) || (len(r.body) > smallHead && !r.claim.Take(memory(2*int64(len(r.body))))) {
		return 0, errorOf(overloaded())
	}

	now := p.clock.Now()
	w.visit = visit{from: from, began: now, t: t}
	x := &w.x
	x.watched, x.w, x.began, x.claim, x.shard = r, w, now, &r.claim, r.shard
	x.begin(from, t, &w.req, from.peer, now)
	if r.endsWithContext() {
		defer context.AfterFunc(r.ctx, r.claim.Abort)()
	}
	if r.isRelayed {
		return r.run(x)
	}

	t.stats.inflight.Add(1)
	defer t.stats.inflight.Add(-1)
	defer x.log()
	return r.run(x)
}

// endsWithContext reports whether the end of r.ctx closes the connection of an attempt, at the latest when its dial has ended.
// A relayed request has no effect but its reply, and a task's program learns in this way that the task was cancelled.
func (r *ownRequest) endsWithContext() bool { return r.isRelayed || r.shard.isTask() }

// hasLeft implements [requester].
func (r *ownRequest) hasLeft() bool { return r.ctx.Err() != nil }

// IdleSince implements [budget.Holder]. A request is never idle.
func (*ownRequest) IdleSince() (time.Duration, bool) { return 0, false }

// Shed implements [budget.Holder]. It has nothing to do: the claim itself ends the wait or the attempt that it watches.
func (*ownRequest) Shed() {}

// errorOf returns a response of the proxy itself as an error.
func errorOf(a problem.Response) error {
	return fsm.Errorf(fsm.Unavailable, "", "", "%s", cmp.Or(a.Message, http.StatusText(a.Status)))
}

// Alarms and calls between keys come from no client. They get the service's host and scheme, because frameworks refuse
// or redirect a request that has others.

// ownHost returns the host of a request that no client has sent: the canonical host, or else the first without a wildcard.
func (t *target) ownHost() string {
	if t.spec.CanonicalHost != "" { // instances get no other from clients
		return t.spec.CanonicalHost
	}

	for _, host := range t.spec.Hosts {
		if !strings.HasPrefix(host, "*.") {
			return host
		}
	}
	return "localhost"
}

// ownScheme returns the scheme of such a request.
func (t *target) ownScheme() string {
	if t.spec.HasHTTPS() {
		return "https"
	}
	return "http"
}

// ownHostFor is ownHost for a request to a key. If the service's keys are hosts, that is the key itself, unless a Host
// field cannot have it.
func (t *target) ownHostFor(key string) string {
	if t.shards.key.IsHost() && isHostName(key) {
		return key
	}
	return t.ownHost()
}

// isHostName reports whether a text has only the characters of a host name.
func isHostName(text string) bool {
	return header.ConsistsOf([]byte(text), "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._")
}
