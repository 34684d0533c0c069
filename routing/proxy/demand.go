package proxy

import (
	"slices"
	"sync/atomic"
	"time"
)

// arrivals counts the requests and TCP connections that come for a service, whatever becomes of them.
type arrivals struct {
	count atomic.Uint64
	// marks are earlier counts, oldest first; never empty. [Proxy.sampling] guards them.
	marks []arrivalMark
	// polled is the count at the last look for a burst.
	polled arrivalMark
}

type arrivalMark struct {
	at    time.Duration
	count uint64
}

// maxArrivalMarks reaches a minute back at the usual pace of samples.
const maxArrivalMarks = 32

// Add counts n arrivals.
func (a *arrivals) Add(n uint64) { a.count.Add(n) }

// Total returns the number of all arrivals.
func (a *arrivals) Total() uint64 { return a.count.Load() }

// mark remembers the present count, from which rates are computed.
func (a *arrivals) mark(now time.Duration) {
	if len(a.marks) == maxArrivalMarks {
		a.marks = slices.Delete(a.marks, 0, 1)
	}
	a.marks = append(a.marks, arrivalMark{now, a.count.Load()})
}

// rate returns the arrivals a second since the mark that is closest to the beginning of a window.
func (a *arrivals) rate(now, window time.Duration) float64 {
	from := a.marks[0]
	for _, m := range a.marks {
		if (now-window-m.at).Abs() < (now-window-from.at).Abs() && now-m.at >= window/2 {
			from = m
		}
	}
	// One request in a service's first millisecond is not a thousand a second.
	return float64(a.count.Load()-from.count) / max(now-from.at, min(window/2, time.Second)).Seconds()
}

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
	now, pending := p.clock.now(), p.pending()
	for _, t := range pl.targets {
		waiting := float64(t.waiting())
		for _, u := range t.all {
			waiting += u.backlog.waiting(pending[u.instance])
		}
		visit(t.group, t.arrivals.rate(now, window), waiting)
	}
	return true
}

// pending counts the requests that each instance has not begun to answer. So it leaves
// out tunnels and streamed answers.
func (p *Proxy) pending() map[*instance]int {
	counts := map[*instance]int{}
	p.dialled.each(func(c *upConn) {
		if since := c.waitsSince.Load(); since != 0 && since != waitCancelled {
			counts[c.inst]++
		}
	})
	return counts
}
