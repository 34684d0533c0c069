package httpapi_test

import (
	"context"
	"net/http"
	"strconv"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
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

// maskReporter is a log whose text says whether it was read unmasked.
type maskReporter struct{}

func (maskReporter) Logs(_ context.Context, _ string, q httpapi.LogQuery) (httpapi.LogChunk, error) {
	return httpapi.LogChunk{Data: []byte(strconv.FormatBool(q.Unmasked))}, nil
}

func TestOnlyItsCreatorReadsARunUnmasked(t *testing.T) {
	const asks, silent, bearer = client.HeaderUnmasked + ": true", "Accept: */*", "Authorization: Bearer "
	a := newAPI(t, func(c *httpapi.Config) { c.Logs, c.TokenFile = maskReporter{}, tokenFile(t, goodTokens) })
	want[fsm.Run](t, a.do("POST", "/v1/groups/web/runs", runBody, bearer+deployerToken), http.StatusAccepted)
	a.cluster.Must(fsm.PlaceRun{Group: "web", Run: 1, Term: 1, ID: "R", Node: "n1"})
	instance := a.cluster.State().Instances.Keys("")[0]

	for name, c := range map[string]struct {
		id, token, header   string
		isRefused, unmasked bool
	}{
		"its creator asks":           {id: "R", token: deployerToken, header: asks, unmasked: true},
		"its creator does not ask":   {id: "R", token: deployerToken, header: silent},
		"an operator asks":           {id: "R", token: operatorToken, header: asks, isRefused: true},
		"an admin asks":              {id: "R", token: adminToken, header: asks, isRefused: true},
		"an instance instead of run": {id: instance, token: deployerToken, header: asks, isRefused: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := a.do("GET", "/v1/instances/"+c.id+"/logs", "", bearer+c.token, c.header)
			if c.isRefused {
				problem(t, w, http.StatusForbidden, fsm.Forbidden)
			} else if got := w.Body.String(); got != strconv.FormatBool(c.unmasked) {
				t.Errorf("unmasked: %s", got)
			}
		})
	}
}

// An old client cannot ask for the exact output, and would save a masked dump.
func TestAnOldClientGetsNoMaskedOutputOfItsRun(t *testing.T) {
	const deployer, operator = "Authorization: Bearer " + deployerToken, "Authorization: Bearer " + operatorToken
	a := newAPI(t, func(c *httpapi.Config) { c.Logs, c.TokenFile = maskReporter{}, tokenFile(t, goodTokens) })
	old, previous := atLevel(fsm.OldestLevel-1), atLevel(fsm.OldestLevel)

	problem(t, a.do("POST", "/v1/groups/web/runs", runBody, deployer, old), http.StatusConflict, fsm.NotOffered)
	want[fsm.Run](t, a.do("POST", "/v1/groups/web/runs", runBody, deployer, previous), http.StatusAccepted)
	a.cluster.Must(fsm.PlaceRun{Group: "web", Run: 1, Term: 1, ID: "R", Node: "n1"})

	problem(t, a.do("GET", "/v1/instances/R/logs", "", deployer, old), http.StatusConflict, fsm.NotOffered)
	for _, headers := range [][]string{{deployer, previous}, {operator, old}} {
		if w := a.do("GET", "/v1/instances/R/logs", "", headers...); w.Body.String() != "false" {
			t.Errorf("%v: status %d, %s", headers, w.Code, w.Body)
		}
	}
}
