package proxy

import (
	"maps"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/routing/internal/ejection"
)

// An instance reaches other services through its node's agent. When the agent dies, the instance keeps responding, but
// with errors, and the cluster takes many seconds to mark the node as down. So after an error at an instance on another
// node, the janitor probes that node's agent. If the agent is gone, the instance is ejected until it is back.

// agentWatch ejects the instances that fail requests while their node's agent is away.
type agentWatch struct {
	*prober
	slots  chan struct{} // apart from the prober's, which must stay free for unresponsive instances
	probes nodeProbes

	mu sync.Mutex
	// reached has the address at which each agent has responded before. A refusal at any other address may be a firewall's.
	reached map[string]nodeCheck
}

func newAgentWatch(p *prober) *agentWatch {
	return &agentWatch{prober: p, slots: make(chan struct{}, maxAgentProbes), reached: map[string]nodeCheck{}}
}

// erring is an instance with new errors, and its number of errors so far.
type erring struct {
	t      *target
	u      *upstream
	errors uint64
}

// probeAgents probes the agents of instances with new errors, and the agents that this proxy has never reached.
func (w *agentWatch) probeAgents(pl *plan, now time.Duration) {
	for node, failures := range w.nodesToProbe(pl) {
		if !w.probes.begin(node, now, pl) {
			continue
		}

		check := pl.nodes[node].check
		if !w.spawn(w.slots, func() { w.probeAgent(node, check, failures) }) {
			w.probes.end(node, 0)
			continue
		}
		for _, f := range failures {
			f.u.probedErrors = f.errors
		}
	}
}

// nodesToProbe returns the failures by node. A node that was never reached is included without failures.
func (w *agentWatch) nodesToProbe(pl *plan) map[string][]erring {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.reached, func(node string, check nodeCheck) bool { return pl.nodes[node].check != check })

	nodes := map[string][]erring{}
	for _, t := range pl.targets {
		if t.shards != nil { // no other instance could take an owner's requests
			continue
		}

		for _, u := range t.all {
			if u.Node == w.cfg.Node || t.onDownNodes[u.id] || pl.nodes[u.Node].check.addr == "" {
				continue
			}

			_, wasReached := w.reached[u.Node]
			errors := u.stats.codes[5].Load() + u.stats.grpcErrors.Load() + u.stats.failures.Load()
			switch {
			case !wasReached && u.stats.requests.Load() > 0:
				nodes[u.Node] = nil
			case wasReached && errors != u.probedErrors:
				nodes[u.Node] = append(nodes[u.Node], erring{t, u, errors})
			}
		}
	}
	return nodes
}

func (w *agentWatch) probeAgent(node string, check nodeCheck, failures []erring) {
	result := w.probeProcess(check)
	isAway := result == probeRefused || result == probeHung

	pause := w.timing.agentPause
	switch {
	case w.life.Err() != nil:
	case result == probeOpen:
		w.mu.Lock()
		w.reached[node] = check
		w.mu.Unlock()
	case len(failures) == 0:
		pause = w.timing.unreachedPause
	case isAway:
		w.ejectAll(failures)
	}
	w.probes.end(node, w.clock.Now()+pause)
}

func (w *agentWatch) ejectAll(failures []erring) {
	for _, f := range failures {
		w.ejector.eject(f.t, f.u.instance, min(probeAgain, f.t.spec.Health.EjectFor.Std()), false, ejection.WhyAgentAway)
		f.u.ejection.AwaitAgent()
	}
}
