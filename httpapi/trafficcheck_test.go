package httpapi_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func TestAViewerReadsNoHeaderOfAnyCheck(t *testing.T) {
	check := &fsm.HealthCheck{Type: fsm.CheckHTTP, Headers: map[string]string{"Authorization": password}}
	for _, template := range []fsm.Template{{HealthCheck: check}, {TrafficCheck: check}, {CatchUpCheck: check}} {
		a := newSecretive(t)
		template.Name, template.Driver, template.Command = "db", "process", fsm.SampleCommand
		a.cluster.Must(fsm.PutTemplate{Template: template})

		for _, path := range []string{"/v1/templates/db", "/v1/templates", "/v1/export"} {
			hidden := a.do("GET", path, "", "Authorization: Bearer "+viewerToken).Body.String()
			if strings.Contains(hidden, password) || !strings.Contains(hidden, `"Authorization":null`) {
				t.Errorf("%s for a viewer: %s", path, hidden)
			}
			shown := a.do("GET", path, "", "Authorization: Bearer "+operatorToken).Body.String()
			if !strings.Contains(shown, `"Authorization":"`+password) {
				t.Errorf("%s for an operator: %s", path, shown)
			}
		}
	}
}

func TestStatusShowsWhichMemberServes(t *testing.T) {
	a := newAPI(t)
	a.cluster.Must(fsm.RaiseLevel{To: fsm.NewestLevel})
	for _, id := range []string{"db1", "db2"} {
		a.cluster.Node(fsm.Node{Name: "for-" + id})
		a.cluster.RunMember(id, "for-"+id, fsmtest.Address, &fsm.HealthCheck{Type: fsm.CheckTCP})
	}
	a.cluster.ReportTraffic("db2", fsm.CheckPassing)

	members := 0
	for _, g := range want[client.Status](t, a.do(http.MethodGet, "/v1/status", ""), 200).Groups {
		isMember, serves := strings.HasPrefix(g.Name, "shop-"), g.Name == "shop-db2"
		if isMember {
			members++
		}
		if (g.Set == "db") != isMember || g.ServesSet != serves || (g.Passing != nil) != isMember || (isMember && (*g.Passing == 1) != serves) {
			t.Errorf("got %+v", g)
		}
	}
	if members != 2 {
		t.Errorf("the status has %d members", members)
	}
}
