package httpapi_test

import (
	"crypto/ed25519"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys/durablekeystest"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

func TestChangesOfDurableKeys(t *testing.T) {
	trail, repairer := &httpapitest.Audit{}, &durablekeystest.Repairer{}
	a := newAPI(t, func(c *httpapi.Config) { c.Audit, c.Repairs = trail, repairer })
	route := &fsm.ShardRoute{Key: "path:2", Durable: true}
	a.cluster.Must(fsm.PutGroup{Group: fsm.Group{Name: "lots", Template: "web", MaxSize: 1, Service: &fsm.Service{Hosts: []string{"lots.test"}, RouteByShard: route}}})

	const path = durablePath + "/durable-changes"
	large := `\"` + strings.Repeat("a", 1<<20-2) + `\"`
	body := `{"items": [{"keyBase64": "/w==", "action": "set", "values": [{"name": "a", "json": "` + large + `"}, {"name": "b", "json": ""}]},
		{"key": "alice", "action": "delete", "ifRevision": 0}, {"key": "bob", "action": "burn"}]}`
	got := want[client.List[client.DurableChangeResult]](t, a.do(http.MethodPost, path, body), 200).Items
	if got[0].Revision != 8 || got[0].Problem != nil || got[1].Problem.Code != fsm.StaleRevision || got[2].Problem.Code != fsm.Invalid {
		t.Errorf("the results are %+v", got)
	}
	if r := repairer.Repairs(); len(r) != 1 || r[0].Key != "\xff" || len(r[0].Values[0].JSON) != 1<<20 || r[0].Values[1].JSON != nil {
		t.Errorf("%d repairs were made, or the first is wrong", len(r))
	}

	records, err := trail.List(t.Context(), client.AuditQuery{})
	must(t, err)
	if len(records.Items) != 1 || records.Items[0].Client.Route != "change-durable-keys" || records.Items[0].Client.Name != "lots-data" {
		t.Errorf("the trail has %+v", records.Items)
	}

	for _, bad := range []string{`[]`, `[{"keyBase64": "?", "action": "delete"}]`, `[{"key": "a", "action": "delete"}, {"keyBase64": "YQ==", "action": "delete"}]`} {
		if w := a.do(http.MethodPost, path, `{"items": `+bad+`}`); w.Code/100 != 4 || len(repairer.Repairs()) != 1 {
			t.Errorf("%s: status %d", bad, w.Code)
		}
	}
}

func TestWhoMayChangeDurableKeys(t *testing.T) {
	repairer := &durablekeystest.Repairer{}
	a := newAPI(t, func(c *httpapi.Config) { c.Repairs, c.TokenFile = repairer, tokenFile(t, goodTokens) })
	a.cluster.Must(fsm.CloseCluster{Key: make([]byte, ed25519.PublicKeySize)})
	service := &fsm.Service{Hosts: []string{"lots.test"}, RouteByShard: &fsm.ShardRoute{Key: "path:2", Durable: true}}
	a.cluster.Must(fsm.PutGroup{Group: fsm.Group{Name: "lots", Template: "web", MaxSize: 1, Service: service}})

	for n, c := range []struct {
		token string
		want  int
	}{
		{`"role":"deployer","groups":["lots"],"data":["lots-data:rw"]`, http.StatusOK},
		{`"role":"deployer","groups":["lots-*"],"data":["lots-*:rw"]`, http.StatusForbidden}, // it matches the keyspace, but not the group
		{`"role":"deployer","groups":["lots"],"data":["*:r"]`, http.StatusForbidden},
		{`"role":"deployer"`, http.StatusForbidden},
		{`"role":"operator","data":["*:rw"]`, http.StatusForbidden},
		{`"role":"viewer","data":["*:rw"]`, http.StatusForbidden},
	} {
		token := a.makeToken(fmt.Sprintf(`{"name":"t%d",%s}`, n, c.token))
		w := a.do(http.MethodPost, durablePath+"/durable-changes", `{"items": [{"key": "alice", "action": "delete"}]}`, token)
		if w.Code != c.want || len(repairer.Repairs()) != 1 {
			t.Errorf("%s: %d %s, after %d repairs", c.token, w.Code, w.Body, len(repairer.Repairs()))
		}
	}
}
