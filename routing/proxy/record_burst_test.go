package proxy_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestStreamsCountsOpenTunnels(t *testing.T) {
	f := newFleet(t, fsm.Service{})
	f.script("i1", switches(func(c *rawConn) { <-c.over }))
	streams := func() (n int) {
		f.p.Streams(func(_ string, open int) { n += open })
		return n
	}
	if n := streams(); n != 0 {
		t.Errorf("%d streams before the first request", n)
	}

	f.begin(upgrade).expect(switched)
	eventually(t, "the tunnel is counted", func() bool { return streams() == 1 })
}
