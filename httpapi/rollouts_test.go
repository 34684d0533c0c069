package httpapi_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

// TestRestartSentAgain gets its own rollout, not a newer one, and begins none.
func TestRestartSentAgain(t *testing.T) {
	a := newAPI(t)
	restart := func(key string) fsm.Rollout {
		return want[fsm.Rollout](t, a.do("POST", "/v1/groups/web/restart?reason="+key, "", "Idempotency-Key: "+key), 200)
	}
	first, second := restart("first"), restart("second")
	if again := restart("first"); again.ID != first.ID || again.State != fsm.RolloutSuperseded {
		t.Errorf("sent again, rollout %d is answered with %+v", first.ID, again)
	}
	newest := want[client.List[fsm.Rollout]](t, a.do("GET", "/v1/rollouts", ""), 200).Items[0]
	if newest.ID != second.ID || newest.Supersedes != first.ID || newest.Reason != "second" {
		t.Errorf("the newest rollout is %+v", newest)
	}
	problem(t, a.do("GET", "/v1/groups/web/rollouts/x", ""), 404, fsm.NotFound)
}

// An act that names a rollout does not hit a newer one.
func TestActOnOlderRollout(t *testing.T) {
	a := newServerOn(t, httpapitest.New("n1"))
	want[fsm.Template](t, a.do("PUT", "/v1/templates/web", `{"driver":"process","command":"@sample"}`), 201)
	want[fsm.Group](t, a.do("PUT", "/v1/groups/web", `{"template":"web","minSize":0,"maxSize":1}`), 201)
	want[fsm.Rollout](t, a.do("POST", "/v1/groups/web/restart", ""), 200)
	for verb := range strings.FieldsSeq("pause resume rollback") {
		problem(t, a.do("POST", "/v1/groups/web/"+verb+"?rollout=1", ""), 409, fsm.Conflict)
		want[fsm.Rollout](t, a.do("POST", "/v1/groups/web/"+verb+"?rollout=2", "", "Idempotency-Key: "+verb), 200)
	}
	want[fsm.Rollout](t, a.do("POST", "/v1/groups/web/restart", ""), 200)
	want[fsm.Rollout](t, a.do("POST", "/v1/groups/web/rollback?rollout=2", "", "Idempotency-Key: rollback"), 200)
}
