package httpapi_test

import (
	"fmt"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestSundayAsSevenIsStoredAsWritten(t *testing.T) {
	a := newAPI(t)
	const path = "/v1/groups/web/policies/weekend"
	body := func(days string) string {
		return fmt.Sprintf(`{"type":"schedule","schedule":{"cron":"0 8 * * %s","duration":"1h","floor":2}}`, days)
	}

	want[fsm.Policy](t, a.do("PUT", path, body("6,0")), 201)
	want[fsm.Policy](t, a.do("PUT", path, body("sat-sun")), 200)
	stored := want[fsm.Policy](t, a.do("PUT", path, body("6-7")), 200)
	if stored.Schedule.Cron != "0 8 * * 6-7" {
		t.Errorf("stored as %q", stored.Schedule.Cron)
	}
}
