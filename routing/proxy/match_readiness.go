package proxy

import (
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/routing/internal/problem"
)

// ReadyPath is the readiness check for load balancers in front of the proxy. Every HTTP listener
// responds to it itself, for any method and host.
const ReadyPath = "/.well-known/paceline/ready"

// NotReady makes the check at [ReadyPath] fail from now on. Requests are served as before.
func (p *Proxy) NotReady() { p.notReady.Store(true) }

// readiness is the response at [ReadyPath]. It depends on what the node has loaded and reached, which needs no quorum.
// Its clients are not authenticated, so it names nothing.
func (p *Proxy) readiness(pl *plan, kind listenerKind) problem.Response {
	unready := problem.Response{Status: http.StatusServiceUnavailable, Code: "unavailable"}
	switch {
	case p.notReady.Load():
		unready.Message = "the node is shutting down"
	case len(pl.targets) == 0:
		unready.Message = "the node knows no service: its cluster has none, or it has not joined one yet"
	case (kind == kindHTTP || kind == kindHTTPS) && !p.cfg.Certificates.Loaded():
		unready.Message = "the node has not loaded its certificates yet"
	case !p.hasReachedInstance(pl):
		unready.Message = "the node has not reached any instance since it started"
	default:
		return problem.Response{Status: http.StatusOK, Text: "ok\n"}
	}
	return unready
}

// firstContact is the search for any instance that this node can reach. After a power cut, its state still lists
// instances that no longer run. A node that is not ready gets no requests, so the checks of readiness drive the search.
type firstContact struct {
	// isMade stays set: a service that fails later must not take the node out of the load balancer.
	isMade atomic.Bool

	mu    sync.Mutex
	round chan struct{} // closed when the last round of probes has a result
	next  time.Duration // when another may begin
}

// hasReachedInstance reports whether the node has ever reached an instance, or has learned from a leader that there is
// none: then requests must come, to wake their services. It may wait briefly for probes.
func (p *Proxy) hasReachedInstance(pl *plan) bool {
	c := &p.contact
	if c.isMade.Load() {
		return true
	}

	addresses, hasResponded := pl.instancesToTry()
	if hasResponded || (pl.complete && len(addresses) == 0) {
		c.isMade.Store(true)
		return true
	}

	select {
	case <-p.probeForContact(addresses):
	case <-time.After(p.timing.probeAnswer / 2): // other nodes probe this one at ReadyPath
	}
	return c.isMade.Load()
}

// instancesToTry returns the address of one instance on each of some nodes, others each time, and whether any instance has
// responded to a request.
func (n *plan) instancesToTry() (byNode map[string]string, hasResponded bool) {
	byNode = map[string]string{}
	for _, t := range n.targets {
		for _, u := range t.all {
			hasResponded = hasResponded || u.stats.requests.Load() > 0
			if byNode[u.Node] == "" && len(byNode) < maxSuspects && !u.isBehindNode() {
				byNode[u.Node] = u.addr
			}
		}
	}
	return byNode, hasResponded
}

// probeForContact begins a round of probes, unless the last one is too recent. It returns the end of the newest round.
func (p *Proxy) probeForContact(addresses map[string]string) <-chan struct{} {
	c := &p.contact
	c.mu.Lock()
	defer c.mu.Unlock()

	now := p.clock.Now()
	if c.round != nil && now < c.next {
		return c.round
	}

	round := make(chan struct{})
	c.round, c.next = round, now+probeAgain
	end := sync.OnceFunc(func() { close(round) })
	p.wg.Go(func() {
		defer end()
		var probes sync.WaitGroup
		for _, addr := range addresses {
			probes.Go(func() {
				if p.prober.probeAddress(addr, p.timing.probeConnect) == probeOpen {
					c.isMade.Store(true)
					end()
				}
			})
		}
		probes.Wait()
	})
	return round
}
