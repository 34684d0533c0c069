package proxy

import (
	"time"

	"github.com/pacelinehq/paceline/internal/witness"
	"github.com/pacelinehq/paceline/routing/internal/ejection"
)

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
	case i.ejection.IsOut() && !i.ejection.IsPartial():
	case isRefused:
		e.eject(t, i, first, false, "no connection")
	case n < t.spec.Health.ConsecutiveFailures:
	case t.holdsState():
		e.ejectIfProven(t, i, now)
	default:
		e.eject(t, i, first, false, ejection.WhyFailures)
	}
}

// ejectIfProven ejects an instance that holds state, unless its failures in a row may be one client's own.
func (e *ejector) ejectIfProven(t *target, i *instance, now time.Duration) {
	first, failingFor := t.spec.Health.EjectFor.Std(), now-i.ejection.FailingSince()
	verdict, suspect := i.witnesses.Read(now, max(failingFor, 0), t.stateLife).Judge()
	switch {
	case verdict == witness.Confirmed:
		e.eject(t, i, first, false, ejection.WhyFailures)
	case verdict == witness.Unproven:
	case suspect != witness.Nobody && e.stickySessionsAt(i) > 1: // the others have come through other nodes
	default:
		e.ejectFor(&suspect, t, i, first, false, ejection.WhyFailures)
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
	if i.ejection.SetScope(onlyFor, why) {
		e.plans.replanSoon(t.service)
	}
	if !i.ejection.Eject(e.clock.Now(), first, why) {
		return
	}
	if !certain && why != ejection.WhyAgentAway {
		t.tally.recordEjection(t.all[i.id], why != ejection.WhyFailures)
	}
	t.events.ejections.Add(1)
	e.log.Warn("temporarily ejecting instance from load balancing", "group", t.group, "instance", i.id,
		"address", i.addr, "failures", i.ejection.Failures(), "why", why)
	e.plans.replanSoon(t.service)
}
