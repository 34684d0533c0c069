package httpapi_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestAPatternDoesNotReachACopy(t *testing.T) {
	a := newClosed(t)
	a.cluster.Node(fsm.Node{Name: "spare"})
	a.cluster.Must(fsm.CreateCopy{
		Load: fsm.PlannedLoad{Group: "test-db", Files: true}, Attempt: "a", Backup: "b", Node: "spare", Unisolated: true, Group: fsm.Group{Name: "db"},
		Template: fsm.Template{Driver: "process", Command: "/db", Volumes: []fsm.VolumeMount{{Name: "data"}}, Environment: map[string]string{"KEY": "confidential"}},
	})
	scoped := a.makeToken(`{"name":"tests","role":"deployer","groups":["test-*"],"data":["test-*:rw"]}`)

	for token, isShown := range map[string]bool{scoped: false, "Authorization: Bearer " + adminToken: true} {
		if w := a.do("GET", "/v1/templates/test-db", "", token); strings.Contains(w.Body.String(), "confidential") != isShown {
			t.Errorf("the value should be shown: %t; got %s", isShown, w.Body)
		}
	}

	problem(t, a.do("DELETE", "/v1/groups/test-db", "", scoped), http.StatusForbidden, fsm.Forbidden)
	problem(t, a.do("DELETE", "/v1/keyspaces/test-db", "", scoped), http.StatusNotFound, fsm.NotFound)
}

func TestAnEmptyNameOfACopyOverwritesNothing(t *testing.T) {
	w := newAPI(t).do("POST", "/v1/backup/restore?only=volume/db&as=", "file", "Content-Type: application/octet-stream")
	if !strings.Contains(w.Body.String(), "must be the name of the copy") {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}
