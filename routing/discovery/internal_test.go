package discovery_test

import (
	"testing"

	"github.com/miekg/dns"

	"github.com/pacelinehq/paceline/fsm"
)

func TestInternalServicesAreHidden(t *testing.T) {
	c := newCluster()
	s := serve(t, c)
	wantCode := func(want int) {
		t.Helper()
		for _, name := range []string{"web.paceline.", "_web._tcp.paceline.", id(1) + ".web.paceline."} {
			if m := s.ask(t, "udp", name, dns.TypeSRV); m.Rcode != want {
				t.Errorf("%s: got %v, want %s", name, m, dns.RcodeToString[want])
			}
		}
	}

	wantCode(dns.RcodeSuccess)
	c.Group("web", &fsm.Service{Internal: &fsm.InternalListener{}})
	wantCode(dns.RcodeNameError)
}
