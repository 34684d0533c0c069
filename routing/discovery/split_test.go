package discovery_test

import (
	"testing"

	"github.com/miekg/dns"

	"github.com/pacelinehq/paceline/fsm"
)

func TestAnswersWithTheMainSide(t *testing.T) {
	c := newCluster()
	c.BeginRollout("web")
	c.RunIn(fsm.PoolCanary, "web", id(8), "n1", "10.1.0.8:80")
	c.RunIn(fsm.PoolBaseline, "web", id(9), "n1", "10.1.0.9:80")
	s := serve(t, c)
	for share, want := range map[int]string{50: "10.1.0.1", 100: "10.1.0.8"} {
		c.SetShare("web", share)
		if got := s.ask(t, "udp", "web.paceline.", dns.TypeA).Answer; len(got) != 1 || got[0].(*dns.A).A.String() != want {
			t.Errorf("at %d %%: %v, want %s", share, got, want)
		}
	}
}
