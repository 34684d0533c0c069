package proxy

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/routing/internal/retry"
)

// InFlight returns how many requests this proxy has in flight to an instance, also after the instance has
// left the routing table. Tunnels, TCP connections and event streams do not count: they need never end.
//
// routed reports whether the proxy may still send the instance new requests: it is running, or it drains
// and still has sticky sessions. Once routed is false and requests is 0, the instance can stop without loss.
func (p *Proxy) InFlight(instance string) (requests int, routed bool) {
	earlier := p.predecessors()
	requests, routed = earlier.Instances[instance].Requests, earlier.Instances[instance].Routed || earlier.IsUnknown

	p.plans.mu.Lock()
	defer p.plans.mu.Unlock()

	for _, t := range p.plans.targets() {
		u := t.all[instance]
		if u == nil {
			continue
		}
		requests += u.requestsInFlight()
		routed = routed || (t.routesTo(u) && (!u.Draining || p.hasSessions(u)))
		if t.shards.isPaused(u) { // a predecessor does not know of the pause, but it has stopped accepting requests
			routed = earlier.IsUnknown
		}
	}

	for _, i := range p.plans.departed {
		if i.id == instance {
			requests += i.requestsInFlight()
		}
	}
	return requests, routed
}

// hasSessions reports whether sticky sessions live on an instance.
func (p *Proxy) hasSessions(u *upstream) bool {
	slots := p.cfg.Cluster.State().SessionStats(u.group).Slots
	return slices.ContainsFunc(slots, func(s affinity.SlotStats) bool { return s.Instance == u.id && s.Sessions > 0 })
}

// requestsInFlight counts what is in flight, but for streams. The order of the two reads matters:
// a stream that ends between them is counted once too often, and never hides a request.
func (i *instance) requestsInFlight() int {
	all := i.stats.inflight.Load()
	return int(max(all-i.streams.Load(), 0))
}

// clientsInFlight is requestsInFlight without the alarms and tasks.
func (i *instance) clientsInFlight() int {
	return max(i.requestsInFlight()-i.alarmsInFlight()-int(i.tasks.Load()), 0)
}

func (i *instance) alarmsInFlight() int { return int(i.alarms.Load()) }

// routesTo reports whether new requests may go to an instance that this or an older target has picked.
func (t *target) routesTo(u *upstream) bool {
	own := t.all[u.id]
	if own == nil || own.instance != u.instance {
		return false
	}
	return !own.Draining || t.spec.Stickiness.Strategy == fsm.StickyTable
}

// isOutdated reports whether a request has picked an instance by an old plan, and the newest sends it nothing, or
// may have another owner for its shard.
// The request already counts as in flight there, so either it sees the new plan or [Proxy.InFlight] sees it.
func (k *picker) isOutdated(u *upstream) bool {
	t := k.newest()
	return k.req != nil && t != k.t && t != nil && (!t.routesTo(u) || t.shards != nil)
}

// pickAgain gives up an outdated choice, and goes on by the newest plan.
func (k *picker) pickAgain(u *upstream) {
	k.t.release(u.instance, k.now(), unknownLatency)
	if !k.use(k.newest()) && k.shard.isOwn() {
		k.step = k.attempts.Next(retry.WaitFailed, retry.Allowance{})
		return
	}
	if k.step == retry.TrySame || k.step == retry.WaitForOwner {
		k.step = retry.TryFirst
	}
}

// forgetDeparted drops the instances that have left the plan and have nothing in flight. p.mu is held.
func (p *planner) forgetDeparted() {
	p.departed = slices.DeleteFunc(p.departed, func(i *instance) bool { return i.stats.inflight.Load() == 0 })
}
