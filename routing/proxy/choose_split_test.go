package proxy_test

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling/canary"
)

const unavailable503 = "HTTP/1.1 503 No\r\nContent-Length: 1\r\n\r\nc"

// split gives a fleet a rollout with a stable instance s, a baseline b, and canaries c0, c1… on a living node.
func (f *fleet) split(share int, canaries ...func(*rawConn)) *fleet {
	f.script("s", named("s"))
	f.Node(fsm.Node{Name: "n2", Zone: "a", API: f.listenAt("127.0.0.1:0", answers(ok)).addr})
	f.BeginRollout("web")
	f.RunIn(fsm.PoolBaseline, "web", "b", "n2", f.listenAt("127.0.0.1:0", named("b")).addr)
	for k, do := range canaries {
		f.RunIn(fsm.PoolCanary, "web", fmt.Sprint("c", k), "n2", f.listenAt("127.0.0.1:0", do).addr)
	}
	f.share(share)
	return f
}

func (f *fleet) share(percent int) {
	f.SetShare("web", percent)
	f.sync()
}

type bodies = map[string]int

// wantHundred checks who answers the next hundred requests.
func (f *fleet) wantHundred(want bodies) {
	f.t.Helper()
	f.sync()
	c, got := dial(f.t, f.addr), bodies{}
	defer c.Close()
	for range 100 {
		got[c.ask(get).body]++
	}
	if !maps.Equal(got, want) {
		f.t.Errorf("answers %v, want %v", got, want)
	}
}

// sums returns the attempts, errors and client errors of a side.
func sums(s canary.Side) (n [3]uint64) {
	for _, c := range s.Cohorts {
		n = [3]uint64{n[0] + c.Attempts, n[1] + c.Errors, n[2] + c.ClientErrors}
	}
	return n
}

func TestSplitShares(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, f := range map[string]*fleet{
		"requests":             newFleet(t, fsm.Service{}),
		"sessions":             newSessionFleet(t, fsm.Service{Stickiness: sticky}),
		"provisional sessions": newSessionFleet(t, fsm.Service{Stickiness: sticky}),
	} {
		f.split(0, named("c"))
		for share, want := range map[int]bodies{0: {"s": 100}, 5: {"s": 90, "b": 5, "c": 5}, 50: {"b": 50, "c": 50}, 100: {"c": 100}} {
			f.p.RefillCommits()
			if name == "provisional sessions" {
				f.p.UseUpCommits()
			}
			f.share(share)
			f.wantHundred(want)
			n, got := uint64(want["b"]), f.p.Tallies()["web"]
			if (got != nil) != (n > 0) || got != nil && (sums(got.Canary) != [3]uint64{n} || sums(got.Baseline) != [3]uint64{n}) {
				t.Errorf("%s at %d %%: tally %v", name, share, got)
			}
		}
	}
}

func TestSplitFallbacks(t *testing.T) {
	for name, c := range map[string]struct {
		share     int
		ill, gone string
		want      bodies
	}{
		"ill canary":       {50, "c0", "", bodies{"s": 50, "b": 50}},
		"no baseline":      {25, "", "b", bodies{"s": 75, "c": 25}},
		"no stable":        {5, "", "s", bodies{"b": 95, "c": 5}},
		"panic":            {5, "s b", "", bodies{"s": 95, "c": 5}},
		"last resort":      {0, "", "s b", bodies{"c": 100}},
		"ill after switch": {100, "c0", "", bodies{"s": 100}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, fsm.Service{}).split(c.share, named("c"))
			for id := range strings.FieldsSeq(c.ill) {
				f.Report(id, "", fsm.Unhealthy)
			}
			for id := range strings.FieldsSeq(c.gone) {
				f.Report(id, fsm.Failed, "")
			}
			f.wantHundred(c.want)
		})
	}
}

func TestSplitFullCanary(t *testing.T) {
	var s fsm.Service
	s.Limits.MaxInFlightPerInstance = 1
	done := make(chan struct{})
	defer close(done)
	f := newFleet(t, s).split(100, func(c *rawConn) { <-done; named("c")(c) })
	dial(t, f.addr).send(get)
	eventually(t, "the canary is full", func() bool { return f.p.UnderWay().Instances == 1 })
	f.share(50)
	f.wantHundred(bodies{"s": 50, "b": 50})
}

func TestSplitAffinity(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, s := range map[string]fsm.Service{
		"session": {Stickiness: fsm.Stickiness{Strategy: fsm.StickyHash}},
		"key":     {Balancer: fsm.Balancer{Policy: fsm.BalanceHash, HashOn: "cookie:paceline"}},
	} {
		f := newFleet(t, s).split(25, named("c"))
		var early []string
		for k := range 100 {
			if r, _ := f.visit(fmt.Sprint(k)); r.body == "c" {
				early = append(early, fmt.Sprint(k))
			}
		}
		if len(early) < 12 || len(early) > 38 {
			t.Fatalf("%s: %d of 100 clients meet the canary", name, len(early))
		}
		f.share(50)
		other := newFleetOf(t, f.cluster)
		for _, id := range early {
			other.stays(id, "c")
		}
		for _, c := range other.p.Tallies()["web"].Canary.Cohorts {
			if c.Attempts%6 != 0 || int(c.Attempts) > 2*len(early) {
				t.Errorf("%s: a cohort has %d attempts of clients with 6 each", name, c.Attempts)
			}
		}
	}
}

func TestSplitSessionsStay(t *testing.T) {
	f := newSessionFleet(t, fsm.Service{Stickiness: sticky}).split(0, named("c"))
	var cookies []string
	for range 20 {
		_, cookie := f.first()
		cookies = append(cookies, cookie)
	}
	f.share(50)
	f.stays(cookies[0], "s")
	f.Report("s", fsm.Failed, "")
	f.Must(fsm.OnSessions(affinity.RehomeSessions{Group: "web", Limit: 10}))
	f.sync()
	for _, lost := range []bool{true, false} {
		f.lost.Store(lost)
		for _, cookie := range cookies {
			r, _ := f.visit(cookie)
			r.want(t, 200, "b")
		}
	}
}

func TestSplitTCP(t *testing.T) {
	port, addr := tcpPort(t)
	f := newFleet(t, fsm.Service{Listeners: []fsm.Listener{{Port: port, Protocol: fsm.ProtocolTCP}}}).split(25, named("c"))
	f.p.Replan() // the port is open when it returns
	for range 100 {
		c := dial(t, addr)
		c.ask(get)
		c.Close()
	}
	if got := sums(f.p.Tallies()["web"].Canary); got != [3]uint64{25} {
		t.Errorf("the canary has %v", got)
	}
}

func TestTallyCountsAttempts(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, c := range map[string]struct {
		do   func(*rawConn)
		want [3]uint64
	}{
		"retried":     {answers(unavailable503), [3]uint64{5, 5, 0}},
		"not found":   {answers("HTTP/1.1 404 No\r\nContent-Length: 0\r\n\r\n"), [3]uint64{5, 0, 5}},
		"no answer":   {func(c *rawConn) { c.head() }, [3]uint64{5, 5, 0}},
		"broken body": {answersOnce(ok[:len(ok)-1]), [3]uint64{5, 5, 0}},
		"stale":       {func(c *rawConn) { c.head(); c.say(ok); c.head() }, [3]uint64{5, 0, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			s := fsm.Service{Health: fsm.ServiceHealth{ConsecutiveFailures: 100}}
			eachProtocol(t, s, func(t *testing.T, f *fleet, do func(string, string, io.Reader) (*http.Response, error), _ roundTripper) {
				f.split(5, c.do, c.do)
				for range 100 {
					if resp, err := do("GET", "/", nil); err == nil {
						_, _ = io.Copy(io.Discard, resp.Body)
						resp.Body.Close()
						if resp.StatusCode == 503 {
							t.Error("a request was not retried at the old version")
						}
					}
				}
				f.Report("c0", fsm.Failed, "")
				f.sync()
				f.quiet()
				if got := sums(f.p.Tallies()["web"].Canary); got != c.want {
					t.Errorf("the canaries have %v, want %v", got, c.want)
				}
			})
		})
	}
}

func TestTallyLeavesOutDraining(t *testing.T) {
	f := newSessionFleet(t, fsm.Service{Stickiness: sticky}).split(100, named("c"))
	_, cookie := f.first()
	f.Drain("c0", fsm.Healthy)
	f.share(5)
	f.stays(cookie, "c")
	if got := sums(f.p.Tallies()["web"].Canary); got[0] != 0 {
		t.Errorf("a draining canary has %v", got)
	}
}

func TestTallyEjections(t *testing.T) {
	all := 100
	f := newFleet(t, fsm.Service{Health: fsm.ServiceHealth{EjectFor: fsm.Duration(time.Minute), MaxEjectedPercent: &all}}).split(50)
	eject := func(n int, node, addr string) {
		f.RunIn(fsm.PoolCanary, "web", fmt.Sprint("c", n), node, addr)
		eventually(t, "it is ejected", func() bool { f.ask(get); return f.p.Ejected("web") == n })
	}
	eject(1, "n1", "127.0.0.1:1") // its node does not answer
	eject(2, "n2", "127.0.0.1:1")
	eject(3, "n2", f.listenAt("127.0.0.1:0", answers(unavailable503)).addr)
	eventually(t, "both kinds are counted", func() bool { s := f.p.Tallies()["web"].Canary; return s.Ejections > 0 && s.Outages > 0 })
	f.stop()
	if s := f.p.Tallies()["web"].Canary; s.Ejections != 1 || s.Outages != 1 {
		t.Errorf("%d ejections and %d outages, want one each", s.Ejections, s.Outages)
	}
}
