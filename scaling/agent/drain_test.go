package agent_test

import (
	"context"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// proxies responds for the nodes as a test says. A node without an entry is frozen.
type proxies struct {
	mu     sync.Mutex
	busy   map[string][]string
	rounds int
}

func (p *proxies) Busy(ctx context.Context, _ []string) map[string][]string {
	p.mu.Lock()
	responses := maps.Clone(p.busy)
	p.rounds++
	p.mu.Unlock()

	if len(responses) < 2 {
		<-ctx.Done()
	}
	return responses
}

// n2 sets the instances that the proxy of the other node uses.
func (p *proxies) n2(instances ...string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.busy["n2"] = instances
}

func (p *proxies) freezeN2() {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.busy, "n2")
}

func (p *proxies) roundsSoFar() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.rounds
}

// withProxies runs a test on a group with a service, whose instance i1 has a request in flight from node n2.
func withProxies(t *testing.T, rule *fsm.Stop, service *fsm.Service, test func(*world, *proxies)) {
	t.Helper()
	inBubble(t, func(t *fsm.Template) { t.Stop = rule }, func(w *world) {
		p := &proxies{busy: map[string][]string{node: nil, "n2": {"i1"}}}
		w.stop()
		w.proxies = p
		w.start()

		w.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "app", MaxSize: 500, Service: service}})
		w.launchAndWait("i1")
		test(w, p)
	})
}

func (w *world) drain(ids ...string) { w.Must(fsm.StopInstances{Instances: ids, Cause: "scale-in"}) }

func TestADrainWaitsForRequestsInFlight(t *testing.T) {
	withProxies(t, nil, &fsm.Service{}, func(w *world, p *proxies) {
		w.launchAndWait("idle")
		w.drain("i1", "idle")
		w.pass(1500 * time.Millisecond)
		w.want(t, "idle", fsm.Stopped, fsm.Unknown)

		w.pass(20 * time.Second)
		w.want(t, "i1", fsm.Draining, fsm.Unknown)
		w.wantRuns("i1", true)

		p.n2()
		w.pass(500 * time.Millisecond)
		if row := w.want(t, "i1", fsm.Stopped, fsm.Unknown); !strings.HasPrefix(row.Reason, "scale-in; killed by signal TERM") {
			t.Errorf("got the reason %q", row.Reason)
		}

		before := p.roundsSoFar()
		w.pass(time.Minute)
		if n := p.roundsSoFar() - before; n != 0 {
			t.Errorf("%d rounds of questions without a drain", n)
		}
	})
}

func TestTheWaitForRequestsIsBounded(t *testing.T) {
	for bound, rule := range map[time.Duration]*fsm.Stop{30 * time.Second: nil, 5 * time.Minute: {Drain: fsm.Duration(5 * time.Minute)}} {
		withProxies(t, rule, &fsm.Service{}, func(w *world, _ *proxies) {
			w.drain("i1")
			w.pass(bound)
			w.wantRuns("i1", true)

			w.pass(2 * time.Second)
			wantInReason(t, w.want(t, "i1", fsm.Stopped, fsm.Unknown), "gave up waiting for requests in flight after "+bound.String())
		})
	}
}

func TestASilentNodeDelaysADrainBriefly(t *testing.T) {
	withProxies(t, nil, &fsm.Service{}, func(w *world, p *proxies) {
		p.freezeN2()
		w.drain("i1")
		w.pass(5 * time.Second)
		w.wantRuns("i1", true)

		w.pass(4 * time.Second)
		w.wantRuns("i1", false)
	})
}

func TestABusyNodeThatFallsSilentCountsUntilItIsDown(t *testing.T) {
	withProxies(t, nil, &fsm.Service{}, func(w *world, p *proxies) {
		w.drain("i1")
		w.pass(2 * time.Second)
		p.freezeN2()
		w.pass(15 * time.Second)
		w.wantRuns("i1", true)

		w.Must(fsm.NodeDown{Node: "n2", Incarnation: 1, Term: 1})
		w.pass(3 * time.Second)
		w.wantRuns("i1", false)
	})
}

// Sessions would keep requests coming for as long as the instance is draining.
func TestSessionsLeaveBeforeTheWaitForRequests(t *testing.T) {
	sticky := &fsm.Service{Stickiness: fsm.Stickiness{Strategy: fsm.StickyTable}}
	withProxies(t, nil, sticky, func(w *world, p *proxies) {
		key := affinity.KeyOf("one")
		w.Must(fsm.OnSessions(affinity.AssignSessions{Group: "web", Keys: key[:]}))
		w.drain("i1")
		w.pass(5 * time.Second)
		w.want(t, "i1", fsm.Stopping, fsm.Unknown)

		w.stop() // the node's next process goes on waiting
		w.epoch++
		w.register()
		w.start()
		w.pass(5 * time.Second)
		w.wantRuns("i1", true)

		p.n2()
		w.pass(time.Second)
		w.want(t, "i1", fsm.Stopped, fsm.Unknown)
	})
}

func TestAnExitEndsTheWaitForRequests(t *testing.T) {
	withProxies(t, nil, &fsm.Service{}, func(w *world, _ *proxies) {
		w.drain("i1")
		w.pass(5 * time.Second)
		w.driver.End("i1", driver.Exit{Known: true}, "")
		w.pass(time.Millisecond)
		wantInReason(t, w.want(t, "i1", fsm.Stopped, fsm.Unknown), "exited while draining")
	})
}

func TestManyDrainsShareTheirQuestions(t *testing.T) {
	withProxies(t, nil, &fsm.Service{}, func(w *world, p *proxies) {
		p.n2(many(50)...)
		w.launchAndWait(many(50)...)
		w.drain(many(50)...)
		w.pass(11 * time.Second)

		if n := p.roundsSoFar(); n > 45 {
			t.Errorf("%d rounds in ten seconds", n)
		}
	})
}

func TestAGroupWithoutAServiceAsksNoProxy(t *testing.T) {
	withProxies(t, nil, nil, func(w *world, _ *proxies) {
		w.drain("i1")
		w.pass(time.Millisecond)
		w.want(t, "i1", fsm.Stopped, fsm.Unknown)
	})
}

func TestADeployWaitsForTheLongerGrace(t *testing.T) {
	const long = 25 * time.Second
	for name, k := range map[string]struct {
		old, next time.Duration
	}{"a longer one": {0, long}, "a shorter one": {long, 0}} {
		withProxies(t, &fsm.Stop{Grace: fsm.Duration(k.old)}, &fsm.Service{}, func(w *world, p *proxies) {
			p.n2()
			w.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
			running, _ := w.State().Templates.Get("app")
			next := *running
			next.Stop = &fsm.Stop{Grace: fsm.Duration(k.next)}
			w.Must(fsm.PutTemplate{Template: next}, fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "app", Version: 2, MaxSize: 500, Service: &fsm.Service{}}})

			w.drain("i1")
			w.pass(long - time.Second)
			if i, _ := w.State().Instances.Get("i1"); i.State != fsm.Draining {
				t.Errorf("%s: the instance is %s within the grace", name, i.State)
			}

			w.pass(3 * time.Second)
			w.wantRuns("i1", false)
		})
	}
}
