package proxy

import (
	"time"

	"github.com/pacelinehq/paceline/routing/internal/budget"
	"github.com/pacelinehq/paceline/routing/internal/throttle"
)

// CapacityOf is capacityOf.
var CapacityOf = capacityOf

// LimitTo replaces the budget, and the number of idle connections to instances. It is called before Run.
func (p *Proxy) LimitTo(limit budget.Cost, idle int64) {
	p.budget, p.idle.most = budget.New(limit, p.clock.Now), idle
}

// Used is what traffic takes of the budget.
func (p *Proxy) Used() budget.Cost { return p.budget.Used() }

// ForgetPredecessors gives their memory back. It is called after Shutdown.
func (p *Proxy) ForgetPredecessors() { p.budget.SetAside(0) }

// IdleCounted is how many connections to instances count as idle.
func (p *Proxy) IdleCounted() int64 { return p.idle.n.Load() }

// AgeConnections makes the clients' connections look as if their last request had ended earlier.
func (p *Proxy) AgeConnections(by time.Duration) {
	p.conns.Each(func(c *conn) { c.lastUsed.Add(-int64(by)) })
}

// IsWritingFrames reports whether a write of HTTP/2 is under way. Its client may already have got all of it.
func (p *Proxy) IsWritingFrames() (is bool) {
	p.conns.Each(func(c *conn) {
		switch h := c.h2.Load(); {
		case h == nil:
		case h.mu.TryLock():
			h.mu.Unlock()
		default:
			is = true
		}
	})
	return is
}

// UseUpCommits makes all new sessions exceed the rate at which they are committed.
func (p *Proxy) UseUpCommits() {
	p.commits.fresh.Take(24*time.Hour, 1)
	for _, t := range p.plans.targets() {
		t.newSessions.Take(24*time.Hour, 1)
	}
}

// RefillCommits allows another burst of new sessions.
func (p *Proxy) RefillCommits() { p.commits.fresh = throttle.Bucket{} }

// CommitsAmong returns how many of the new sessions that arrive at some times are committed at once.
func CommitsAmong(arrivals []time.Duration, needsQuorum, hasQuorum bool) (n int) {
	var c sessionCommits
	var own throttle.Bucket
	for _, now := range arrivals {
		if !c.admitsNew(now, &own, false) && c.mayDefer(now, needsQuorum) {
			continue
		}
		n++
		if hasQuorum {
			c.agreed(now)
		}
	}
	return n
}
