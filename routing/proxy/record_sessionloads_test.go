package proxy_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestSessionLoadsShowIdleInstances(t *testing.T) {
	f := newStickyFleet(t, sticky)
	loads := func() map[string]float64 {
		found := map[string]float64{}
		f.p.Sample("n1", func(string, string, string, float64) {})
		f.p.SessionLoads(func(_, instance string, requests, concurrency float64) { found[instance] = min(requests, concurrency) })
		return found
	}
	if got := loads(); len(got) > 0 {
		t.Errorf("a service without requests has the loads %v", got)
	}

	at, cookie := f.first()
	for range 20 {
		f.stays(cookie, at)
	}
	eventually(t, "the requests have ended", func() bool { return f.p.UnderWay().Requests == 0 })

	got := loads()
	if len(got) != 3 || got[at] == 0 || got["b"]+got["c"]+got["d"] != got[at] {
		t.Errorf("the session is at %s, and the loads are %v", at, got)
	}
}

func TestSessionLoadsCoverAHash(t *testing.T) {
	for policy, want := range map[string]int{fsm.BalanceIPHash: 2, fsm.BalanceRandom: 0} {
		f := newFleet(t, fsm.Service{Balancer: fsm.Balancer{Policy: policy}})
		f.handler("i1", echo)
		f.handler("i2", echo)
		f.sync()
		for range 5 {
			f.ask(get)
		}

		got := 0
		f.p.Sample("n1", func(string, string, string, float64) {})
		f.p.SessionLoads(func(string, string, float64, float64) { got++ })
		if got != want {
			t.Errorf("%s: %d instances have a load, want %d", policy, got, want)
		}
	}
}
