package proxy_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// newSampledFleet returns a fleet whose outcomes count from now on.
func newSampledFleet(t *testing.T, timeouts fsm.Timeouts) *fleet {
	f := newFleet(t, fsm.Service{Timeouts: timeouts})
	f.sync()
	f.p.Sample("n1", func(string, string, string, float64) {})
	return f
}

// wantOutcomes waits until the requests have ended, and checks which rates are above 0.
func (f *fleet) wantOutcomes(t *testing.T, completes, timesOut bool) {
	t.Helper()
	eventually(t, "the outcomes are counted", func() (matches bool) {
		if f.p.UnderWay().Requests > 0 {
			return false
		}
		f.p.Outcomes(time.Hour, func(_ string, completed, timedOut float64) {
			matches = (completed > 0) == completes && (timedOut > 0) == timesOut
		})
		return matches
	})
}

func TestOutcomesLeaveOutFastErrors(t *testing.T) {
	for status, completes := range map[int]bool{
		http.StatusOK: true, http.StatusNotFound: true, http.StatusTooManyRequests: false, http.StatusInternalServerError: false,
	} {
		f := newSampledFleet(t, fsm.Timeouts{})
		f.handler("i1", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) })
		f.ask(get)
		f.wantOutcomes(t, completes, false)
	}
}

func TestOutcomesCountTimeouts(t *testing.T) {
	f := newSampledFleet(t, fsm.Timeouts{Request: fsm.Duration(20 * time.Millisecond)})
	f.handler("i1", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	f.ask(get)
	f.wantOutcomes(t, false, true)
}

func TestOutcomesCountAbandonedRequestsIfCommon(t *testing.T) {
	f := newSampledFleet(t, fsm.Timeouts{Queue: fsm.Duration(patience)})
	c := f.begin(deleteItem)
	eventually(t, "the request waits", func() bool { return f.p.UnderWay().Waiting == 1 })
	c.leave()
	eventually(t, "the proxy's socket knows", f.p.HasClientLeft)
	f.handler("i1", func(http.ResponseWriter, *http.Request) {})
	c.ended()
	f.wantOutcomes(t, false, true)

	for range 4 {
		f.ask(get)
	}
	f.wantOutcomes(t, true, false)
}
