package httpapi_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// TestAuditNotes looks at what the audit trail is told of requests that no command stands for.
func TestAuditNotes(t *testing.T) {
	a := newAPI(t)
	a.do("PUT", "/v1/groups/web", "{}", "Authorization: Bearer pl_ci_"+strings.Repeat("A", 43)+"_"+strings.Repeat("A", 22))
	a.do("DELETE", "/v1/nodes/n2", "")
	a.do("GET", "/v1/groups", "")
	got := want[client.AuditList](t, a.do("GET", "/v1/audit", ""), 200).Items
	if len(got) != 2 || got[0].Route != "put-group" || got[0].Name != "web" || got[0].Refused != fsm.Unauthorized || got[0].Request == "" {
		t.Fatalf("%+v", got)
	}
	if r := got[1]; r.Route != "remove-node" || r.Refused != fsm.NotFound || r.Name != "n2" {
		t.Errorf("the removal of a node is %+v", r)
	}
	if err := a.do("GET", "/v1/audit?since=x", ""); err.Code != 422 {
		t.Errorf("status %d for a time that is none", err.Code)
	}
}

func TestAuditNamesTheKeyspaceOfARelease(t *testing.T) {
	a := newAPI(t)
	a.do("POST", "/v1/instances/i1/shards/orders/release", "{}", "Authorization: Bearer pl_ci_"+strings.Repeat("A", 43)+"_"+strings.Repeat("A", 22))

	got := want[client.AuditList](t, a.do("GET", "/v1/audit", ""), 200).Items
	if len(got) != 1 || got[0].Name != "orders" {
		t.Errorf("%+v", got)
	}
}
