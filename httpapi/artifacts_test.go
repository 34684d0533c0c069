package httpapi_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestRestoreNamesADeletedArtifact(t *testing.T) {
	a, digest := newAPI(t), "sha256:"+strings.Repeat("a", 64)
	a.cluster.Must(fsm.PutArtifact{Sent: true, Artifact: fsm.Artifact{Digest: digest}})
	save := func() string { return a.do("GET", "/v1/cluster/snapshot", "").Body.String() }
	restore := func(snapshot string) string {
		return a.do("PUT", "/v1/cluster/snapshot", snapshot, "Content-Type: application/octet-stream").Body.String()
	}
	unused := save()
	a.cluster.Must(fsm.PutTemplate{Template: fsm.Template{Name: "api", Driver: "process", Artifact: digest, Command: "/bin/sh"}},
		fsm.PutGroup{Group: fsm.Group{Name: "api", Template: "api", MaxSize: 1}})
	used := save()
	problem(t, a.do("DELETE", "/v1/artifacts/"+digest, ""), http.StatusConflict, fsm.Conflict)
	if says := restore(unused); strings.Contains(says, "artifact") {
		t.Error(says)
	}
	if w := a.do("DELETE", "/v1/artifacts/"+digest, ""); w.Code != http.StatusNoContent {
		t.Fatal(w.Body)
	}
	problem(t, a.do("DELETE", "/v1/artifacts/"+digest, ""), http.StatusNotFound, fsm.NotFound)
	for _, says := range []string{restore(used), a.do("GET", "/v1/status", "").Body.String()} {
		if !strings.Contains(says, "sha256:aaaa…") || !strings.Contains(says, "artifact upload") {
			t.Errorf("the artifact or the way on is not named: %s", says)
		}
	}
}
