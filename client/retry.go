package client

import (
	"context"
	"errors"
	"net"
	"net/http"
	"regexp"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// electionTime is more than the election of a leader takes. A node waits for
	// one itself, for longer, before it answers that there is none.
	electionTime = 2 * time.Second
	// readyTime is how long a node may take to say whether it is ready.
	readyTime = time.Second
	// staleAge is the age of a response from which its node may have lost the cluster.
	staleAge = 5 * time.Second
)

// reshardPlans matches the path of a dry run, which is a POST that changes nothing.
var reshardPlans = regexp.MustCompile(`^/v1/keyspaces/[^/?]+/reshard/plan(\?|$)`)

// isWrite reports whether the request may change anything.
func (r *request) isWrite() bool {
	return r.method != http.MethodGet && !reshardPlans.MatchString(r.path)
}

// failures are the failed attempts of one call, and what they say together.
type failures struct {
	write bool
	// told is the last answer, or the last error when no node has answered.
	told *Problem
	// open is an attempt at a write that may have been applied, or still may be.
	open *Problem
	// foreign is an attempt at a server whose certificate is not of the token's cluster.
	foreign *Problem
	// responded says that a node has responded.
	responded bool
}

// add takes the outcome of an attempt. A node's response is only replaced by a later response: it says more than
// that another endpoint is down, or that the time ran out.
func (f *failures) add(p *Problem) {
	if f.write && f.open == nil && p.mayApply() {
		f.open = p
	}

	gotNoResponse := p.Code == CodeUnreachable || p.Code == CodeTimeout
	if !f.responded || !gotNoResponse {
		f.told = p
	}

	f.responded = f.responded || p.Status != 0
	if errors.Is(p.cause, ErrOtherCluster) {
		f.foreign = p
	}
	if f.onlyForeign() {
		f.told = f.foreign // it says more than a node that is gone
	}
}

// onlyForeign reports whether all servers that were reached are not of the token's cluster.
func (f *failures) onlyForeign() bool { return f.foreign != nil && !f.responded }

// problem is the error of the whole call. A node that says "it was not applied"
// speaks of its own attempt only.
func (f *failures) problem() *Problem {
	if f.open == nil || f.open == f.told || !f.told.retryable() {
		return f.told
	}
	return &Problem{
		Title: "Unknown outcome", Code: fsm.UnknownOutcome, Status: f.told.Status, RequestID: f.told.RequestID, cause: f.told,
		Detail: f.told.Error() + "; another attempt at this write got no response and may still be applied",
		Hint:   "check the current state, or retry with the same Idempotency-Key so that the write is applied only once",
	}
}

// noLeader reports whether the last answer was that there is no leader.
func (f *failures) noLeader() bool { return f.told != nil && f.told.Code == fsm.NoLeader }

// leaderless reports whether a node has waited for a leader in vain.
func (f *failures) leaderless(since time.Time) bool {
	return f.noLeader() && time.Since(since) >= electionTime
}

// mayApply reports whether a write that ended so may be applied all the same.
func (p *Problem) mayApply() bool {
	var dial *net.OpError
	switch p.Code {
	case fsm.UnknownOutcome, CodeTimeout:
		return true
	case CodeUnreachable:
		unsent := errors.Is(p.cause, ErrOtherCluster) || (errors.As(p.cause, &dial) && dial.Op == "dial")
		return !unsent
	}
	return false
}

// isBlockingRead reports whether the request waits for a change. Other requests that take long, such as uploads, do not.
func (r *request) isBlockingRead() bool { return r.blocking > 0 && r.query.Has("index") }

// shortenWait takes time off a blocking read that is sent again, so that it ends before the call's deadline.
func (r *request) shortenWait(by time.Duration) {
	if r.isBlockingRead() && by > 0 {
		r.query.Set("wait", max(0, r.blocking-by).Round(time.Millisecond).String())
	}
}

// leaveStaleNode moves the client to a node that is ready, if its own node may have lost the cluster and would report
// no change. Without such a node it stays: old data is all that there is.
func (c *Client) leaveStaleNode(ctx context.Context) {
	if !c.isStale.Load() || len(c.endpoints) == 1 {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, c.timeout/3) // the request needs the rest
	defer cancel()
	first := int(c.current.Load())
	for i := range c.endpoints {
		n := (first + i) % len(c.endpoints)
		if c.ready(ctx, uint32(n)) {
			c.current.Store(uint32(n))
			return
		}
	}
}

// ready asks a node whether it has a leader and can serve.
func (c *Client) ready(ctx context.Context, n uint32) bool {
	return c.probe(ctx, n, "/readyz", readyTime) == http.StatusOK
}

// probe returns the status with which endpoint n responds to a health check within a time; 0 if it does not respond.
func (c *Client) probe(ctx context.Context, n uint32, path string, limit time.Duration) int {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.endpoints[n]+path, nil)
	if err != nil {
		return 0
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return 0
	}

	c.heard[n].Add(1)
	drain(resp.Body)
	return resp.StatusCode
}

// leave moves the client on from endpoint n, unless it has moved already.
func (c *Client) leave(n uint32) { c.current.CompareAndSwap(n, (n+1)%uint32(len(c.endpoints))) }

// leaveUnresponsive makes the next call avoid endpoint n if an attempt there has failed for lack of a response.
func (c *Client) leaveUnresponsive(n uint32, r *request, p *Problem) {
	isInterrupted := errors.Is(p.cause, context.Canceled)
	isOverdue := p.Code == CodeTimeout && !isInterrupted && r.blocking == 0 // a blocking read may just have seen no change
	if isOverdue || p.Code == CodeUnreachable {
		c.leave(n)
	}
}
