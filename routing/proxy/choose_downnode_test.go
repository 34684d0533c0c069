//go:build linux

package proxy_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// patient makes a request that waits fail the test.
var patient = fsm.Service{Timeouts: fsm.Timeouts{Connect: fsm.Duration(time.Minute), Queue: fsm.Duration(time.Minute)}}

// loseOnlyNode marks n2 as down while no other node accepts instances, so that its instances outlast it.
func (f *fleet) loseOnlyNode() {
	f.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	for name := range f.State().Nodes.All() {
		f.Must(fsm.DrainNode{Node: name, Drain: name != "n2"})
	}

	f.Must(fsm.NodeDown{Node: "n2", Incarnation: 1, Term: 1})
	f.sync()
}

func TestInstanceOnADownNodeIsTheLastChoice(t *testing.T) {
	f := newFleet(t, fsm.Service{}, quickProbes)
	f.handler("i1", echo)
	f.abroad("n2", "", "i2", f.server(echo))
	usesOnly := func(id string) {
		t.Helper()
		if _, n := f.p.Panics("web"); n != 1 {
			t.Errorf("the proxy uses %d instances, want only %s", n, id)
		}
		for found := range f.State().MainInstances("web") {
			if i, _ := f.State().Instances.Get(found); i.Serves() && found != id {
				t.Errorf("discovery lists %s, want only %s", found, id)
			}
		}
		if takers := f.State().SessionTakers("web"); len(takers) != 1 || takers[0].ID != id {
			t.Errorf("sessions go to %+v, want only %s", takers, id)
		}
		f.ask(get).want(t, 200, "*")
	}

	f.loseOnlyNode()
	usesOnly("i1")

	f.Report("i1", fsm.Failed, "")
	f.sync()
	usesOnly("i2")
}

func TestRequestsDoNotWaitForADownNode(t *testing.T) {
	for name, addr := range map[string]func(f *fleet) string{
		"the process is gone": func(f *fleet) string {
			addr, listener := listening(t)
			must(t, listener.Close())
			return addr
		},
		"the machine is off": func(*fleet) string { return unreachable(t) },
	} {
		f := newFleet(t, patient, quickProbes)
		f.abroad("n2", unreachable(t), "i2", addr(f))
		f.loseOnlyNode()

		for range 2 {
			r := f.ask(get)
			if r.StatusCode != 503 || !strings.Contains(string(r.body), "is down") {
				t.Errorf("%s: got %d %q (%v)", name, r.StatusCode, r.body, r.err)
			}
		}
		f.wantEvents("queued", 0)
	}
}

// retain marks n2 as down while its instance i2 responds to the leader, and n3 could replace it.
func (f *fleet) retain() {
	f.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	f.Node(fsm.Node{Name: "n3", Drivers: []string{"process"}})
	f.Must(fsm.NodeDown{Node: "n2", Incarnation: 1, Responding: &[]string{"i2"}, Term: 1})
	f.sync()
}

func TestSlowRetainedInstanceIsNotBlamedForItsFrozenAgent(t *testing.T) {
	t.Parallel()
	f := newFleet(t, patient, quickProbes)
	release := make(chan struct{})
	f.abroad("n2", f.hung().addr, "i2", f.server(func(w http.ResponseWriter, _ *http.Request) {
		select {
		case <-release:
		case <-t.Context().Done():
		}
		_, _ = io.WriteString(w, "ok")
	}))
	f.retain()

	c := f.begin(get)
	eventually(t, "two probes have found the agent frozen", func() bool { return f.p.Probes("hung") >= 2 })
	close(release)
	c.read("GET").want(t, 200, "ok")
	f.wantEvents("moved", 0)
}

// The tunnel to i1, which is lost later, shows that the janitor has looked.
func TestRequestFinishesAtARetainedInstanceThatIsReplaced(t *testing.T) {
	t.Parallel()
	f := newFleet(t, unhurried(fsm.Service{}), withoutProbes(), withTiming(func(p *proxy.Proxy) { p.LostGrace(time.Hour) }))
	f.script("i1", switches(echoes))
	tunnel := f.begin(upgrade)
	tunnel.expect(switched)
	f.Drain("i1", fsm.Healthy)

	arrived, release := make(chan struct{}, 1), make(chan struct{})
	f.abroad("n2", "", "i2", f.server(func(w http.ResponseWriter, _ *http.Request) {
		arrived <- struct{}{}
		select {
		case <-release:
		case <-t.Context().Done():
		}
		_, _ = io.WriteString(w, "ok")
	}))
	f.retain()
	posted := f.begin(post("hi"))
	eventually(t, "the request has arrived", func() bool { return len(arrived) == 1 })

	f.Must(fsm.StopInstances{Instances: []string{"i2"}, Cause: "replaced"})
	if i, _ := f.State().Instances.Get("i2"); i.State != fsm.Lost {
		t.Fatalf("the replaced instance is %s, want it lost", i.State)
	}
	f.loseNode("n1")
	wantReset(t, "client", endOf(tunnel.r))

	close(release)
	posted.read("POST").want(t, 200, "ok")
}

func TestRequestsWaitForTheReplacementOfARetainedInstance(t *testing.T) {
	f := newFleet(t, patient, quickProbes)
	addr, listener := listening(t)
	must(t, listener.Close())
	f.abroad("n2", unreachable(t), "i2", addr)
	f.retain()

	c := f.begin(get)
	eventually(t, "the request waits", func() bool { return f.p.Event("web", "queued") == 1 })
	f.handler("i1", echo)
	c.read("GET").want(t, 200, "*")
}
