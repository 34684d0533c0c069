package httpapi_test

import (
	"fmt"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

// A leader of the previous release could not evaluate such a schedule.
func TestSundayAsSevenWaitsForTheUpgrade(t *testing.T) {
	cluster := httpapitest.NewAt("n1", fsm.LevelCanaries)
	httpapitest.Web(cluster)
	a := newServerOn(t, cluster)
	const path = "/v1/groups/web/policies/weekend"
	body := func(days string) string {
		return fmt.Sprintf(`{"type":"schedule","schedule":{"cron":"0 8 * * %s","duration":"1h","floor":2}}`, days)
	}

	want[fsm.Policy](t, a.do("PUT", path, body("6,0")), 201)
	problem(t, a.do("PUT", path, body("6-7")), 503, fsm.Unavailable)
	problem(t, a.do("PUT", path, body("sat-sun")), 503, fsm.Unavailable)

	cluster.Must(fsm.RaiseLevel{To: fsm.NewestLevel})
	stored := want[fsm.Policy](t, a.do("PUT", path, body("6-7")), 200)
	if stored.Schedule.Cron != "0 8 * * 6-7" {
		t.Errorf("stored as %q", stored.Schedule.Cron)
	}
}
