package proxy

import (
	"context"
	"errors"
	"io"
	"maps"
	"math"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/mysqlprobe"
	"github.com/pacelinehq/paceline/routing/loss"
	"github.com/pacelinehq/paceline/routing/nodeaddr"
)

// A machine that loses its power or network refuses nothing: requests on open
// connections to its instances would wait until they time out. A frozen process
// does not answer either. So the janitor probes instances that answer nobody
// while a request waits for them, and the node that they run on.
//
//	serving ── no answer for a while, and a request waits ──► suspect
//	   ▲                                                        │ probe
//	   ├── it accepts connections, and its node answers: slow ◄─┤
//	   │                                                        ▼
//	   └── a later probe succeeds ◄── ejected as unresponsive; its requests are retried
//
// An instance that answers, or that no request waits for, is not probed.

// errUnresponsive ends the wait for an instance that a probe found unresponsive.
var errUnresponsive = errors.New("the instance is not responding, and a probe of it or its node failed")

// probeResult is how an instance or a node reacts to a probe.
type probeResult int

const (
	probeOpen        probeResult = iota // it accepts connections; a node also answers
	probeRefused                        // it refuses connections, so its machine is alive
	probeHung                           // a node accepts connections, but does not answer
	probeUnreachable                    // no reaction at all
)

// probeResults names the results in metrics.
var probeResults = [...]string{"open", "refused", "hung", "unreachable"}

// progress is when an instance last gave an answer, or had no request to answer.
type progress struct {
	answers uint64
	at      time.Duration
}

// nodeProbes is when each node may be probed next, so that it has one probe at a
// time.
type nodeProbes struct {
	mu   sync.Mutex
	next map[string]time.Duration
}

// begin reports whether a node may be probed now. If so, it may not be probed again before
// end is called. Nodes that have left the plan are forgotten.
func (n *nodeProbes) begin(node string, now time.Duration, pl *plan) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.next == nil {
		n.next = map[string]time.Duration{}
	}
	maps.DeleteFunc(n.next, func(name string, _ time.Duration) bool { _, is := pl.nodes[name]; return !is })
	if now < n.next[node] {
		return false
	}
	n.next[node] = math.MaxInt64
	return true
}

// end lets a node be probed again from a time on.
func (n *nodeProbes) end(node string, next time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.next[node] = next
}

// candidate is an instance that a probe may eject, with the number of answers that
// it had given when the probe began.
type candidate struct {
	t       *target
	u       *upstream
	answers uint64
}

// answered reports whether the instance has given an answer since the probe began.
func (c candidate) answered() bool { return c.u.stats.requests.Load() != c.answers }

// prober probes suspect and ejected instances, and their nodes.
type prober struct {
	*env
	plans   *planner
	ejector *ejector
	slots   chan struct{} // one for each probe under way
	nodes   nodeProbes
	mysql   mysqlprobe.Prober
	results [len(probeResults)]atomic.Uint64 // of nodes with suspects
}

// probeEjected brings an ejected instance back if it accepts connections. One that
// was unresponsive also needs a node that answers, because the system of a frozen
// process goes on accepting connections. One that failed without its agent needs that agent.
// A node that is down is not asked: the plan uses its instances only as a last resort.
func (p *prober) probeEjected(t *target, u *upstream, check nodeCheck) {
	i := u.instance
	started := p.spawn(p.slots, func() {
		unresponsive, within := i.ejection.IsUnresponsive(), t.spec.Timeouts.Connect.Std()
		if unresponsive {
			within = p.timing.probeConnect
		}
		ok := p.probeInstance(i, within) == probeOpen
		needsAgent := i.ejection.IsAgentAway()
		if ok && (unresponsive || needsAgent) && !t.onDownNodes[i.id] && !i.isBehindNode() { // or else its node has just responded
			node := p.probeProcess(check)
			ok = node == probeOpen || (node == probeRefused && !needsAgent)
		}
		if !i.ejection.Probed(p.clock.Now(), ok) {
			return
		}
		p.log.Info("ejected instance is receiving requests again", "group", i.group, "instance", i.id)
		p.plans.replanSoon(t.service)
	})
	if !started {
		i.ejection.Postpone()
	}
}

// probeSuspects probes the instances that answer nobody while a request waits for
// them, and their nodes.
func (p *prober) probeSuspects(pl *plan, now time.Duration) {
	suspects := map[string][]candidate{}
	for _, t := range pl.targets {
		for _, u := range t.all {
			n := u.stats.requests.Load()
			if n != u.progress.answers || u.stats.inflight.Load() == 0 {
				u.progress = progress{n, now}
			}
			if now-u.progress.at >= p.timing.suspect && u.awaited(now-p.timing.suspect) {
				suspects[u.Node] = append(suspects[u.Node], candidate{t, u, n})
			}
		}
	}
	for node, list := range suspects {
		if !p.nodes.begin(node, now, pl) {
			continue
		}
		list = list[:min(len(list), maxSuspects)]
		if !p.spawn(p.slots, func() { p.probeNode(pl, node, list) }) {
			p.nodes.end(node, 0)
		}
	}
}

// probeNode probes a node and its suspects, and ejects what is unresponsive.
func (p *prober) probeNode(pl *plan, node string, suspects []candidate) {
	began := p.clock.Now()
	var all []candidate
	for _, t := range pl.targets {
		for _, u := range t.all {
			if u.Node == node {
				all = append(all, candidate{t, u, u.stats.requests.Load()})
			}
		}
	}
	results, host := make([]probeResult, len(suspects)), probeOpen
	var wg sync.WaitGroup
	for k, s := range suspects {
		wg.Go(func() { results[k] = p.probeInstance(s.u.instance, p.timing.probeConnect) })
	}
	wg.Go(func() { host = p.probeProcess(pl.nodes[node].check) })
	wg.Wait()
	if p.life.Err() == nil {
		p.results[host].Add(1)
		p.judge(suspects, all, results, host, began)
	}
	next := p.clock.Now()
	if host == probeOpen || host == probeRefused { // the instances are slow, and may be so for long
		next += probeAgain
	}
	p.nodes.end(node, next)
}

// judge ejects the instances that a probe has shown to be unresponsive: all of a
// node on which nothing reacts, the suspects that accept no connection, and on a
// hung node those that a request has waited for since the probe began, unless the leader finds that they respond.
func (p *prober) judge(suspects, all []candidate, results []probeResult, host probeResult, began time.Duration) {
	reacts := func(r probeResult) bool { return r != probeUnreachable }
	if !reacts(host) && !slices.ContainsFunc(results, reacts) && !slices.ContainsFunc(all, candidate.answered) {
		p.ejectUnresponsive(all, true, "its node is unreachable")
		return
	}
	var closed, frozen []candidate
	for k, s := range suspects {
		isUnasked := results[k] == probeUnreachable && s.u.isBehindNode() // the link may be at fault
		if results[k] != probeOpen && !isUnasked && !s.answered() {
			closed = append(closed, s)
		}
	}
	p.ejectUnresponsive(closed, false, "not responding and not accepting connections")
	if host != probeHung {
		return
	}
	for _, c := range all {
		if !c.answered() && c.u.awaited(began) && !isRetained(p.cfg.Cluster.State(), c.u.id) {
			frozen = append(frozen, c)
		}
	}
	p.ejectUnresponsive(frozen, false, "neither the instance nor its node is responding")
}

// ejectUnresponsive ejects instances and retries the requests that wait for them
// elsewhere. Requests that must not be sent twice go on waiting, unless the whole
// node is dead: this node may be cut off and never hear that the instances ended.
func (p *prober) ejectUnresponsive(list []candidate, nodeDead bool, why string) {
	if len(list) == 0 {
		return
	}
	for _, c := range list {
		e := &c.u.ejection
		e.SetUnresponsive(true)
		if nodeDead {
			e.MarkNodeDead()
			p.plans.noteEjection(c.t.service) // the next plan must see it, also if the instance was out before
		}
		p.ejector.eject(c.t, c.u.instance, min(probeAgain, c.t.spec.Health.EjectFor.Std()), nodeDead, why)
		if !e.IsOut() { // too many are out already; the next probe judges it anew
			e.SetUnresponsive(false)
		}
	}
	p.plans.replanNow() // before the requests look for another instance
	for _, c := range list {
		c.u.cancelWaits(nodeDead)
	}
}

// probeAddress finds out whether an address accepts connections.
func (p *prober) probeAddress(addr string, within time.Duration) probeResult {
	nc, result := p.probeDial(addr, within)
	if nc != nil {
		p.mysql.Leave(nc, addr)
	}
	return result
}

// probeDial connects to an address.
func (p *prober) probeDial(addr string, within time.Duration) (net.Conn, probeResult) {
	nc, err := loss.Probe(p.life, addr, within)
	switch {
	case err == nil:
		return nc, probeOpen
	case errors.Is(err, syscall.ECONNREFUSED):
		return nil, probeRefused
	}
	return nil, probeUnreachable
}

// nodeCheck is a request to which a node's own process responds.
type nodeCheck struct{ addr, path string }

func checkOf(n *fsm.Node) nodeCheck {
	addr := nodeaddr.Of(n)
	if addr == n.API {
		return nodeCheck{addr, "/livez"}
	}
	return nodeCheck{addr, ReadyPath}
}

// probeProcess finds out whether a node's process runs, by a request to it. Any
// byte shows that it does, and so does the end of the connection.
func (p *prober) probeProcess(check nodeCheck) probeResult {
	if check.addr == "" {
		return probeOpen // a node without an API cannot be asked
	}
	nc, result := p.probeDial(check.addr, p.timing.probeConnect)
	if nc == nil {
		return result
	}
	defer nc.Close() //nolint:errcheck // nothing is left to be sent
	stop := context.AfterFunc(p.life, func() { _ = nc.Close() })
	defer stop()
	_ = nc.SetDeadline(time.Now().Add(p.timing.probeAnswer))
	if _, err := io.WriteString(nc, "GET "+check.path+" HTTP/1.1\r\nHost: "+check.addr+"\r\nConnection: close\r\n\r\n"); err != nil {
		return probeHung
	}
	if _, err := nc.Read(make([]byte, 1)); isTimeout(err) {
		return probeHung
	}
	return probeOpen
}
