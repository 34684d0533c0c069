package proxy

import "time"

// burstSpan is the time over which [Proxy.LatestDemand] counts arrivals.
const burstSpan = time.Second

// latestRate returns the arrivals a second since its last call, if that was about a second ago.
// Otherwise it relies on the marks, which are further apart.
func (a *arrivals) latestRate(now time.Duration) float64 {
	last, count := a.polled, a.count.Load()
	age := now - last.at
	if age < burstSpan/2 {
		return a.rate(now, burstSpan)
	}

	a.polled = arrivalMark{now, count}
	if age > 2*burstSpan {
		return a.rate(now, burstSpan)
	}
	return float64(count-last.count) / age.Seconds()
}

// LatestDemand is [Proxy.Demand] for the last second. It skips the services at which nothing has arrived.
func (p *Proxy) LatestDemand(visit func(group string, arriving, waiting float64)) {
	pl := p.plans.current.Load()
	if pl == nil {
		return
	}

	p.sampling.Lock()
	defer p.sampling.Unlock()

	now := p.clock.now()
	var pending map[*instance]int
	for _, t := range pl.targets {
		arriving := t.arrivals.latestRate(now)
		if arriving == 0 {
			continue
		}
		if pending == nil {
			pending = p.pending()
		}

		waiting := float64(t.waiting())
		for _, u := range t.all {
			waiting += u.backlog.waiting(pending[u.instance])
		}
		visit(t.group, arriving, waiting)
	}
}

// Streams calls visit for each service that has open tunnels, TCP connections or event streams, with their number.
func (p *Proxy) Streams(visit func(group string, open int)) {
	pl := p.plans.current.Load()
	if pl == nil {
		return
	}

	for _, t := range pl.targets {
		var open int64
		for _, u := range t.all {
			open += u.streams.Load()
		}
		if open > 0 {
			visit(t.group, int(open))
		}
	}
}
