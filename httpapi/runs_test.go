package httpapi_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const runBody = `{"command":["/bin/true"]}`

func TestARepeatedRequestGetsItsOwnRun(t *testing.T) {
	a := newAPI(t)
	for k, key := range []string{"a", "b", "a", "b"} {
		if r := want[fsm.Run](t, a.do("POST", "/v1/groups/web/runs", runBody, "Idempotency-Key: "+key), http.StatusAccepted); r.ID != k%2+1 {
			t.Errorf("request %d with key %s has got run %d", k, key, r.ID)
		}
	}
}

// A restored run may have had the revision of a run that this cluster remembers.
func TestARepeatedRequestGetsNoRestoredRun(t *testing.T) {
	a, other := newAPI(t), newAPI(t)
	other.cluster.Clock = func() time.Time { return a.cluster.Now().Add(time.Hour) }

	want[fsm.Run](t, a.do("POST", "/v1/groups/web/runs", runBody, "Idempotency-Key: once"), http.StatusAccepted)
	want[fsm.Run](t, other.do("POST", "/v1/groups/web/runs", runBody, "Idempotency-Key: other"), http.StatusAccepted)
	for cmd := range other.cluster.State().RestoreCommands() {
		a.cluster.Must(cmd)
	}

	problem(t, a.do("POST", "/v1/groups/web/runs", runBody, "Idempotency-Key: once"), http.StatusGatewayTimeout, fsm.UnknownOutcome)
}

func TestARunTakesTheRightToTheTemplate(t *testing.T) {
	a := newClosed(t)
	shop := a.makeToken(`{"name":"shop","role":"deployer","groups":["shop"]}`)
	a.cluster.Must(fsm.PutGroup{Group: fsm.Group{Name: "shop", Template: "web"}},
		fsm.StartRun{Group: "web", Command: []string{"/bin/true"}},
		fsm.PlaceRun{Group: "web", Run: 1, Term: 1, ID: "R", Node: "n1"})
	problem(t, a.do("POST", "/v1/groups/shop/runs", runBody, shop), http.StatusForbidden, fsm.Forbidden)
	problem(t, a.do("GET", "/v1/instances/R/logs", "", shop), http.StatusForbidden, fsm.Forbidden)
}
