package httpapi_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// TestUnconfirmed asks a node whose state no leader has confirmed: it answers
// with what it has, and never that something is not there.
func TestUnconfirmed(t *testing.T) {
	a := newAPI(t)
	a.cluster.Unconfirmed.Store(true)
	stream := "Accept: text/event-stream"
	missing := []struct {
		path    string
		headers []string
		status  int // once the state is confirmed
	}{
		{"/v1/groups/none", nil, 404},
		{"/v1/groups/none/status", nil, 404},
		{"/v1/groups/none/instances", nil, 404},
		{"/v1/instances/none", nil, 404},
		{"/v1/instances?group=none", nil, 200},
		{"/v1/groups?template=none", nil, 200},
		{"/v1/groups/none?index=0&wait=1ms", nil, 404},
		{"/v1/services/none", nil, 404},
		{"/v1/services/none", []string{stream}, 404},
		{"/v1/services/web?zone=none", nil, 200},
		{"/v1/discovery/prometheus?service=none", nil, 200},
		{"/v1/health/service/none", nil, 200},
		{"/v1/health/service/web?tag=none", nil, 200},
		{"/v1/catalog/service/none", nil, 200},
	}
	for _, m := range missing {
		w := a.do("GET", m.path, "", m.headers...)
		if p := problem(t, w, 503, fsm.Unavailable); w.Header().Get("Retry-After") == "" || !strings.Contains(p.Detail, "may be incomplete") {
			t.Errorf("%s: Retry-After %q, %s", m.path, w.Header().Get("Retry-After"), p.Detail)
		}
	}
	for _, path := range []string{
		"/v1/groups/web", "/v1/groups", "/v1/instances", "/v1/services", "/v1/services/web", "/v1/discovery/prometheus",
		"/v1/health/service/web", "/v1/catalog/services", "/livez",
	} {
		if w := a.do("GET", path, ""); w.Code != 200 {
			t.Errorf("%s, which the node has: %d %s", path, w.Code, w.Body)
		}
	}
	if w := a.do("GET", "/v1/nothing", ""); w.Code != 404 {
		t.Errorf("a path that the API does not have: %d", w.Code)
	}
	if w := a.do("GET", "/v1/groups/none?consistency=strong", ""); w.Code != 404 {
		t.Errorf("a strong read, which a leader has confirmed: %d", w.Code)
	}
	if w := a.do("DELETE", "/v1/groups/none", ""); w.Code != 404 {
		t.Errorf("a write, which the log has refused: %d", w.Code)
	}
	if p := problem(t, a.do("GET", "/readyz", ""), 503, fsm.Unavailable); len(p.Errors) != 1 || p.Errors[0].Field != "confirmed" {
		t.Errorf("reasons %+v", p.Errors)
	}
	a.cluster.Unconfirmed.Store(false)
	for _, m := range missing {
		if w := a.do("GET", m.path, "", m.headers...); w.Code != m.status {
			t.Errorf("%s, confirmed: %d, want %d", m.path, w.Code, m.status)
		}
	}
}
