package proxy

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// SessionLoads calls visit for each instance that could get load, if sticky sessions or a hash tie the requests of its
// service, and it has had some. It passes the requests of about the last 10 s, and how many were in flight at a time; both
// include the open ones. It builds on regular calls of [Proxy.Sample].
func (p *Proxy) SessionLoads(visit func(group, instance string, requests, concurrency float64)) {
	p.sampling.Lock()
	defer p.sampling.Unlock()

	isUsed := func(u *upstream) bool { return u.usage.Responses >= 1 || u.stats.inflight.Load() > 0 }
	for _, t := range p.plans.targets() {
		isTied := t.spec.Stickiness.Strategy == fsm.StickyTable || t.spec.Hash() != ""
		if !isTied || !slices.ContainsFunc(t.ups, isUsed) {
			continue
		}

		for _, u := range t.ups {
			if !u.ejection.IsOut() {
				open := float64(u.stats.inflight.Load())
				visit(t.group, u.id, u.usage.Responses+open, u.usage.Concurrency+open)
			}
		}
	}
}
