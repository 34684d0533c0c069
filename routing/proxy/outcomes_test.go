package proxy_test

import (
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

func TestOutcomes(t *testing.T) {
	for name, c := range map[string]struct {
		status              int // 0 for no response
		timeout             time.Duration
		abandons            bool
		completed, timedOut bool
	}{
		"a response":        {status: http.StatusOK, timeout: patience, completed: true},
		"a fast error":      {status: http.StatusInternalServerError, timeout: patience},
		"a timeout":         {timeout: 20 * time.Millisecond, timedOut: true},
		"a client gives up": {timeout: time.Hour, abandons: true, timedOut: true},
	} {
		t.Run(name, func(t *testing.T) {
			var received atomic.Bool
			f := newFleet(t, fsm.Service{Timeouts: fsm.Timeouts{Request: fsm.Duration(c.timeout)}})
			f.handler("i1", func(w http.ResponseWriter, r *http.Request) {
				received.Store(true)
				if c.status == 0 {
					<-r.Context().Done()
					return
				}
				w.WriteHeader(c.status)
			})
			f.p.Sample("n1", func(string, string, string, float64) {})

			if c.abandons {
				client := f.begin(get)
				eventually(t, "the instance has the request", received.Load)
				_ = client.Close()
			} else {
				f.ask(get)
			}

			eventually(t, "the outcome is counted", func() (isCounted bool) {
				f.p.Outcomes(time.Hour, func(_ string, completed, timedOut float64) {
					isCounted = (completed > 0) == c.completed && (timedOut > 0) == c.timedOut
				})
				return isCounted
			})
		})
	}
}
