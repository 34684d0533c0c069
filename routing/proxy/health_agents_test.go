//go:build linux

package proxy_test

import (
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// failsWhile responds with 500 while a flag is set, as an instance without its database does.
func failsWhile(isFailing *atomic.Bool) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if isFailing.Load() {
			w.WriteHeader(http.StatusInternalServerError)
		}
	}
}

// askUntil sends requests, whatever their responses, until a condition holds.
func (f *fleet) askUntil(what string, holds func() bool) {
	f.t.Helper()
	eventually(f.t, what, func() bool {
		f.ask(get)
		return holds()
	})
}

func TestFailingInstanceIsAvoidedWhileItsAgentIsAway(t *testing.T) {
	var isAway atomic.Bool
	f := newFleet(t, fsm.Service{Health: fsm.ServiceHealth{EjectFor: 1}}, quickProbes, withTiming((*proxy.Proxy).ProbeAgentsAtOnce))
	agent := f.listenAt("127.0.0.1:0", func(c *rawConn) {
		if isAway.Load() {
			<-c.over
		}
	})
	f.handler("i1", echo)
	f.abroad("n2", agent.addr, "i2", f.server(failsWhile(&isAway)))
	f.askUntil("the agent is reached", func() bool { return f.p.HasReachedAgent("n2") })

	isAway.Store(true)
	f.askUntil("the instance is ejected", func() bool { return f.p.Ejected("web") == 1 })
	probes := agent.conns.Load()
	eventually(t, "the agent is probed again", func() bool { return agent.conns.Load() > probes+1 })
	for range 10 {
		f.ask(get).want(t, 200, "*")
	}

	isAway.Store(false)
	eventually(t, "the instance is back", func() bool { return f.p.Ejected("web") == 0 })
}

// killAgentOf starts an instance on n2 that fails its requests once that node's agent refuses connections.
func (f *fleet) killAgentOf(id string) {
	f.t.Helper()
	l, err := net.Listen("tcp", "127.0.0.71:0") // no other test reuses the port at this address
	must(f.t, err)
	agent := &http.Server{Handler: http.NotFoundHandler()}
	defer func() { must(f.t, agent.Close()) }()
	go func() { _ = agent.Serve(l) }()

	var isKilled atomic.Bool
	f.abroad("n2", l.Addr().String(), id, f.server(failsWhile(&isKilled)))
	f.askUntil("the agent is reached", func() bool { return f.p.HasReachedAgent("n2") })
	isKilled.Store(true)
}

func TestFailingInstanceOfAKilledAgentIsEjected(t *testing.T) {
	f := newFleet(t, fsm.Service{}, withoutProbes(), withTiming((*proxy.Proxy).ProbeAgentsAtOnce))
	f.handler("i1", echo)
	f.killAgentOf("i2")
	f.askUntil("the instance is ejected", func() bool { return f.p.Ejected("web") == 1 })
}

func TestKilledAgentDoesNotEmptyAService(t *testing.T) {
	f := newFleet(t, fsm.Service{}, withoutProbes(), withTiming((*proxy.Proxy).ProbeAgentsAtOnce))
	f.killAgentOf("i1")
	f.askUntil("the ejection is refused", func() bool { return f.p.Event("web", "capped") > 0 })
	f.wantEvents("ejection", 0)
}

// The agent's port may be behind a firewall, so only the silence of an agent that has responded before counts.
func TestErrorsAloneEjectNothing(t *testing.T) {
	tier.Require(t, tier.CI)
	var always atomic.Bool
	always.Store(true)

	for name, c := range map[string]struct {
		respond func(*rawConn)
		probes  option
	}{
		"the agent responds":          {func(*rawConn) {}, withoutProbes()},
		"the agent was never reached": {func(c *rawConn) { <-c.over }, withTiming(func(p *proxy.Proxy) { p.ProbeWaits(time.Hour, patience, time.Millisecond) })},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, fsm.Service{}, c.probes, withTiming((*proxy.Proxy).ProbeAgentsAtOnce))
			agent := f.listenAt("127.0.0.1:0", c.respond)
			f.handler("i1", echo)
			f.abroad("n2", agent.addr, "i2", f.server(failsWhile(&always)))

			f.askUntil("the agent is probed three times", func() bool { return agent.conns.Load() >= 3 })
			f.wantEvents("ejection", 0)
		})
	}
}

func TestAttemptsWithoutAResponseCountAtTheirInstance(t *testing.T) {
	f := newFleet(t, fsm.Service{}, withoutProbes())
	f.script("i1", func(*rawConn) {})
	f.ask(post("hi")).want(t, 502, "*")
	f.quiet() // a request is counted after its response

	f.p.Counts(func(_, instance string, c proxy.Count) {
		if c.Requests != 1 || c.Errors != 1 {
			t.Errorf("%q has %d errors in %d requests, want 1 in 1", instance, c.Errors, c.Requests)
		}
	})
}
