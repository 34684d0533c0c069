// Package ejection keeps the time for which one node sends an instance no requests. The proxy decides when to eject.
package ejection

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/witness"
)

const (
	// maxEjection is the longest ejection of an instance that keeps failing.
	maxEjection = 5 * time.Minute
	// steadyAfter is how long an instance must stay in until its next ejection is short again.
	steadyAfter = time.Minute
)

// WhyFailures is the reason to eject an instance that can be reached.
const WhyFailures = "failures"

// WhyAgentAway is the reason to eject an instance that fails while its node's agent is away.
const WhyAgentAway = "it fails requests, and its node's agent is not responding"

// State is whether this node sends requests to an instance. The zero value is in.
//
//	in ── a refused connection, a failed probe, or too many failures in a row ──► out
//	▲                                                                              │ its time is over
//	└──────────── a connection to it succeeds ◄── probing ◄────────────────────────┤
//	                                                 └─ it fails ──┘ twice as long
//
// The ejection of an unresponsive instance does not get longer: after a partition, the proxies
// have to agree soon on where its sessions are, and only the network was at fault.
//
// An ejection for the errors of one client is partial: it applies to that client and to new sessions. This proxy knows
// nobody else with state at the instance, but such a client may have come through other nodes so far.
type State struct {
	failures     atomic.Int32 // in a row
	failingSince atomic.Int64 // when the first of them ended, if the instance holds state
	out          atomic.Bool
	onlyFor      atomic.Pointer[witness.Client] // the client of a partial ejection, else nil
	// unresponsive is set if a probe failed, and nodeDead if nothing on its node reacted either.
	unresponsive, nodeDead atomic.Bool
	agentAway              atomic.Bool // see AwaitAgent

	mu      sync.Mutex
	until   time.Duration
	span    time.Duration // of the present or last ejection
	back    time.Duration // when it came back last
	probing bool
	since   time.Duration // when it was ejected
	why     string
}

// IsOut reports whether the instance is ejected.
func (e *State) IsOut() bool { return e.out.Load() }

// IsUnresponsive reports whether the instance has failed a probe.
func (e *State) IsUnresponsive() bool { return e.unresponsive.Load() }

// SetUnresponsive records whether the instance has failed a probe.
func (e *State) SetUnresponsive(is bool) { e.unresponsive.Store(is) }

// IsNodeDead reports whether nothing on the instance's node has reacted to a probe.
func (e *State) IsNodeDead() bool { return e.nodeDead.Load() }

// MarkNodeDead records such a probe. The end of the ejection clears the mark.
func (e *State) MarkNodeDead() { e.nodeDead.Store(true) }

// IsAgentAway reports whether the instance stays out until its node's agent responds.
func (e *State) IsAgentAway() bool { return e.agentAway.Load() }

// Failed counts a failed attempt, and returns the number of failures in a row.
func (e *State) Failed(now time.Duration) int {
	n := e.failures.Add(1)
	if n == 1 {
		e.failingSince.Store(int64(now))
	}
	return int(n)
}

// Failures returns the number of failures in a row.
func (e *State) Failures() int { return int(e.failures.Load()) }

// FailingSince returns when the first of these failures ended.
func (e *State) FailingSince() time.Duration { return time.Duration(e.failingSince.Load()) }

// Succeeded ends a series of failures.
func (e *State) Succeeded() {
	if e.failures.Load() != 0 {
		e.failures.Store(0)
	}
}

// IsPartial reports whether the ejection applies only to one client and to new sessions.
func (e *State) IsPartial() bool { return e.onlyFor.Load() != nil }

// Spares reports whether the instance is ejected, but not for a client.
func (e *State) Spares(c witness.Client, isNew bool) bool {
	only := e.onlyFor.Load()
	return only != nil && c != *only && c != witness.Nobody && !isNew
}

// EndSoon makes the probe due that ends the ejection.
func (e *State) EndSoon() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.until = 0
}

// SetScope limits the coming ejection to a client, or with nil extends any to all. It reports whether it has extended one.
func (e *State) SetScope(onlyFor *witness.Client, why string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case !e.out.Load():
		e.onlyFor.Store(onlyFor)
	case onlyFor == nil && e.IsPartial():
		e.onlyFor.Store(nil)
		e.why = why
		return true
	}
	return false
}

// Eject takes the instance out for a while, first for the given time, and reports whether
// it was in. The time doubles, up to a limit, whenever the instance fails again soon
// after its return.
func (e *State) Eject(now, first time.Duration, why string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.out.Load() && e.nodeDead.Load() { // an owner's requests now wait for the probe, however long it was to be out
		e.span = min(e.span, first)
		e.until = min(e.until, now+first)
	}
	if e.out.Load() {
		return false
	}
	if e.unresponsive.Load() || why == WhyAgentAway || e.span == 0 || now-e.back > steadyAfter {
		e.span = first
	} else {
		e.span = async.Backoff{Max: maxEjection}.Next(e.span)
	}
	e.until, e.since, e.why = now+e.span, now, why
	e.out.Store(true)
	return true
}

// AwaitAgent keeps an ejected instance out until its agent responds. An instance that is in, as when too many are out
// already, must not get the mark: only the end of an ejection clears it.
func (e *State) AwaitAgent() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.agentAway.Store(e.out.Load())
}

// Due reports whether it is time to probe the ejected instance. If so, it is not
// due again until Probed or Postpone is called.
func (e *State) Due(now time.Duration) bool {
	if !e.out.Load() {
		return false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.probing || now < e.until {
		return false
	}
	e.probing = true
	return true
}

// Probed records the result of a probe, and reports whether the instance is in
// again.
func (e *State) Probed(now time.Duration, ok bool) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.probing = false
	if !ok {
		if !e.unresponsive.Load() && !e.agentAway.Load() {
			e.span = async.Backoff{Max: maxEjection}.Next(e.span)
		}
		e.until = now + e.span
		return false
	}
	e.back = now
	e.failures.Store(0)
	e.unresponsive.Store(false)
	e.nodeDead.Store(false)
	e.agentAway.Store(false)
	e.out.Store(false)
	e.onlyFor.Store(nil)
	return true
}

// Postpone leaves the probe to the janitor's next pass.
func (e *State) Postpone() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.probing = false
}

// Reason returns why and since when the instance is ejected, if it is.
func (e *State) Reason() (why string, since time.Duration, isOut bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.why, e.since, e.out.Load()
}
