package proxy

import (
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/routing/internal/measure"
	"github.com/pacelinehq/paceline/routing/internal/timed"
	"github.com/pacelinehq/paceline/routing/loss"
)

// Waits shortens the times that no service chooses; 0 leaves one as it is. It
// is called before Run.
func (p *Proxy) Waits(head, warm, drain, relisten time.Duration) {
	for _, w := range []struct {
		to   *time.Duration
		wait time.Duration
	}{{&p.timing.head, head}, {&p.timing.warm, warm}, {&p.timing.drain, drain}, {&p.timing.relisten, relisten}} {
		if w.wait > 0 {
			*w.to = w.wait
		}
	}
}

// WakeEvery shortens the time between two commands that wake a group. It is
// called before Run.
func (p *Proxy) WakeEvery(d time.Duration) { p.timing.wake = d }

// RefusedPause sets the first pause of a request that all instances refuse. It is
// called before Run.
func (p *Proxy) RefusedPause(d time.Duration) { p.timing.firstPause = d }

// RecentFor sets how long a connection may be idle and still carry a POST. It is called before Run.
func (p *Proxy) RecentFor(d time.Duration) { p.timing.recent = d }

// HasClientLeft reports whether any client has closed its connection.
func (p *Proxy) HasClientLeft() (left bool) {
	p.conns.Each(func(c *conn) { left = left || c.hasLeft() })
	return left
}

// EachSocket calls do with the socket of each client.
func (p *Proxy) EachSocket(do func(fd uintptr)) {
	p.conns.Each(func(c *conn) {
		if raw, err := c.nc.(*net.TCPConn).SyscallConn(); err == nil {
			_ = raw.Control(do)
		}
	})
}

// BufferedMiB is the space that buffered bodies are charged with.
func (p *Proxy) BufferedMiB() int {
	return p.spools.UsedMiB()
}

// HasPlace reports whether a request that finds no instance may wait.
func (p *Proxy) HasPlace(group string) bool {
	t := p.plans.targets()[group]
	turn := t.join(&t.queue)
	if turn != nil {
		t.queue.Leave(turn)
	}
	return turn != nil
}

// LingerFor sets how long a refused request is discarded, and how long it may pause. It is called before Run.
func (p *Proxy) LingerFor(total, pause time.Duration) {
	p.timing.linger, p.timing.lingerPause, p.timing.lingerStream = total, pause, total
}

// StuckAfter shortens the time that a client of HTTP/2 may take nothing.
func (p *Proxy) StuckAfter(d time.Duration) { p.timing.stuck = d }

// VanishedAfter sets how long the client of a listener's event stream may acknowledge nothing. It is called before Run.
func (p *Proxy) VanishedAfter(d time.Duration) { p.timing.unacknowledged = d }

// AbandonedAfter sets how long a connection of HTTP/2 may be without a request. It is called before Run.
func (p *Proxy) AbandonedAfter(d time.Duration) { p.timing.abandoned = d }

// RememberBridge is OpenBridge for a bridge that has lost its address since.
func (p *Proxy) RememberBridge(addr netip.Addr, device string) {
	p.ports.mu.Lock()
	p.ports.bridges[addr] = device
	p.ports.mu.Unlock()
	p.ports.adjust()
}

// ProbeWaits sets the times of a probe, as Waits does: until an instance is
// suspect, for a connection, and for the answer of a node.
func (p *Proxy) ProbeWaits(suspect, connect, answer time.Duration) {
	p.timing.suspect, p.timing.probeConnect, p.timing.probeAnswer = suspect, connect, answer
	p.losses.checker.Patience = connect
}

// LostGrace sets how long the requests at a lost instance may take to finish.
func (p *Proxy) LostGrace(d time.Duration) { p.timing.lostGrace = d }

// LateRefusal sets how long the head of an owner's gRPC response waits for its trailers.
func (p *Proxy) LateRefusal(d time.Duration) { p.timing.lateRefusal = d }

// Resets is how many connections were reset for a cause.
func (p *Proxy) Resets(cause loss.Cause) uint64 { return p.losses.checker.Resets(cause) }

// Probes is how many probes of a node had a result.
func (p *Proxy) Probes(result string) uint64 {
	return p.prober.results[slices.Index(probeResults[:], result)].Load()
}

// ReadInterrupted interrupts a body and reads it then, as an upload does that
// was about to read.
func ReadInterrupted(nc net.Conn) error {
	c := &conn{Conn: nc, Clock: timed.NewClock(), phase: phaseBody}
	c.p = &Proxy{env: &env{clock: c.Clock}}
	c.interruptBody()
	_, err := c.Read(make([]byte, 1))
	return err
}

// PlanIndex is the index of the state that requests are routed by.
func (p *Proxy) PlanIndex() uint64 {
	if pl := p.plans.current.Load(); pl != nil {
		return pl.index
	}
	return 0
}

// Busy is what a proxy has under way.
type Busy struct {
	Requests, Instances, Loads, Conns, Counted, Tunnels, Waiting, Idle, Cold int64
}

// UnderWay adds up what the proxy has under way, over all services.
func (p *Proxy) UnderWay() (c Busy) {
	c.Conns, c.Tunnels = int64(p.conns.Len()), p.tunnels.Load()
	p.conns.Each(func(k *conn) {
		if k.cold.Load() {
			c.Cold++
		}
	})
	for _, t := range p.plans.targets() {
		c.Requests += t.stats.inflight.Load()
		c.Counted += t.conns.Load()
		c.Waiting += t.waiting()
		for _, u := range t.all {
			c.Instances += u.stats.inflight.Load()
			c.Loads += u.load.InFlight()
			u.mu.Lock()
			c.Idle += int64(len(u.idle))
			u.mu.Unlock()
		}
	}
	return c
}

// Event reads a counter of a service.
func (p *Proxy) Event(group, name string) uint64 {
	t := p.plans.targets()[group]
	e := &t.events
	retries, free, overBudget := t.budget.Counts()
	return map[string]uint64{
		"retry": retries, "moved": free, "over_budget": overBudget, "ejection": e.ejections.Load(), "capped": e.ejectionCapped.Load(),
		"queued": e.queued.Load(), "queue_full": e.queueFull.Load(), "queue_timeout": e.queueTimeouts.Load(), "wake": e.wakes.Load(), "client_gone": e.clientGone.Load(),
		"too_large": e.denied[deniedBodySize].Load(), "upgrade": e.upgrades.Load(), "bad_cookie": e.badCookies.Load(), "maintenance": e.denied[deniedMaintenance].Load(),
		"shard_refused": e.shardRefusals.Load(),
	}[name]
}

// Ejected reports how many instances of a group get no requests.
func (p *Proxy) Ejected(group string) (n int) {
	for _, u := range p.plans.targets()[group].all {
		if u.ejection.IsOut() {
			n++
		}
	}
	return n
}

// MarkNodeDead does to an instance what a probe does that nothing on its node reacts to.
func (p *Proxy) MarkNodeDead(group, id string) {
	p.plans.targets()[group].all[id].ejection.MarkNodeDead()
}

// Panics reports whether all instances of a group are used because few are
// usable, and how many are used.
func (p *Proxy) Panics(group string) (bool, int) {
	t := p.plans.targets()[group]
	return t.panic, len(t.ups)
}

// FailuresAt is how many attempts at an instance have failed.
func (p *Proxy) FailuresAt(group, id string) uint64 {
	return p.plans.targets()[group].all[id].stats.failures.Load()
}

// Answers is how many answers an instance has given.
func (p *Proxy) Answers(group, id string) uint64 {
	return p.plans.targets()[group].all[id].stats.requests.Load()
}

// MeanLatency is the mean time until the head of an instance's answer.
func (p *Proxy) MeanLatency(group, id string) time.Duration {
	s := &p.plans.targets()[group].all[id].stats
	return time.Duration(s.latencySum.Load() / max(s.requests.Load(), 1))
}

// Steady reports how many instances of a group are not in their slow start.
func (p *Proxy) Steady(group string) (n int) {
	for _, u := range p.plans.targets()[group].all {
		if u.since < 0 {
			n++
		}
	}
	return n
}

// Replan makes the next plan, as any part of the proxy may.
func (p *Proxy) Replan() { p.plans.replanNow() }

// AdjustedIndex is PlanIndex once the ports of that plan have been opened, which follows its publication.
func (p *Proxy) AdjustedIndex() uint64 {
	p.plans.mu.Lock()
	defer p.plans.mu.Unlock()
	return p.PlanIndex()
}

// Services is how many services are remembered.
func (p *Proxy) Services() int {
	p.plans.mu.Lock()
	defer p.plans.mu.Unlock()
	return len(p.plans.services)
}

// Refuse notes refused connections of all instances of a group at once.
func (p *Proxy) Refuse(group string) {
	t := p.plans.targets()[group]
	start := make(chan struct{})
	var wg sync.WaitGroup
	for _, u := range t.all {
		wg.Go(func() {
			<-start
			p.ejector.noteFailure(t, u.instance, true, 0)
		})
	}
	close(start)
	wg.Wait()
}

// Arrivals is how many requests have come for a service.
func (p *Proxy) Arrivals(group string) uint64 {
	return p.plans.targets()[group].arrivals.Total()
}

// LimitedTotal is how many requests to a service have counted as limited.
func (p *Proxy) LimitedTotal(group string) uint64 { return p.plans.targets()[group].limited.Total() }

// ArrivalRate is the rate after so many arrivals in each second, with a mark every other one.
func ArrivalRate(window time.Duration, counts ...uint64) float64 {
	var a measure.Arrivals
	for k, n := range counts {
		if k%2 == 0 {
			a.Mark(time.Duration(k) * time.Second)
		}
		a.Add(n)
	}
	return a.Rate(time.Duration(len(counts))*time.Second, window)
}

// CookiePath is the Path of the cookie of a route.
var CookiePath = cookiePath

// ProbeAgentsAtOnce drops the pauses between the probes of an agent.
func (p *Proxy) ProbeAgentsAtOnce() { p.timing.agentPause, p.timing.unreachedPause = 0, 0 }

// HasReachedAgent reports whether a node's agent has responded to a probe.
func (p *Proxy) HasReachedAgent(node string) bool {
	p.agents.mu.Lock()
	defer p.agents.mu.Unlock()
	_, has := p.agents.reached[node]
	return has
}
