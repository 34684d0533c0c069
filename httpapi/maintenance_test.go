package httpapi_test

import (
	"net/http"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func TestMaintenance(t *testing.T) {
	const path = "/v1/groups/web/maintenance"
	a := newAPI(t)
	problem(t, a.do("PUT", path, ""), http.StatusConflict, fsm.Conflict)

	a.cluster.Group("web", &fsm.Service{})
	problem(t, a.do("GET", path, ""), http.StatusNotFound, fsm.NotFound)
	problem(t, a.do("PUT", path, `{"retryAfter":"-1s"}`), http.StatusUnprocessableEntity, fsm.Invalid)

	first := want[fsm.Maintenance](t, a.do("PUT", path, ""), http.StatusCreated)
	want[any](t, a.do("PUT", path, `{"page":"<p>soon"}`), http.StatusOK)
	if m := want[client.StateUpdate](t, a.do("GET", "/v1/state", ""), http.StatusOK).Maintenances["web"]; m == nil || m.Page != "<p>soon" || !m.Since.Equal(first.Since) {
		t.Errorf("the state has %+v", m)
	}

	for range 2 {
		if w := a.do("DELETE", path, ""); w.Code != http.StatusNoContent {
			t.Errorf("status %d: %s", w.Code, w.Body)
		}
	}
	if got := typesOf(recent(t, a, "?type=maintenance", "maintenance.ended")); got != "maintenance.ended maintenance.updated maintenance.started" {
		t.Errorf("events: %s", got)
	}
}

func TestMaintenancePageNeedsADeployer(t *testing.T) {
	const path, operator = "/v1/groups/web/maintenance", "Authorization: Bearer " + operatorToken
	a := newSecretive(t)
	a.cluster.Group("web", &fsm.Service{})

	problem(t, a.do("PUT", path, `{"page":"<script></script>"}`, operator), http.StatusForbidden, fsm.Forbidden)
	want[any](t, a.do("PUT", path, `{}`, operator), http.StatusCreated)
}
