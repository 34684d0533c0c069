package httpapi_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

const (
	cronPath = "/v1/groups/web/crons/nightly"
	cronBody = `{"at":"0 3 * * *","command":["/bin/true"]}`
)

func TestClientsCannotWriteACronsStatus(t *testing.T) {
	a := newAPI(t)
	created := want[fsm.Cron](t, a.do("PUT", cronPath, cronBody), http.StatusCreated)

	patched := want[fsm.Cron](t, a.do("PATCH", cronPath, `{"overlap":true,"status":{"scheduledUntil":"1999-01-01T00:00:00Z"}}`), http.StatusOK)
	if !patched.Overlap || !patched.Status.ScheduledUntil.Equal(created.Status.ScheduledUntil) {
		t.Errorf("got %+v", patched)
	}
}

func TestARepeatedRequestRunsACronOnce(t *testing.T) {
	a := newAPI(t)
	want[fsm.Cron](t, a.do("PUT", cronPath, cronBody), http.StatusCreated)
	for range 2 {
		want[fsm.Run](t, a.do("POST", cronPath+"/run", "", "Idempotency-Key: a"), http.StatusAccepted)
	}

	item := want[client.List[client.CronItem]](t, a.do("GET", "/v1/crons", ""), http.StatusOK).Items[0]
	if !slices.Equal(item.Running, []int{1}) || item.NextStartAt.Hour() != 3 {
		t.Errorf("got %+v", item)
	}
}

func TestACronTakesTheRightToTheTemplate(t *testing.T) {
	a := newClosed(t)
	shop := a.makeToken(`{"name":"shop","role":"deployer","groups":["shop"]}`)
	a.cluster.Must(fsm.PutGroup{Group: fsm.Group{Name: "shop", Template: "web"}},
		fsm.PutCron{Cron: fsm.Cron{Group: "shop", Name: "admins", At: "0 3 * * *", Command: []string{"/bin/true"}}})

	problem(t, a.do("PUT", cronPath, cronBody, shop), http.StatusForbidden, fsm.Forbidden)
	problem(t, a.do("PUT", "/v1/groups/shop/crons/nightly", cronBody, shop), http.StatusForbidden, fsm.Forbidden)
	problem(t, a.do("POST", "/v1/groups/shop/crons/admins/run", "", shop), http.StatusForbidden, fsm.Forbidden)
}

// Every kind stores the five fields of a named schedule.
func TestNamesOfSchedulesAreStoredAsFields(t *testing.T) {
	kinds := map[string]string{
		cronPath:                        `{"at":%q,"command":["/bin/true"]}`,
		"/v1/groups/web/policies/night": `{"type":"schedule","schedule":{"cron":%q,"duration":"30m","floor":2}}`,
		"/v1/backup-schedules/nightly":  `{"at":%q,"paused":true,"dir":"/mnt/backups"}`,
	}
	names := map[string]string{
		"@hourly": "0 * * * *", "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@weekly": "0 0 * * 0",
		"@monthly": "0 0 1 * *", "@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *", " @Daily ": "0 0 * * *",
	}

	a := newAPI(t)
	a.cluster.Secure()

	for path, body := range kinds {
		for name, fields := range names {
			res := a.do("PUT", path, fmt.Sprintf(body, name))
			if res.Code >= http.StatusMultipleChoices || !strings.Contains(res.Body.String(), `"`+fields+`"`) {
				t.Errorf("%s, %q: %d %s", path, name, res.Code, res.Body)
			}
		}
		for _, name := range []string{"@reboot", "@every 5m", "@daily 3", "@"} {
			res := a.do("PUT", path, fmt.Sprintf(body, name))
			if res.Code != http.StatusUnprocessableEntity || !strings.Contains(res.Body.String(), "one of @hourly") {
				t.Errorf("%s, %q: %d %s", path, name, res.Code, res.Body)
			}
		}
	}
}

func TestACronRecordsEveryTokenFromLevel12(t *testing.T) {
	for level, author := range map[int]string{fsm.LevelOperations: "", fsm.LevelSafeguards: "ci"} {
		c := httpapitest.NewAt("n1", level)
		httpapitest.Web(c)
		c.Secure()
		token := fsm.Token{Name: "ci", Role: fsm.RoleDeployer, Hash: make([]byte, 32)}
		c.Must(fsm.CreateToken{Token: token})

		cron := fsm.Cron{Group: "web", Name: "nightly", At: "0 3 * * *", Command: []string{"/bin/true"}}
		res, err := c.Propose(fsm.WithActor(t.Context(), token.Actor()), fsm.PutCron{Cron: cron})
		must(t, err)
		if status := res.Value.(*fsm.Cron).Status; status.Author != author || status.Scope != nil {
			t.Errorf("level %d: %+v", level, status)
		}
	}
}
