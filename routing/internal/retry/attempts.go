// Package retry has all rules for sending a request again. It has no clock, socket or lock: the proxy carries out the
// steps of [Attempts], and reports their outcomes.
package retry

import (
	"net/http"
	"sync/atomic"

	"github.com/pacelinehq/paceline/routing/http1"
)

const (
	// KeptBodyLimit is the largest body that is kept to be sent again.
	KeptBodyLimit = 16 << 10
	// MaxAttempts bounds the attempts of one request, whatever a service allows.
	MaxAttempts = 10
)

// Attempts decides what a request or a TCP connection does next, until its client gets a response.
//
//	TryFirst ── NoInstance ──► WaitForInstance ── WaitFailed ──► Answer
//	  ▲  │                        │ one is found, and tried
//	  │  ▼                        ▼
//	  │ an attempt, which ends as
//	  │  ├─ Answered, Invalid, CutOff, StreamReset, Unsendable,
//	  │  │  TimedOut, ClientGone, NoQuorum ───────────────────────────────────────► Answer
//	  │  ├─ Stale ──────────────────────── WouldRepeat, in time ─────► TrySame, else Answer
//	  │  ├─ BadStatus, Unanswered, Hung,
//	  │  │  TryTimedOut ── WouldRepeat, in time, may move, mayRetry ─► TryOther, else Answer
//	  │  ├─ Starved ────────────────────── mayRetry ────────────────► TryOther, else Answer
//	  │  └─ Refused, Unreachable ───────── mayRetry ────────────────► TryOther
//	  │                                       │ else                     │ NoInstance
//	  │                                       ▼                          ▼
//	  └────────── PauseOver ────────────── WaitForCapacity; Answer if isDelivered, or on WaitFailed
//
// A request that is routed by shard is never repeated, unless its owner has refused it. LinkLost counts as a refusal:
//
//	TryFirst ──► an attempt ── Refused, Unreachable, RefusedByOwner ──► WaitForOwner ── WaitFailed ──► Answer
//	   └─ NoInstance ─┼───────────────────────────────────────────────────▲   └─ it is found, and tried
//	                  └─ any other outcome ──► Answer
type Attempts struct {
	isRepeatable bool // sending it again can do no harm
	IsSharded    bool // set by the caller: its last choice was by shard
	isTCP        bool // it neither adds to the budget nor spends from it
	isDelivered  bool // an instance has had it, and may have acted on it
	hasResponse  bool // a part of a response has come, so the instance has acted on it
	wasStale     bool // an attempt has ended as stale

	retries int     // in all
	inRound int     // retries since the last TryFirst
	last    Outcome // of the last step but for waits: see Last
}

// Step is what to do next: try, wait or answer.
type Step uint8

// The steps.
const (
	TryFirst        Step = iota // the session's instance, or the balancer's choice among all
	TryOther                    // an instance that was not tried; for a session its successor or a stand-in
	TrySame                     // the same instance, on a new connection; that is no retry
	WaitForInstance             // until there is one that is not full, and try it
	WaitForCapacity             // a moment, because instances take no connections
	WaitForOwner                // until the owner of its shard can take it, and try that
	Answer                      // with the instance's response if there is one, else with the failure
)

// Outcome is how a step has ended.
type Outcome uint8

// The outcomes.
const (
	Answered    Outcome = iota // the head of a response has arrived
	BadStatus                  // the same, with a status that the service retries
	Unanswered                 // the connection ended without a byte of a response
	Invalid                    // the response cannot be parsed, or breaks the protocol
	CutOff                     // the connection ended after the response had begun
	StreamReset                // the instance has reset the stream of HTTP/2 after it had accepted it
	TimedOut                   // timeouts.request is over
	TryTimedOut                // retry.perTryTimeout is over
	Stale                      // a reused connection ended without a byte: the instance closed it while it was idle
	Hung                       // a probe ended the wait for the response
	ClientGone                 // the client has left, or its body has failed
	Unsendable                 // the request cannot be put into HTTP/2, or exceeds what the instance has announced

	// After these three there was no connection, so the instance has not seen the request.
	Refused     // the instance did not accept it, or not in time
	Unreachable // a probe ended the wait for it
	Starved     // this machine lacks descriptors, ports or memory, the proxy stops, or a listener's target port is closed

	// After these two the owner of a shard has declared that it has not begun the request.
	RefusedByOwner
	RefusedBodyLost // the body was streamed without a whole copy, so it cannot be sent again

	Superseded // the owner has responded, but may lose the shard without saving it

	LinkLost // the way through the node of an instance with turns has failed, before or after the request was sent

	NoInstance // there is none to try, or all are full
	NoQuorum   // a session cannot be placed, and the service wants none without
	PauseOver  // the instances may be asked again
	WaitFailed // the queue is full, the time is over, or no instance will come
)

// Allowance is what a service has left for a retry.
type Allowance struct {
	Attempts   int  // in one round
	HasUntried bool // an instance is left that was not tried
	Budget     *Budget
	IsTooLate  bool // timeouts.request is used up, or the client has left
	MustStay   bool // no other instance has the state of its session
}

// New begins the attempts of a request, or with nil those of a TCP connection. A request
// is repeatable if its method is idempotent (RFC 9110, 9.2.2) and its body is kept.
func New(req *http1.Request) Attempts {
	if req == nil {
		return Attempts{isTCP: true}
	}
	switch string(req.Method) {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodPut, http.MethodDelete:
		return Attempts{isRepeatable: IsBodyKept(req)}
	}
	return Attempts{}
}

// IsBodyKept reports whether a request has no body, or one that is read as a whole before it is sent.
func IsBodyKept(req *http1.Request) bool {
	return req.Body == http1.BodyNone || (req.Body == http1.BodyLength && req.Length <= KeptBodyLimit && !req.ExpectContinue)
}

// Next returns the step that follows an outcome. The first step is TryFirst.
func (a *Attempts) Next(o Outcome, left Allowance) Step {
	if o != PauseOver && o != WaitFailed {
		a.last = o
	}
	if a.IsSharded {
		return NextByShard(o)
	}

	switch o {
	case Stale:
		// Once is a race with the server's idle timeout. Twice suggests that the request crashes instances.
		a.isDelivered = a.isDelivered || a.wasStale
		a.wasStale = true
		if a.WouldRepeat(o) && !left.IsTooLate {
			return TrySame
		}
	case BadStatus, Unanswered, Hung, TryTimedOut:
		a.isDelivered = true
		if a.WouldRepeat(o) && !left.IsTooLate && !left.MustStay && a.mayRetry(left, o == Hung) {
			return TryOther
		}
	case Refused, Unreachable, Starved:
		if a.mayRetry(left, o == Unreachable) {
			return TryOther
		}
		if o != Starved && !a.isDelivered { // else it could reach every instance that comes back
			return WaitForCapacity
		}
	case NoInstance:
		if a.inRound == 0 {
			return WaitForInstance
		}
		if !a.isDelivered { // some have refused, and the others are full
			return WaitForCapacity
		}
	case PauseOver:
		a.inRound = 0
		return TryFirst
	}
	return Answer
}

// NextByShard is next for a request that only the owner of its shard may get.
func NextByShard(o Outcome) Step {
	switch o {
	case NoInstance, Refused, Unreachable, RefusedByOwner, LinkLost:
		return WaitForOwner
	}
	return Answer
}

// Last returns the outcome that the client's response is about: the latest one, except for the ends of waits.
func (a *Attempts) Last() Outcome { return a.last }

// Retries returns how many retries were made.
func (a *Attempts) Retries() int { return a.retries }

// HasResponse reports whether an attempt has received a part of a response.
func (a *Attempts) HasResponse() bool { return a.hasResponse }

// ResponseBegan notes that an attempt has got a part of a response, which cannot be passed on.
func (a *Attempts) ResponseBegan() { a.hasResponse = true }

// WouldRepeat reports whether an outcome lets the request be sent again, although the instance may have received it.
func (a *Attempts) WouldRepeat(o Outcome) bool {
	switch o {
	case Stale, BadStatus, Unanswered, Hung, TryTimedOut:
		return a.MayRepeat() && !a.hasResponse
	}
	return false
}

// MayRepeat reports whether the request may be sent again after a failure.
func (a *Attempts) MayRepeat() bool { return a.isRepeatable && !a.IsSharded }

// mayRetry reports whether another instance may be tried, and if so counts the retry.
func (a *Attempts) mayRetry(left Allowance, isFree bool) bool {
	if a.inRound+1 >= min(left.Attempts, MaxAttempts) || !left.HasUntried || (!a.isTCP && !left.Budget.spend(isFree)) {
		return false
	}
	a.retries++
	a.inRound++
	return true
}

// Budget bounds retries to a share of the requests, so that they cannot double the load on a failing service. It
// starts with 10 retries, for services with little traffic, and saves up at most 100.
type Budget struct {
	tokens                atomic.Int64
	granted, free, denied atomic.Uint64 // retries; the free ones are among the granted
}

const (
	budgetUnit  = 100 // of a retry
	budgetFirst = 10 * budgetUnit
	budgetMax   = 100 * budgetUnit
)

// Earn adds a share of a retry. Call it for each request that is not a retry.
func (b *Budget) Earn(percent int) {
	if b.tokens.Load() < budgetMax-budgetFirst {
		b.tokens.Add(int64(percent))
	}
}

// spend takes a retry from the budget, if it has one. A retry after an unresponsive instance
// is free: it is load that another instance must take in any case.
func (b *Budget) spend(isFree bool) bool {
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

// Counts returns how many retries were granted, how many of these were free, and how many were denied.
func (b *Budget) Counts() (granted, free, denied uint64) {
	return b.granted.Load(), b.free.Load(), b.denied.Load()
}
