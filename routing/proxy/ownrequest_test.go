package proxy_test

import (
	"net/http"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/internal/retry"
)

func TestAnOwnRequestWithALargeBodyIsRefused(t *testing.T) {
	f := newAlarmFleet(t, fsm.Service{}, "path:2", fsm.Alarms{}, respondsByKind(http.StatusOK, http.StatusTeapot))

	if status, err := f.p.SendOwnBody(t.Context(), "web", retry.KeptBodyLimit); status != http.StatusOK || err != nil {
		t.Errorf("at the limit: status %d, %v", status, err)
	}
	if status, err := f.p.SendOwnBody(t.Context(), "web", retry.KeptBodyLimit+1); fsm.KindOf(err) != fsm.Invalid {
		t.Errorf("above the limit: status %d, %v", status, err)
	}
}
