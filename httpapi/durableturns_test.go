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

const (
	turnsPath     = durablePath + "/durable-turns"
	savedTurnPath = durablePath + "/durable-saved-turn?key=stock&id=cc00000000000003"
)

func (a *api) putLots() {
	service := &fsm.Service{Hosts: []string{"lots.test"}, RouteByShard: &fsm.ShardRoute{Key: "path:2", Durable: true}}
	a.cluster.Must(fsm.PutGroup{Group: fsm.Group{Name: "lots", Template: "web", MaxSize: 1, Service: service}})
}

func TestTurnsAreListedSavedAndAudited(t *testing.T) {
	trail := &httpapitest.Audit{}
	a := newAPI(t, func(c *httpapi.Config) { c.Audit = trail })
	a.putLots()

	list := want[client.DurableTurns](t, a.do(http.MethodGet, turnsPath+"?key=alice", ""), 200)
	if own, other := list.Turns[0].Started[0], list.Turns[0].Started[1]; own.Group != "lots" || other.Group != "billing" || other.KeyBase64 != "/w==" {
		t.Errorf("the turns are %+v", list)
	}
	if saved := want[client.SavedTurn](t, a.do(http.MethodPost, savedTurnPath, ""), 200); saved.JSON != durablekeystest.SavedJSON {
		t.Errorf("the saved turn is %s", saved.JSON)
	}

	records, err := trail.List(t.Context(), client.AuditQuery{})
	must(t, err)
	if all := fmt.Sprintf("%+v", records.Items); len(records.Items) != 2 || !strings.Contains(all, "list-durable-turns") || !strings.Contains(all, "save-durable-turn") {
		t.Errorf("the trail has %s", all)
	}

	problem(t, a.do(http.MethodGet, turnsPath+"?key="+strings.Repeat("k", 1025), ""), 422, fsm.Invalid)
	problem(t, a.do(http.MethodPost, savedTurnPath+"0", ""), 404, fsm.NotFound)
}

func TestWhoMayReadAndSaveTurns(t *testing.T) {
	a := newAPI(t, func(c *httpapi.Config) { c.TokenFile = tokenFile(t, goodTokens) })
	a.cluster.Must(fsm.CloseCluster{Key: make([]byte, ed25519.PublicKeySize)})
	a.putLots()

	for n, c := range []struct {
		token      string
		list, save int
	}{
		{`"role":"deployer","groups":["lots"],"data":["lots-data:rw"]`, 200, 200},
		{`"role":"deployer","groups":["lots-*"],"data":["lots-*:rw"]`, 200, 403}, // it matches the keyspace, but not the group
		{`"role":"deployer","groups":["lots"],"data":["*:r"]`, 200, 403},
		{`"role":"operator","data":["*:rw"]`, 200, 403},
		{`"role":"deployer","data":["billing-data:rw"]`, 403, 403},
		{`"role":"viewer"`, 403, 403},
	} {
		token := a.makeToken(fmt.Sprintf(`{"name":"t%d",%s}`, n, c.token))
		list, save := a.do(http.MethodGet, turnsPath+"?key=stock", "", token), a.do(http.MethodPost, savedTurnPath, "", token)
		if list.Code != c.list || save.Code != c.save {
			t.Errorf("%s: listing gets %d, and saving %d", c.token, list.Code, save.Code)
		}
	}
}
