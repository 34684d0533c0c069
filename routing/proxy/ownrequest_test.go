package proxy_test

import (
	"net/http"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/internal/retry"
)

func TestAnOwnRequestSendsABodyThatAClientWouldStream(t *testing.T) {
	f := newAlarmFleet(t, fsm.Service{}, "path:2", fsm.Alarms{}, respondsByKind(http.StatusOK, http.StatusTeapot))

	if status, err := f.p.SendOwnBody(t.Context(), "web", retry.KeptBodyLimit+1); status != http.StatusOK || err != nil {
		t.Errorf("status %d, %v", status, err)
	}
}
