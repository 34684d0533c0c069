package httpapi_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

func TestOnlyAPlanAssumesUploads(t *testing.T) {
	a := newClosed(t)
	a.cluster.Must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: []byte("0123456789abcdef")})) // plans are signed with it
	token := a.makeToken(`{"name":"ci","role":"deployer","groups":["shop"]}`)
	fresh, foreign := fsm.DigestPrefix+strings.Repeat("a", 64), fsm.DigestPrefix+strings.Repeat("b", 64)
	a.cluster.Must(fsm.PutArtifact{Artifact: fsm.Artifact{Digest: foreign, Programs: map[string]string{"private": ""}}, Sent: true})

	request := func(digest, upload string) string {
		return `{"uploads":["` + upload + `"],"items":[{"kind":"template","name":"shop",` +
			`"fields":{"driver":"process","command":"start","artifact":"` + digest + `"}}]}`
	}

	for _, digest := range []string{fresh, foreign} {
		want[fsm.Plan](t, a.do("POST", "/v1/plan", request(digest, digest), token), http.StatusOK)
	}

	problem(t, a.do("POST", "/v1/apply", request(fresh, fresh), token), http.StatusNotFound, fsm.NotFound)
	problem(t, a.do("POST", "/v1/apply", request(foreign, foreign), token), http.StatusForbidden, fsm.Forbidden)
	problem(t, a.do("POST", "/v1/plan", request(fresh, foreign), token), http.StatusNotFound, fsm.NotFound)

	response := a.do("POST", "/v1/plan", request(fresh, "./app"), token)
	if !strings.Contains(response.Body.String(), "must be digests") {
		t.Error(response.Body)
	}
}

func TestOnlyAPlanAssumesSecrets(t *testing.T) {
	a := newClosed(t)
	a.cluster.Must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: []byte("0123456789abcdef")}))
	token := a.makeToken(`{"name":"ci","role":"deployer","groups":["shop*"]}`)

	request := func(used, assumed string) string {
		return `{"secrets":["` + assumed + `"],"items":[{"kind":"template","name":"shop",` +
			`"fields":{"command":"@sample","secrets":{"KEY":{"secret":"` + used + `"}}}}]}`
	}

	want[fsm.Plan](t, a.do("POST", "/v1/plan", request("shop-key", "shop-key"), token), http.StatusOK)
	problem(t, a.do("POST", "/v1/plan", request("bank-key", "bank-key"), token), http.StatusForbidden, fsm.Forbidden)
	problem(t, a.do("POST", "/v1/plan", request("shop-key", "shop-other"), token), http.StatusNotFound, fsm.NotFound)
	problem(t, a.do("POST", "/v1/apply", request("shop-key", "shop-key"), token), http.StatusNotFound, fsm.NotFound)
}
