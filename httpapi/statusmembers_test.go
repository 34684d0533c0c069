package httpapi_test

import (
	"context"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// After a recovery, a lost node's row says ready for a minute.
func TestLostNodeIsNotListedAsReady(t *testing.T) {
	a := newAPI(t, func(cfg *httpapi.Config) {
		cfg.Evidence = func(context.Context) (e diagnosis.Evidence) {
			earlier := diagnosis.Input{Node: cfg.Node, State: cfg.Cluster.State(), Now: cfg.Cluster.Now().Add(-time.Minute), Cluster: cfg.Status()}
			e.History = e.History.Observe(earlier)
			return e
		}
	})
	a.cluster.Must(fsm.RegisterNode{Node: fsm.Node{Name: "lost", Incarnation: 1}})

	st := want[client.Status](t, a.do("GET", "/v1/status", ""), 200)
	if n := st.Nodes[0]; n.Name != "lost" || n.State != client.NodeUnreachable {
		t.Errorf("the first node is %+v", n)
	}
}

func TestOnlyAdminsGetGaps(t *testing.T) {
	a := newAPI(t, func(cfg *httpapi.Config) {
		cfg.TokenFile = tokenFile(t, goodTokens)
		cfg.Evidence = func(context.Context) diagnosis.Evidence { return diagnosis.Evidence{IsSecured: true} }
	})

	for token, count := range map[string]int{adminToken: 1, deployerToken: 0, viewerToken: 0} {
		st := want[client.Status](t, a.do("GET", "/v1/status", "", "Authorization: Bearer "+token), 200)
		if len(st.Gaps) != count {
			t.Errorf("%s gets %+v", token, st.Gaps)
		}
	}
}
