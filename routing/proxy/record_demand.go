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
