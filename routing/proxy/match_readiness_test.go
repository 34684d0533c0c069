package proxy_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

const readyCheck = "GET " + proxy.ReadyPath + " HTTP/1.1\r\nHost: balancer.example\r\n\r\n"

func (f *fleet) awaitReady() {
	f.t.Helper()
	eventually(f.t, "the node is ready", func() bool { return f.ask(readyCheck).StatusCode == http.StatusOK })
}

func TestNotReadyUntilAnInstanceIsReached(t *testing.T) {
	f := newFleet(t, fsm.Service{})
	f.instance("dead", refusing(t))
	f.ask(readyCheck).want(t, http.StatusServiceUnavailable, "*")

	// Each round of probes tries one instance of the node, and most rounds pick the dead one.
	f.script("i1", answers(ok))
	eventually(t, "the node is ready", func() bool {
		f.p.SkipContactPause()
		return f.ask(readyCheck).StatusCode == http.StatusOK
	})

	f.Report("i1", fsm.Failed, "")
	f.sync()
	f.ask(readyCheck).want(t, 200, "ok\n")
}

// Requests must reach a service that has scaled to zero, but only a leader can wake it.
func TestReadinessWithoutInstances(t *testing.T) {
	newFleet(t, fsm.Service{}).ask(readyCheck).want(t, 200, "ok\n")
}

func TestReadiness(t *testing.T) {
	f := newFleet(t, fsm.Service{Hosts: []string{"a.test"}})
	f.script("i1", answers(ok))
	f.awaitReady()
	f.ask("OPTIONS "+proxy.ReadyPath+" HTTP/1.0\r\n\r\n").want(t, 200, "ok\n") // as HAProxy asks
	head := f.begin(strings.Replace(readyCheck, "GET", "HEAD", 1))
	head.read("HEAD").want(t, 200, "")
	head.ask(get).want(t, 200, "ok")

	f.Unconfirmed.Store(true)
	f.Node(fsm.Node{Name: "other"})
	f.sync()
	f.ask(readyCheck).want(t, 200, "ok\n")

	f.p.NotReady()
	if r := f.ask(readyCheck); r.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("a proxy that stops: %d %s", r.StatusCode, r.body)
	}
	f.ask(get).want(t, 200, "ok")
}

func TestNotReadyWithoutAService(t *testing.T) {
	f := newFleet(t, fsm.Service{})
	f.Group("web", nil)
	f.sync()
	if r := f.ask(readyCheck); r.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("got %d %s", r.StatusCode, r.body)
	}
}

func TestReadinessInEveryProtocol(t *testing.T) {
	eachProtocol(t, fsm.Service{}, func(t *testing.T, _ *fleet, do func(string, string, io.Reader) (*http.Response, error), _ roundTripper) {
		resp, err := do(http.MethodHead, proxy.ReadyPath, nil)
		must(t, err)
		must(t, resp.Body.Close())
		if resp.StatusCode != http.StatusOK {
			t.Errorf("got %d", resp.StatusCode)
		}
	})
}
