package httpapi_test

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
)

// privateRegistry records which secret was sent for which image.
type privateRegistry struct {
	registry
	logins []string
}

func (r *privateRegistry) ResolvePrivateImage(ctx context.Context, image string, login *fsm.Secret) (string, error) {
	r.logins = append(r.logins, login.Name+" for "+image)
	return r.ResolveImage(ctx, image)
}

func withRegistrySecrets(t *testing.T) (*api, *privateRegistry) {
	r := &privateRegistry{digest: "a"}
	a := withKey(newAPI(t, func(c *httpapi.Config) { c.Images, c.TokenFile = r, tokenFile(t, goodTokens) }))
	a.cluster.Must(fsm.CloseCluster{Key: make([]byte, ed25519.PublicKeySize)})

	key, _ := a.cluster.State().NewestKey()
	for _, name := range []string{"shop-login", "shop-hook", "pay-login"} {
		a.cluster.Must(fsm.PutSecret{Secret: name, Key: key.DataKey, Sealed: []byte("x")})
	}
	a.cluster.Must(fsm.PutNotifier{Notifier: fsm.Notifier{Name: "ops", URLSecret: "shop-hook"}})
	return a, r
}

func TestRegistrySecretIsSentOnlyForWhoMayUseIt(t *testing.T) {
	a, r := withRegistrySecrets(t)
	deployer := a.makeToken(`{"name":"ci","role":"deployer","groups":["shop-*"]}`)
	operator := a.makeToken(`{"name":"oncall","role":"operator"}`)

	for _, c := range []struct {
		token, route, name, image, secret string
		status                            int
	}{
		{deployer, "PUT", "shop-web", "a.test/web:1", "pay-login", http.StatusForbidden},
		{deployer, "plan", "shop-web", "a.test/web:1", "pay-login", http.StatusForbidden},
		{deployer, "apply", "shop-web", "a.test/web:1", "pay-login", http.StatusForbidden},
		{deployer, "PUT", "shop-web", "a.test/web:1", "pay-absent", http.StatusForbidden},
		{deployer, "PUT", "shop-web", "a.test/web:1", "shop-absent", http.StatusNotFound},
		{deployer, "PUT", "shop-web", "a.test/web:1", "shop-hook", http.StatusConflict},
		{deployer, "PUT", "pay", "a.test/web:1", "shop-login", http.StatusForbidden},
		{operator, "plan", "shop-web", "a.test/web:1", "shop-login", http.StatusForbidden},
		{deployer, "PUT", "shop-web", "a.test/web:1", "shop-login", http.StatusCreated},
		{operator, "plan", "shop-web", "a.test/web:2", "shop-login", http.StatusOK},
		{operator, "plan", "shop-web", "b.test/web:1", "shop-login", http.StatusForbidden},
		{operator, "plan", "shop-web", "a.test/web:1", "pay-login", http.StatusForbidden},
		{operator, "apply", "shop-web", "a.test/web:3", "shop-login", http.StatusForbidden},
	} {
		method, path := "PUT", "/v1/templates/"+c.name
		body := fmt.Sprintf(`{"image":%q,"registrySecret":%q}`, c.image, c.secret)
		if c.route != "PUT" {
			method, path = "POST", "/v1/"+c.route
			body = fmt.Sprintf(`{"items":[{"kind":"template","name":%q,"fields":%s}]}`, c.name, body)
		}

		if w := a.do(method, path, body, c.token); w.Code != c.status {
			t.Errorf("%s %s: %d %s", path, body, w.Code, w.Body)
		}
	}

	// A patch keeps the stored secret, which this token does not cover.
	narrow := a.makeToken(`{"name":"narrow","role":"deployer","groups":["shop-web"]}`)
	problem(t, a.do("PATCH", "/v1/templates/shop-web", `{"image":"a.test/web:4"}`, narrow), http.StatusForbidden, fsm.Forbidden)

	if want := []string{"shop-login for a.test/web:1", "shop-login for a.test/web:2"}; !slices.Equal(r.logins, want) {
		t.Errorf("sent %q", r.logins)
	}
}

func TestRegistrySecretDoesNotFollowToAnotherRegistry(t *testing.T) {
	a, r := withRegistrySecrets(t)
	admin := "Authorization: Bearer " + adminToken
	want[fsm.Template](t, a.do("PUT", "/v1/templates/shop", `{"image":"a.test/web:1","registrySecret":"shop-login"}`, admin), 201)

	for _, step := range []struct{ patch, secret string }{
		{`{"image":"a.test/api:2"}`, "shop-login"},
		{`{"image":"b.test/web:1"}`, ""},
		{`{"image":"c.test/web:1","registrySecret":"pay-login"}`, "pay-login"},
	} {
		if got := want[fsm.Template](t, a.do("PATCH", "/v1/templates/shop", step.patch, admin), 200); got.RegistrySecret != step.secret {
			t.Errorf("%s: got %q", step.patch, got.RegistrySecret)
		}
	}
	if sent := strings.Join(r.logins, ", "); strings.Contains(sent, "b.test") {
		t.Errorf("sent %s", sent)
	}
}
