package proxy

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/instance/witness"
)

// ejection is whether this node sends requests to an instance, judged by the answers
// that it got itself.
//
//	in ── a refused connection, a failed probe, or too many failures in a row ──► out
//	▲                                                                              │ its time is over
//	└──────────── a connection to it succeeds ◄── probing ◄────────────────────────┤
//	                                                 └─ it fails ──┘ twice as long
//
// The time out of an unresponsive instance does not grow: after a partition, the proxies
// have to agree soon on where its sessions are, and only the network was at fault.
//
// An ejection for the errors of one client is partial: it applies to that client and to new sessions. This proxy knows
// nobody else with state at the instance, but such a client may have come through other nodes so far.
type ejection struct {
	failures     atomic.Int32 // in a row
	failingSince atomic.Int64 // when the first of them ended, if the instance holds state
	out          atomic.Bool
	onlyFor      atomic.Pointer[witness.Client] // the client of a partial ejection, else nil
	// unresponsive says that a probe failed, nodeDead that nothing on its node
	// reacted either.
	unresponsive, nodeDead atomic.Bool
	// agentAway says that the instance stays out until its node's agent responds.
	agentAway atomic.Bool

	mu      sync.Mutex
	until   time.Duration
	span    time.Duration // of the present or last time out
	back    time.Duration // when it came back last
	probing bool
	since   time.Duration // when it was ejected
	why     string
}

// IsOut reports whether the instance is ejected.
func (e *ejection) IsOut() bool { return e.out.Load() }

// IsUnresponsive reports whether the instance has failed a probe.
func (e *ejection) IsUnresponsive() bool { return e.unresponsive.Load() }

// SetUnresponsive records whether the instance has failed a probe.
func (e *ejection) SetUnresponsive(is bool) { e.unresponsive.Store(is) }

// IsNodeDead reports whether nothing on the instance's node has reacted to a probe.
func (e *ejection) IsNodeDead() bool { return e.nodeDead.Load() }

// MarkNodeDead records such a probe. The end of the ejection clears the mark.
func (e *ejection) MarkNodeDead() { e.nodeDead.Store(true) }

// IsAgentAway reports whether the instance stays out until its node's agent responds.
func (e *ejection) IsAgentAway() bool { return e.agentAway.Load() }

// Failed counts a failed attempt, and returns the number of failures in a row.
func (e *ejection) Failed(now time.Duration) int {
	n := e.failures.Add(1)
	if n == 1 {
		e.failingSince.Store(int64(now))
	}
	return int(n)
}

// Failures returns the number of failures in a row.
func (e *ejection) Failures() int { return int(e.failures.Load()) }

// FailingSince returns when the first of these failures ended.
func (e *ejection) FailingSince() time.Duration { return time.Duration(e.failingSince.Load()) }

// succeeded ends a series of failures.
func (e *ejection) succeeded() {
	if e.failures.Load() != 0 {
		e.failures.Store(0)
	}
}

// isPartial reports whether the ejection applies only to one client and to new sessions.
func (e *ejection) isPartial() bool { return e.onlyFor.Load() != nil }

// spares reports whether the instance is ejected, but not for a client.
func (e *ejection) spares(c witness.Client, isNew bool) bool {
	only := e.onlyFor.Load()
	return only != nil && c != *only && c != witness.Nobody && !isNew
}

// endSoon makes the probe due that ends the ejection.
func (e *ejection) endSoon() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.until = 0
}

// setScope limits the coming ejection to a client, or with nil extends any to all. It reports whether it has extended one.
func (e *ejection) setScope(onlyFor *witness.Client, why string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case !e.out.Load():
		e.onlyFor.Store(onlyFor)
	case onlyFor == nil && e.isPartial():
		e.onlyFor.Store(nil)
		e.why = why
		return true
	}
	return false
}

// eject takes the instance out for a while, first for the given time, and reports whether
// it was in. The time doubles, up to a limit, whenever the instance fails again soon
// after its return.
func (e *ejection) eject(now, first time.Duration, why string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.out.Load() && e.nodeDead.Load() { // an owner's requests now wait for the probe, however long it was to be out
		e.span = min(e.span, first)
		e.until = min(e.until, now+first)
	}
	if e.out.Load() {
		return false
	}
	if e.unresponsive.Load() || why == whyAgentAway || e.span == 0 || now-e.back > steadyAfter {
		e.span = first
	} else {
		e.span = async.Backoff{Max: maxEjection}.Next(e.span)
	}
	e.until, e.since, e.why = now+e.span, now, why
	e.out.Store(true)
	return true
}

// awaitAgent keeps an ejected instance out until its agent responds. An instance that is in, as when too many are out
// already, must not get the mark: only the end of an ejection clears it.
func (e *ejection) awaitAgent() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.agentAway.Store(e.out.Load())
}

// due reports whether it is time to probe the ejected instance. If so, it is not
// due again until probed or postpone.
func (e *ejection) due(now time.Duration) bool {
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

// probed takes the result of a probe, and reports whether the instance is in
// again.
func (e *ejection) probed(now time.Duration, ok bool) bool {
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

// postpone leaves the probe to the janitor's next pass.
func (e *ejection) postpone() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.probing = false
}

// reason returns why and since when the instance is ejected, if it is.
func (e *ejection) reason() (why string, since time.Duration, isOut bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.why, e.since, e.out.Load()
}

// whyFailures is the reason to eject an instance that can be reached.
const whyFailures = "failures"

// ejector decides which instances are ejected.
type ejector struct {
	*env
	plans *planner
}

// noteFailure counts a failed attempt against an instance, and ejects it when
// there were too many in a row or it refuses connections. now is needed only if it holds state.
func (e *ejector) noteFailure(t *target, i *instance, isRefused bool, now time.Duration) {
	i.stats.failures.Add(1)
	n := i.ejection.Failed(now)

	first := t.spec.Health.EjectFor.Std()
	switch {
	case i.ejection.IsOut() && !i.ejection.isPartial():
	case isRefused:
		e.eject(t, i, first, false, "no connection")
	case n < t.spec.Health.ConsecutiveFailures:
	case t.holdsState():
		e.ejectIfProven(t, i, now)
	default:
		e.eject(t, i, first, false, whyFailures)
	}
}

// ejectIfProven ejects an instance that holds state, unless its failures in a row may be one client's own.
func (e *ejector) ejectIfProven(t *target, i *instance, now time.Duration) {
	first, failingFor := t.spec.Health.EjectFor.Std(), now-i.ejection.FailingSince()
	verdict, suspect := i.witnesses.Read(now, max(failingFor, 0), t.stateLife).Judge()
	switch {
	case verdict == witness.Confirmed:
		e.eject(t, i, first, false, whyFailures)
	case verdict == witness.Unproven:
	case suspect != witness.Nobody && e.stickySessionsAt(i) > 1: // the others have come through other nodes
	default:
		e.ejectFor(&suspect, t, i, first, false, whyFailures)
	}
}

// stickySessionsAt returns how many sessions this node's state assigns to an instance. Hash sessions are not recorded.
func (e *ejector) stickySessionsAt(i *instance) int {
	for _, slot := range e.cfg.Cluster.State().SessionStats(i.group).Slots {
		if slot.Instance == i.id && slot.Lives {
			return slot.Sessions
		}
	}
	return 0
}

// eject takes an instance out of the plans for a while. At most a share of a
// service is out, except for what is certain: instances of nodes that are dead.
func (e *ejector) eject(t *target, i *instance, first time.Duration, certain bool, why string) {
	e.ejectFor(nil, t, i, first, certain, why)
}

// ejectFor is eject, which is partial unless onlyFor is nil.
func (e *ejector) ejectFor(onlyFor *witness.Client, t *target, i *instance, first time.Duration, certain bool, why string) {
	t.service.ejecting.Lock()
	defer t.service.ejecting.Unlock()
	out := 1
	for _, u := range t.all {
		if u.ejection.IsOut() {
			out++
		}
	}
	if !certain && !i.ejection.IsOut() && out*100 > *t.spec.Health.MaxEjectedPercent*len(t.all) {
		t.events.ejectionCapped.Add(1)
		return
	}
	if i.ejection.setScope(onlyFor, why) {
		e.plans.replanSoon(t.service)
	}
	if !i.ejection.eject(e.clock.now(), first, why) {
		return
	}
	if !certain && why != whyAgentAway {
		t.tally.recordEjection(t.all[i.id], why != whyFailures)
	}
	t.events.ejections.Add(1)
	e.log.Warn("temporarily ejecting instance from load balancing", "group", t.group, "instance", i.id,
		"address", i.addr, "failures", i.ejection.Failures(), "why", why)
	e.plans.replanSoon(t.service)
}
