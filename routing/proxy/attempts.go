package proxy

import (
	"net/http"
	"sync/atomic"

	"github.com/pacelinehq/paceline/routing/http1"
)

// attempts decides what a request or a TCP connection does next, until it has its answer. It has all the
// rules of retries, and no clock, socket or lock: a [picker] carries its steps out and reports their outcomes.
//
//	tryFirst ── noInstance ──► waitForInstance ── waitFailed ──► answer
//	  ▲  │                        │ one is found, and tried
//	  │  ▼                        ▼
//	  │ an attempt, which ends as
//	  │  ├─ answered, invalid, cutOff, streamReset, unsendable,
//	  │  │  timedOut, clientGone, noQuorum ───────────────────────────────────────► answer
//	  │  ├─ stale ──────────────────────── wouldRepeat, in time ─────► trySame, else answer
//	  │  ├─ badStatus, unanswered, hung,
//	  │  │  tryTimedOut ── wouldRepeat, in time, may move, mayRetry ─► tryOther, else answer
//	  │  ├─ starved ────────────────────── mayRetry ────────────────► tryOther, else answer
//	  │  └─ refused, unreachable ───────── mayRetry ────────────────► tryOther
//	  │                                       │ else                     │ noInstance
//	  │                                       ▼                          ▼
//	  └────────── pauseOver ────────────── waitForCapacity; answer if isDelivered, or on waitFailed
//
// A request that is routed by shard is never repeated, unless its owner has refused it:
//
//	tryFirst ──► an attempt ── refused, unreachable, refusedByOwner ──► waitForOwner ── waitFailed ──► answer
//	   └─ noInstance ─┼───────────────────────────────────────────────────▲   └─ it is found, and tried
//	                  └─ any other outcome ──► answer
type attempts struct {
	isRepeatable bool // sending it again can do no harm
	isSharded    bool // the last choice was by shard
	isTCP        bool // it neither adds to the budget nor spends from it
	isDelivered  bool // an instance has had it, and may have acted on it
	hasResponse  bool // a part of a response has come, so the instance has acted on it
	wasStale     bool // an attempt has ended as stale

	retries int     // in all
	inRound int     // retries since the last tryFirst
	last    outcome // of the last step but for waits: what the answer is about
}

// step is what to do next: try, wait or answer.
type step uint8

const (
	tryFirst        step = iota // the session's instance, or the balancer's choice among all
	tryOther                    // an instance that was not tried; for a session its successor or a stand-in
	trySame                     // the same instance, on a new connection; that is no retry
	waitForInstance             // until there is one that is not full, and try it
	waitForCapacity             // a moment, because instances take no connections
	waitForOwner                // until the owner of its shard can take it, and try that
	answer                      // with the instance's answer if there is one, else with the failure
)

// outcome is how a step has ended.
type outcome uint8

const (
	answered    outcome = iota // the head of an answer has come
	badStatus                  // the same, with a status that the service retries
	unanswered                 // the connection ended without a byte of a response
	invalid                    // the response cannot be parsed, or breaks the protocol
	cutOff                     // the connection ended after the response had begun
	streamReset                // the instance has reset the stream of HTTP/2 after it had accepted it
	timedOut                   // timeouts.request is over
	tryTimedOut                // retry.perTryTimeout is over
	stale                      // a reused connection ended without a byte: the instance closed it while it was idle
	hung                       // a probe ended the wait for the answer
	clientGone                 // the client has left, or its body has failed
	unsendable                 // the request cannot be put into HTTP/2, or exceeds what the instance has announced

	// After these three there was no connection, so the instance has not seen the request.
	refused     // the instance did not take it, or not in time
	unreachable // a probe ended the wait for it
	starved     // this machine lacks descriptors, ports or memory, the proxy stops, or a listener's target port is closed

	// After these two the owner of a shard has declared that it has not begun the request.
	refusedByOwner
	refusedBodyLost // the body was streamed without a whole copy, so it cannot be sent again

	superseded // the owner has responded, but may lose the shard without saving it

	noInstance // there is none to try, or all are full
	noQuorum   // a session cannot be placed, and the service wants none without
	pauseOver  // the instances may be asked again
	waitFailed // the queue is full, the time is over, or no instance will come
)

// allowance is what a service has left for a retry.
type allowance struct {
	attempts   int  // in one round
	hasUntried bool // an instance is left that was not tried
	budget     *retryBudget
	isTooLate  bool // timeouts.request is used up, or the client has left
	mustStay   bool // no other instance has the state of its session
}

// newAttempts begins the attempts of a request, or with nil those of a TCP connection. A request
// is repeatable if its method is idempotent (RFC 9110, 9.2.2) and its body is kept.
func newAttempts(req *http1.Request) attempts {
	if req == nil {
		return attempts{isTCP: true}
	}
	switch string(req.Method) {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodPut, http.MethodDelete:
		return attempts{isRepeatable: isBodyKept(req)}
	}
	return attempts{}
}

// isBodyKept reports whether a request has no body, or one that is read as a whole before it is sent.
func isBodyKept(req *http1.Request) bool {
	return req.Body == http1.BodyNone || (req.Body == http1.BodyLength && req.Length <= replayLimit && !req.ExpectContinue)
}

// next returns the step that follows an outcome. The first step is tryFirst.
func (a *attempts) next(o outcome, left allowance) step {
	if o != pauseOver && o != waitFailed {
		a.last = o
	}
	if a.isSharded {
		return nextByShard(o)
	}

	switch o {
	case stale:
		// Once is a race with the server's idle timeout. Twice suggests that the request crashes instances.
		a.isDelivered = a.isDelivered || a.wasStale
		a.wasStale = true
		if a.wouldRepeat(o) && !left.isTooLate {
			return trySame
		}
	case badStatus, unanswered, hung, tryTimedOut:
		a.isDelivered = true
		if a.wouldRepeat(o) && !left.isTooLate && !left.mustStay && a.mayRetry(left, o == hung) {
			return tryOther
		}
	case refused, unreachable, starved:
		if a.mayRetry(left, o == unreachable) {
			return tryOther
		}
		if o != starved && !a.isDelivered { // else it could reach every instance that comes back
			return waitForCapacity
		}
	case noInstance:
		if a.inRound == 0 {
			return waitForInstance
		}
		if !a.isDelivered { // some have refused, and the others are full
			return waitForCapacity
		}
	case pauseOver:
		a.inRound = 0
		return tryFirst
	}
	return answer
}

// nextByShard is next for a request that only the owner of its shard may get.
func nextByShard(o outcome) step {
	switch o {
	case noInstance, refused, unreachable, refusedByOwner:
		return waitForOwner
	}
	return answer
}

// Last returns the outcome that the client's response is about: the latest one, except for the ends of waits.
func (a *attempts) Last() outcome { return a.last }

// Retries returns how many retries were made.
func (a *attempts) Retries() int { return a.retries }

// HasResponse reports whether an attempt has received a part of a response.
func (a *attempts) HasResponse() bool { return a.hasResponse }

// responseBegan notes that an attempt has got a part of a response, which cannot be passed on.
func (a *attempts) responseBegan() { a.hasResponse = true }

// wouldRepeat reports whether an outcome lets the request be sent again, although the instance may have received it.
func (a *attempts) wouldRepeat(o outcome) bool {
	switch o {
	case stale, badStatus, unanswered, hung, tryTimedOut:
		return a.mayRepeat() && !a.hasResponse
	}
	return false
}

// mayRepeat reports whether the request may be sent again after a failure.
func (a *attempts) mayRepeat() bool { return a.isRepeatable && !a.isSharded }

// mayRetry reports whether another instance may be tried, and if so counts the retry.
func (a *attempts) mayRetry(left allowance, isFree bool) bool {
	if a.inRound+1 >= min(left.attempts, maxAttempts) || !left.hasUntried || (!a.isTCP && !left.budget.spend(isFree)) {
		return false
	}
	a.retries++
	a.inRound++
	return true
}

// retryBudget bounds retries to a share of the requests, so that they cannot
// double the load on a service that is failing. It starts with a few, for
// services with little traffic, and never saves up more than it may hold.
type retryBudget struct {
	tokens                atomic.Int64
	granted, free, denied atomic.Uint64 // retries; the free ones are among the granted
}

const (
	budgetUnit  = 100 // of a retry
	budgetFirst = 10 * budgetUnit
	budgetMax   = 100 * budgetUnit
)

// earn is called for each request that is not a retry.
func (b *retryBudget) earn(percent int) {
	if b.tokens.Load() < budgetMax-budgetFirst {
		b.tokens.Add(int64(percent))
	}
}

// spend takes a retry from the budget, if it has one. A retry after an unresponsive instance
// is free: it is load that another instance must take in any case.
func (b *retryBudget) spend(isFree bool) bool {
	if isFree {
		b.free.Add(1)
	} else if b.tokens.Add(-budgetUnit) < -budgetFirst {
		b.tokens.Add(budgetUnit)
		b.denied.Add(1)
		return false
	}
	b.granted.Add(1)
	return true
}

// Granted returns how many retries were allowed, including the free ones.
func (b *retryBudget) Granted() uint64 { return b.granted.Load() }

// Free returns how many retries were allowed without being paid for.
func (b *retryBudget) Free() uint64 { return b.free.Load() }

// Denied returns how many retries the budget has prevented.
func (b *retryBudget) Denied() uint64 { return b.denied.Load() }
