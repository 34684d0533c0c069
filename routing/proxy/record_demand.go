package proxy

import "time"

// Demand calls visit for each service with the requests that have arrived a second, over about
// a window, and the number that wait: in this proxy or, by its estimate, inside instances. It
// builds on regular calls of [Proxy.Sample]. It reports false if the proxy does not route yet.
func (p *Proxy) Demand(window time.Duration, visit func(group string, arriving, waiting float64)) bool {
	pl := p.plans.current.Load()
	if pl == nil {
		return false
	}
	p.sampling.Lock()
	defer p.sampling.Unlock()
	now, pending := p.clock.Now(), p.pending()
	for _, t := range pl.targets {
		waiting := float64(t.waiting())
		for _, u := range t.all {
			waiting += u.backlog.Waiting(pending[u.instance])
		}
		visit(t.group, t.arrivals.Rate(now, window), waiting)
	}
	return true
}

// Limited calls visit for each service with the requests a second, over about a window, that a rate limit, a client's
// connection limit or, for TCP, the service's has refused. [Proxy.Demand] leaves them out, because more instances would admit none of them.
func (p *Proxy) Limited(window time.Duration, visit func(group string, perSecond float64)) {
	p.sampling.Lock()
	defer p.sampling.Unlock()

	now := p.clock.Now()
	for _, t := range p.plans.targets() {
		visit(t.group, t.limited.Rate(now, window))
	}
}

// pending counts the requests that each instance has not begun to answer. So it leaves
// out tunnels and streamed answers.
func (p *Proxy) pending() map[*instance]int {
	counts := map[*instance]int{}
	p.dialled.Each(func(c *upConn) {
		if since := c.waitsSince.Load(); since != 0 && since != waitCancelled {
			counts[c.inst]++
		}
	})
	return counts
}
