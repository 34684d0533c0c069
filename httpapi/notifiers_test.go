package httpapi_test

import (
	"context"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
)

// anyURL accepts every secret.
type anyURL struct{ httpapi.Notifiers }

func (anyURL) CheckURL(context.Context, *fsm.State, string) error { return nil }

func notifierLine(name string) string { return "notifier " + name + ` {"urlSecret":"hook"}` }

// newNotifying is an API with tokens, and the notifiers "ops" and "shop-chat".
func newNotifying(t *testing.T) *api {
	a := withKey(newAPI(t, func(c *httpapi.Config) { c.TokenFile, c.Notifiers = tokenFile(t, goodTokens), anyURL{} }))
	a.cluster.Must(fsm.CloseCluster{Key: make([]byte, 32)}, fsm.PutSecret{Secret: "hook", Sealed: []byte{1}})
	want[any](t, a.do("POST", "/v1/apply", files(notifierLine("ops"), notifierLine("shop-chat")), "Authorization: Bearer "+adminToken), 200)
	return a
}

func TestOnlyAdminsDescribeNotifiers(t *testing.T) {
	a := newNotifying(t)
	for _, token := range []string{
		"Authorization: Bearer " + deployerToken, // of the token file, which Apply does not know
		a.makeToken(`{"name":"shop","role":"deployer","groups":["shop-*"]}`),
	} {
		for _, line := range []string{notifierLine("shop-new"), "delete notifier shop-chat"} {
			problem(t, a.do("POST", "/v1/plan", files(line), token), 403, fsm.Forbidden)
			problem(t, a.do("POST", "/v1/apply", files(line), token), 403, fsm.Forbidden)
		}

		export := want[client.ApplyRequest](t, a.do("GET", "/v1/export", "", token), 200)
		if slices.ContainsFunc(export.Items, func(d client.Description) bool { return d.Kind == fsm.KindNotifier }) {
			t.Errorf("the token could not apply its own export: %+v", export)
		}
	}
}

func TestPruneOfNotifiers(t *testing.T) {
	a := newNotifying(t)
	for _, c := range []struct {
		token, line string
		want        []string
	}{
		{adminToken, templateLine("new", ""), nil},
		{deployerToken, templateLine("new", ""), nil},
		{adminToken, notifierLine("ops"), []string{"shop-chat"}},
	} {
		var deleted []string
		for _, i := range want[fsm.Plan](t, a.do("POST", "/v1/plan", files(c.line, "prune"), "Authorization: Bearer "+c.token), 200).Items {
			if i.Kind == fsm.KindNotifier && i.Result == fsm.PlanDeleted {
				deleted = append(deleted, i.Name)
			}
		}
		if !slices.Equal(deleted, c.want) {
			t.Errorf("%s by %s deletes %v", c.line, c.token, deleted)
		}
	}
}

func TestURLInPlaceOfASecretDoesNotReachTheLog(t *testing.T) {
	a := newNotifying(t)
	index := a.cluster.State().Index()

	problem(t, a.do("PUT", "/v1/notifiers/new", `{"urlSecret":"https://hooks.invalid/T0"}`, "Authorization: Bearer "+adminToken), 422, fsm.Invalid)
	if a.cluster.State().Index() != index {
		t.Error("the command was proposed")
	}
}
