package httpapi_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

var shopPassword = fsm.VariableSecretName("shop", "PASSWORD")

func templateUsing(secret string) string {
	return `{"command":"@sample","secrets":{"PASSWORD":{"secret":"` + secret + `"}}}`
}

// applyWithSecret returns the body of an apply with a template that uses a secret, its group, and the secret's value.
func applyWithSecret(name, secret, value string) string {
	raw, _ := json.Marshal(client.ApplyRequest{
		SecretValues: map[string][]byte{secret: []byte(value)},
		Items: []client.Description{
			{Kind: fsm.KindTemplate, Name: name, Fields: json.RawMessage(templateUsing(secret))},
			{Kind: fsm.KindGroup, Name: name, Fields: json.RawMessage(`{"template":"` + name + `","minSize":1,"maxSize":1}`)},
		},
	})
	return string(raw)
}

func (a *api) scopedToken(name, role, pattern string) string {
	return a.makeToken(fmt.Sprintf(`{"name":%q,"role":%q,"groups":[%q]}`, name, role, pattern))
}

func (a *api) wantSecret(name, value string) {
	a.t.Helper()
	if s, exists := a.cluster.State().Secrets.Get(name); !exists || string(s.Sealed) != value {
		a.t.Errorf("secret %s is %+v, want the value %q", name, s, value)
	}
}

func TestADeployerRotatesAPasswordAfterAReview(t *testing.T) {
	a := newWithVault(t, "a")
	ci, current := a.scopedToken("ci", fsm.RoleDeployer, "shop"), atLevel(fsm.NewestLevel)
	withValue := func(value string) string { return applyWithSecret("shop", shopPassword, value) }

	a.mustWrite("POST", "/v1/apply", withValue("first"), ci)
	if plan := want[fsm.Plan](t, a.do("POST", "/v1/plan", withValue("first"), ci), http.StatusOK); plan.Hash != "" {
		t.Errorf("the same value has the plan %+v", plan)
	}

	const review, second = "would lose its value, which differs from yours", "second"
	reviewed := a.reviewed(withValue(second), ci)
	a.wantRefusal(review, "POST", "/v1/apply", withValue(second), ci)

	hash, _, _ := strings.Cut(reviewed, ",")
	a.wantRefusal("nothing was changed", "POST", "/v1/apply", hash+","+withValue("third")[1:], ci, current)
	a.wantSecret(shopPassword, "first")

	a.mustWrite("POST", "/v1/apply", reviewed, ci, current)
	a.wantSecret(shopPassword, second)
	if r := a.cluster.State().ActiveRollout("shop"); r == nil || !strings.Contains(r.Reason, shopPassword) {
		t.Errorf("the rollout is %+v", r)
	}
}

func TestAFailedApplyStoresNoSecret(t *testing.T) {
	a := newWithVault(t, "a")
	body := strings.Replace(applyWithSecret("shop", shopPassword, "first"), `"template":"shop"`, `"template":"none"`, 1)

	problem(t, a.do("POST", "/v1/apply", body, asAdmin), http.StatusNotFound, fsm.NotFound)
	if a.cluster.State().Secrets.Has(shopPassword) {
		t.Error("the secret was stored")
	}
}

func TestAnOperatorsPlanConfirmsNoGuess(t *testing.T) {
	a := newWithVault(t, "a")
	operator := a.scopedToken("ops", fsm.RoleOperator, "shop")
	planOf := func(guess string) string {
		w := a.do("POST", "/v1/plan", applyWithSecret("shop", shopPassword, guess), operator)
		want[fsm.Plan](t, w, http.StatusOK)
		return w.Body.String()
	}

	if right, wrong := planOf("right"), planOf("wrong"); right != wrong {
		t.Errorf("before the secret exists:\n%s\n%s", right, wrong)
	}
	a.mustWrite("POST", "/v1/apply", applyWithSecret("shop", shopPassword, "right"), asAdmin)
	if right, wrong := planOf("right"), planOf("wrong"); right != wrong || !strings.Contains(right, "NOT compared") {
		t.Errorf("once it exists:\n%s\n%s", right, wrong)
	}
}

func TestADeployerCannotOverwriteASecretWithOtherUses(t *testing.T) {
	const secret, value = "shop-key", "user:a-long-password"
	for name, uses := range map[string][][2]string{
		"another template": {{"/v1/templates/bank", templateUsing(secret)}},
		"another group":    {{"/v1/templates/shop", templateUsing(secret)}, {"/v1/groups/bank", `{"template":"shop","minSize":0,"maxSize":1}`}},
		"a registry":       {{"/v1/templates/shop-app", `{"driver":"docker","image":"app:1","registrySecret":"shop-key"}`}},
		"a login":          {{"/v1/groups/shop-site", shopWith(`{"hosts":["a.example.com"],"basicAuthSecret":"shop-key"}`)}},
	} {
		t.Run(name, func(t *testing.T) {
			a := newWithVault(t, "a")
			ci := a.scopedToken("ci", fsm.RoleDeployer, "shop*")
			a.mustWrite("PUT", "/v1/secrets/"+secret, value, asAdmin)
			for _, use := range uses {
				a.mustWrite("PUT", use[0], use[1], asAdmin)
			}

			body := applyWithSecret("shop", secret, "user:another-password")
			a.mustWrite("POST", "/v1/apply", a.reviewed(body, ci), ci, atLevel(fsm.NewestLevel))
			a.wantSecret(secret, value)
		})
	}
}

func TestAVariableSecretIsReachedOnlyThroughItsTemplate(t *testing.T) {
	a := newWithVault(t, "a")
	neighbour := a.scopedToken("ci", fsm.RoleDeployer, "shop-*") // it matches the secret's name, but not the template's

	problem(t, a.do("POST", "/v1/apply", applyWithSecret("shop-eu", shopPassword, "bait"), neighbour), http.StatusForbidden, fsm.Forbidden)
	a.mustWrite("POST", "/v1/apply", applyWithSecret("shop", shopPassword, "first"), asAdmin)
	problem(t, a.do("PUT", "/v1/templates/shop-eu", templateUsing(shopPassword), neighbour), http.StatusForbidden, fsm.Forbidden)
}

func TestATemplatesOwnSecretsEndWithIt(t *testing.T) {
	a := newWithVault(t, "a")
	for _, secret := range []string{shopPassword, "shop-key"} {
		a.mustWrite("PUT", "/v1/secrets/"+secret, "value", asAdmin)
	}
	a.mustWrite("PUT", "/v1/templates/shop", `{"command":"@sample","secrets":{"PASSWORD":{"secret":"`+shopPassword+`"},"KEY":{"secret":"shop-key"}}}`, asAdmin)

	a.mustWrite("DELETE", "/v1/templates/shop", "", asAdmin)
	a.wantSecret("shop-key", "value")
	if a.cluster.State().Secrets.Has(shopPassword) {
		t.Error("the template's own secret is left")
	}
}

func TestAnAppliedCertificateIsChecked(t *testing.T) {
	a := newWithVault(t, "a")
	body := files("group shop " + shopWith(`{"hosts":["a.example.com"],"https":{"secret":"tls"}}`))

	w := a.do("POST", "/v1/apply", `{"secretValues":{"tls":"bm8gUEVN"},`+body[1:], asAdmin)
	if !strings.Contains(w.Body.String(), "is not usable as the certificate") {
		t.Errorf("got %d %s", w.Code, w.Body)
	}
}

func TestAnAppliedSecretCannotBeGuessedFromItsFingerprint(t *testing.T) {
	body := applyWithSecret("shop", shopPassword, "hunter22")
	if fingerprintOf(t, "a", "POST", "/v1/apply", body) == fingerprintOf(t, "b", "POST", "/v1/apply", body) {
		t.Error("the fingerprint does not depend on the cluster's key")
	}
}
