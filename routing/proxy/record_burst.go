package proxy

// LatestDemand is [Proxy.Demand] for the last second. It skips the services at which nothing has arrived.
func (p *Proxy) LatestDemand(visit func(group string, arriving, waiting float64)) {
	pl := p.plans.current.Load()
	if pl == nil {
		return
	}

	p.sampling.Lock()
	defer p.sampling.Unlock()

	now := p.clock.Now()
	var pending map[*instance]int
	for _, t := range pl.targets {
		arriving := t.arrivals.LatestRate(now)
		if arriving == 0 {
			continue
		}
		if pending == nil {
			pending = p.pending()
		}

		waiting := float64(t.waiting())
		for _, u := range t.all {
			waiting += u.backlog.Waiting(pending[u.instance])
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
