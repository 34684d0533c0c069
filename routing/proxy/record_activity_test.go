//go:build linux

package proxy_test

import (
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

func TestOnlySuccessesCountAsCompleted(t *testing.T) {
	var status atomic.Int64
	f := newFleet(t, fsm.Service{})
	f.handler("i1", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(int(status.Load())) })

	for _, code := range []int{500, 429, 404, 200} {
		status.Store(int64(code))
		f.ask(get).want(t, code, "*")

		hasCompleted := false
		f.p.Activity("n1", func(id string, idle time.Duration, _ bool) { hasCompleted = id == "i1" && idle >= 0 })
		if hasCompleted != (code == 200) {
			t.Errorf("after status %d, it has completed a request: %t", code, hasCompleted)
		}
	}
}
