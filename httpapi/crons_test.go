package httpapi_test

import (
	"net/http"
	"slices"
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
	a.cluster.Must(fsm.RaiseLevel{To: fsm.LevelOperations})
	created := want[fsm.Cron](t, a.do("PUT", cronPath, cronBody), http.StatusCreated)

	patched := want[fsm.Cron](t, a.do("PATCH", cronPath, `{"overlap":true,"status":{"scheduledUntil":"1999-01-01T00:00:00Z"}}`), http.StatusOK)
	if !patched.Overlap || !patched.Status.ScheduledUntil.Equal(created.Status.ScheduledUntil) {
		t.Errorf("got %+v", patched)
	}
}

func TestARepeatedRequestRunsACronOnce(t *testing.T) {
	a := newAPI(t)
	a.cluster.Must(fsm.RaiseLevel{To: fsm.LevelOperations})
	want[fsm.Cron](t, a.do("PUT", cronPath, cronBody), http.StatusCreated)
	for range 2 {
		want[fsm.Run](t, a.do("POST", cronPath+"/run", "", "Idempotency-Key: a"), http.StatusAccepted)
	}

	item := want[client.List[client.CronItem]](t, a.do("GET", "/v1/crons", ""), http.StatusOK).Items[0]
	if !slices.Equal(item.Running, []int{1}) || item.NextStartAt.Hour() != 3 {
		t.Errorf("got %+v", item)
	}
}

func TestCronsWaitForTheLastUpgrade(t *testing.T) {
	a := newAPI(t)
	a.cluster.Replace(httpapitest.NewAt("n1", fsm.LevelOperations-1).State())
	problem(t, a.do("PUT", cronPath, cronBody), http.StatusServiceUnavailable, fsm.Unavailable)
}

func TestACronTakesTheRightToTheTemplate(t *testing.T) {
	a := newClosed(t)
	shop := a.makeToken(`{"name":"shop","role":"deployer","groups":["shop"]}`)
	a.cluster.Must(fsm.RaiseLevel{To: fsm.LevelOperations}, fsm.PutGroup{Group: fsm.Group{Name: "shop", Template: "web"}},
		fsm.PutCron{Cron: fsm.Cron{Group: "shop", Name: "admins", At: "0 3 * * *", Command: []string{"/bin/true"}}})

	problem(t, a.do("PUT", cronPath, cronBody, shop), http.StatusForbidden, fsm.Forbidden)
	problem(t, a.do("PUT", "/v1/groups/shop/crons/nightly", cronBody, shop), http.StatusForbidden, fsm.Forbidden)
	problem(t, a.do("POST", "/v1/groups/shop/crons/admins/run", "", shop), http.StatusForbidden, fsm.Forbidden)
}
