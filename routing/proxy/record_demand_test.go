package proxy_test

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

func TestARequestArrivesOnce(t *testing.T) {
	f := newFleet(t, fsm.Service{Limits: fsm.ServiceLimits{RequestsPerSecond: 1}})
	for _, id := range []string{"i1", "i2"} {
		f.handler(id, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	}
	for range 4 { // the first is retried, and others are refused
		f.ask(get)
	}
	if n := f.p.Arrivals("web"); n != 4 {
		t.Errorf("%d arrivals, want 4", n)
	}
	if got := proxy.ArrivalRate(5*time.Second, append(slices.Repeat([]uint64{999}, 100), 50, 0, 0, 0, 0)...); got != 10 {
		t.Errorf("50 in the last five seconds are %v a second", got)
	}
}
