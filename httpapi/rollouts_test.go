package httpapi_test

import (
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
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
