package httpapi_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// planShop returns the plan of a deploy as text, and checks that it has written nothing.
func (a *api) planShop(query, body string, headers ...string) string {
	a.t.Helper()
	index := a.cluster.State().Index()
	plan := want[fsm.Plan](a.t, a.do("POST", deployShop+"/plan"+query, body, headers...), http.StatusOK)
	if a.cluster.State().Index() != index {
		a.t.Errorf("the plan of %s has written", body)
	}

	var text strings.Builder
	for _, i := range plan.Items {
		fmt.Fprintln(&text, i.Ref, i.Result, i.Changes, i.Consequences)
	}
	return text.String()
}

func TestThePlanOfADeploy(t *testing.T) {
	a := newAPI(t)
	expect := func(query, body string, parts ...string) {
		t.Helper()
		plan := a.planShop(query, body)
		for _, part := range parts {
			if !strings.Contains(plan, part) {
				t.Errorf("the plan of %s lacks %q:\n%s", body, part, plan)
			}
		}
	}

	expect("", firstShop, "template/shop created", "group/shop created", "starts 1 instance of shop v1")
	a.deploy(firstShop, http.StatusCreated)
	a.advanceShop(fsm.RolloutSucceeded)

	expect("", firstShop, "template/shop unchanged [] []", "group/shop unchanged [] []")
	expect("", `{"group":{"service":{"internal":{}}}}`, "gets a free internal port")
	expect("?scaleOn=cpu=50", `{"group":{"maxSize":3}}`, "maxSize 1 → 3", "policy/shop/")
	expect("", `{"template":{"environment":{"A":"2"}}}`, "template/shop changed [environment.A (not shown)]", "starts a rollout of 1 instance")

	// After a rollback, the changes are those from the version that runs.
	const bad = `{"template":{"resources":{"memoryMiB":64}}}`
	a.deploy(bad, http.StatusOK)
	a.advanceShop(fsm.RolloutRollingBack, fsm.RolloutRolledBack)
	expect("", bad, "template/shop changed [resources", "which was rolled back")
	expect("", `{"template":{"userData":"x"}}`, "template/shop changed [userData (not shown)] [using the settings of v1")

	a.deploy(`{"template":{"userData":"x"}}`, http.StatusOK)
	a.advanceShop(fsm.RolloutFailed)
	expect("", `{}`, "group/shop changed [] [resumes rollout")

	problem(t, a.do("POST", deployShop+"/plan", `{"group":{"minSize":3,"maxSize":2}}`), http.StatusUnprocessableEntity, fsm.Invalid)
}

func TestThePlanOfADeployAssumesAnUpload(t *testing.T) {
	a := newAPI(t)
	digest := fsm.DigestPrefix + strings.Repeat("ab", 32)
	template := `"template":{"artifact":"` + digest + `"}`

	plan := a.planShop("", `{`+template+`,"upload":{"digest":"`+digest+`","programs":{"bin/shop":""}}}`)
	if !strings.Contains(plan, "command - → bin/shop") || !strings.Contains(plan, `the command is "bin/shop"`) {
		t.Errorf("the only executable is not the command:\n%s", plan)
	}

	if res := a.do("POST", deployShop+"/plan", `{`+template+`}`); res.Code < http.StatusBadRequest {
		t.Errorf("an artifact that does not exist was planned: %s", res.Body)
	}
	problem(t, a.do("POST", deployShop+"/plan", `{`+template+`,"upload":{"digest":"x"}}`), http.StatusUnprocessableEntity, fsm.Invalid)
}

func TestThePlanOfADeployTakesTheRightsOfTheDeploy(t *testing.T) {
	a := newClosed(t)
	shop := a.makeToken(`{"name":"shop","role":"deployer","groups":["shop"]}`)
	operator := a.makeToken(`{"name":"ops","role":"operator"}`)

	a.planShop("", firstShop, shop)
	problem(t, a.do("POST", "/v1/groups/web/deploy/plan", firstShop, shop), http.StatusForbidden, fsm.Forbidden)
	problem(t, a.do("POST", deployShop+"/plan", firstShop, operator), http.StatusForbidden, fsm.Forbidden)
}

func TestThePlanOfADeployChecksTheQuotaOfUploads(t *testing.T) {
	a := newClosed(t)
	shop := a.makeToken(`{"name":"shop","role":"deployer","groups":["shop"]}`)
	token, err := a.cluster.State().Tokens.Lookup("shop")
	must(t, err)

	for n := range 1000 {
		artifact := fsm.Artifact{Digest: fmt.Sprintf("%s%064x", fsm.DigestPrefix, n), Size: fsm.MaxArtifact}
		body := fmt.Sprintf(`{"template":{"artifact":%[1]q},"upload":{"digest":%[1]q,"size":%d,"programs":{"shop":""}}}`, artifact.Digest, artifact.Size)
		res := a.do("POST", deployShop+"/plan", body, shop)

		_, err := a.cluster.Propose(fsm.WithActor(t.Context(), token.Actor()), fsm.PutArtifact{Artifact: artifact, Sent: true})
		if isPlanned := res.Code == http.StatusOK; isPlanned != (err == nil) {
			t.Fatalf("upload %d: %v, but its plan has status %d", n, err, res.Code)
		}
		if err != nil {
			return
		}
	}
	t.Error("no quota was reached")
}

func TestADeployCountsTheSessionsThatItEnds(t *testing.T) {
	a := newAPI(t)
	a.deploy(`{"template":{"command":"@sample"},"group":{"maxSize":2,"service":{"hosts":["shop.test"],"stickiness":{"strategy":"sticky"}}}}`, http.StatusCreated)
	a.cluster.Node(fsm.Node{Name: "shops"})
	a.cluster.Run("shop", "shop-1", "shops", fsmtest.Address, fsm.Healthy)
	a.advanceShop(fsm.RolloutSucceeded)

	const change = `{"template":{"environment":{"A":"2"}}}`
	if plan := a.planShop("", change); strings.Contains(plan, "session") {
		t.Errorf("without sessions:\n%s", plan)
	}

	anna, ben := affinity.KeyOf("anna"), affinity.KeyOf("ben")
	a.cluster.Must(fsm.OnSessions(affinity.AssignSessions{Group: "shop", Keys: append(anna[:], ben[:]...)}))
	for body, want := range map[string]string{
		change:                                  "ends 2 active sessions when their instances stop; to give them time, deploy with --stop-grace",
		`{"template":{"stop":{"grace":"25s"}}}`: "ends 2 active sessions after a grace of 25s",
		`{"group":{"service":{"stickiness":{"strategy":"stateless"}}}}`: "ends 2 active sessions at once",
		`{"group":{"service":{"stickiness":{"cookieName":"other"}}}}`:   "keep --session-cookie paceline",
		`{"group":{"maxSize":3}}`:                                       "",
	} {
		if plan := a.planShop("", body); !strings.Contains(plan, want) || strings.Contains(plan, "active session") != (want != "") {
			t.Errorf("the plan of %s should have %q:\n%s", body, want, plan)
		}
	}

	if notes := a.deploy(change, http.StatusOK).Notes; len(notes) != 1 || !strings.HasPrefix(notes[0], "ends 2 active sessions") {
		t.Errorf("the deploy notes %q", notes)
	}

	a.deploy(`{"template":{"environment":{"A":"3"}}}`, http.StatusOK)
	if warning := a.do("PATCH", "/v1/groups/shop", `{"version":2}`, "Content-Type", "application/merge-patch+json").Header().Get(client.HeaderWarning); !strings.Contains(warning, "ends 2 active") {
		t.Errorf("an update to another version warns %q", warning)
	}
}

func TestEveryCommandCountsTheSessionsThatItEnds(t *testing.T) {
	const patch = "application/merge-patch+json"
	for _, k := range []struct{ method, path, media, body, want string }{
		{"POST", "/v1/groups/shop/restart", "", "", "the rollout ends 3 active sessions when their instances stop"},
		{"POST", "/v1/groups/shop/rollback", "", "", "the rollback ends 3 active sessions; to keep their state"},
		{"POST", "/v1/groups/shop/scale", "application/json", `{"desired":1}`, "the scale-in ends at least 1 active session;"},
		{"POST", "/v1/groups/shop/scale", "application/json", `{"desired":0}`, "to hold the size: paceline group update shop --max 0; the scale-in ends at least 3 "},
		{"POST", "/v1/groups/shop/scale", "application/json", `{"desired":3}`, ""},
		{"PATCH", "/v1/groups/shop", patch, `{"maxSize":1}`, "the scale-in ends at least 1 active session;"},
		{"PATCH", "/v1/groups/shop", patch, `{"service":{"stickiness":{"strategy":"stateless"}}}`, "the change ends 3 active sessions at once"},
		{"PATCH", "/v1/groups/shop", patch, `{"service":null}`, "the change ends 3 active sessions at once"},
		{"PATCH", "/v1/groups/shop", patch, `{"maxSize":4}`, ""},
		{"POST", "/v1/nodes/shops/drain", "", "", "the drain ends up to 3 active sessions of group shop;"},
		{"POST", "/v1/nodes/shops/undrain", "", "", ""},
	} {
		a := newAPI(t)
		a.cluster.Node(fsm.Node{Name: "shops"})
		a.deploy(`{"template":{"command":"@sample"},"group":{"minSize":0,"maxSize":3,"desired":2,"service":{"hosts":["shop.test"],"stickiness":{"strategy":"sticky"}}}}`, http.StatusCreated)
		a.advanceShop(fsm.RolloutSucceeded)
		a.deploy(`{"template":{"environment":{"A":"2"}}}`, http.StatusOK)
		a.cluster.Run("shop", "shop-1", "shops", fsmtest.Address, fsm.Healthy)
		a.cluster.Run("shop", "shop-2", "shops", fsmtest.Address, fsm.Healthy)
		a.advanceShop(fsm.RolloutSucceeded)
		for _, name := range []string{"anna", "ben", "cleo"} {
			key := affinity.KeyOf(name)
			a.cluster.Must(fsm.OnSessions(affinity.AssignSessions{Group: "shop", Keys: key[:]}))
		}

		res := a.do(k.method, k.path, k.body, "Content-Type", k.media)
		warning := res.Header().Get(client.HeaderWarning)
		if res.Code != http.StatusOK || !strings.Contains(warning, k.want) || (warning == "") != (k.want == "") {
			t.Errorf("%s %s %s warns %q, want %q; status %d: %s", k.method, k.path, k.body, warning, k.want, res.Code, res.Body)
		}
	}
}
