package proxy_test

import (
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

func TestLatestRateIsThatOfTheLastSecond(t *testing.T) {
	counts := []uint64{10, 10, 10, 500, 0, 7}
	if got := proxy.LatestRates(counts...); !slices.Equal(got, []float64{10, 10, 10, 500, 0, 7}) {
		t.Errorf("%v arrivals give the rates %v", counts, got)
	}
}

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
