package httpapi_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
)

const password = "hunter2-canary"

// newSecretive is an API with tokens, whose template has a password in its
// environment.
func newSecretive(t *testing.T) *api {
	a := newAPI(t, func(c *httpapi.Config) { c.TokenFile = tokenFile(t, goodTokens) })
	a.cluster.Must(fsm.PutTemplate{Template: fsm.Template{
		Name: "web", Driver: "process", Command: fsm.SampleCommand, Environment: map[string]string{"DB": password, "MODE": ""},
	}})
	return a
}

// Every route, asked by a viewer.
func TestNoAnswerToAViewerHasAnEnvironment(t *testing.T) {
	a := newSecretive(t)
	for _, r := range httpapi.Routes() {
		path := strings.NewReplacer("{rollout}", "1", "{version}", "1", "{group}", "web", "{template}", "web", "{policy}", "busy", "{node}", "n1", "{service}", "web", "{keyspace}", "orders").Replace(r.Path)
		if w := a.do(r.Method, path, "", "Authorization: Bearer "+viewerToken); strings.Contains(w.Body.String(), password) {
			t.Errorf("%s tells a viewer the password: %s", r.ID, w.Body)
		}
	}
	for _, path := range []string{"/v1/templates/web", "/v1/templates"} {
		if got := a.do("GET", path, "", "Authorization: Bearer "+viewerToken).Body.String(); !strings.Contains(got, `"environment":{"DB":null,"MODE":null}`) {
			t.Errorf("%s does not name the variables: %s", path, got)
		}
		if got := a.do("GET", path, "", "Authorization: Bearer "+operatorToken).Body.String(); !strings.Contains(got, `"environment":{"DB":"`+password+`","MODE":""}`) {
			t.Errorf("%s hides the variables from an operator: %s", path, got)
		}
	}
}

// A read answers with the bytes that the write has answered with, whether or not the row's own text will do.
func TestATemplateIsReadAsItWasWritten(t *testing.T) {
	a := newAPI(t)
	for _, arg := range []string{"plain", "a && b <c>"} {
		put := a.do("PUT", "/v1/templates/job", `{"driver":"process","command":"@sample","args":["`+arg+`"]}`)
		got := a.do("GET", "/v1/templates/job", "")
		if !strings.Contains(got.Body.String(), arg) || got.Body.String() != put.Body.String() || got.Header().Get("Etag") != put.Header().Get("Etag") {
			t.Errorf("written as %s %s, read as %s %s", put.Header().Get("Etag"), put.Body, got.Header().Get("Etag"), got.Body)
		}
	}
}

// What a viewer has read, and an operator writes, must not blank a password.
func TestNoMaskIsWritten(t *testing.T) {
	a := newSecretive(t)
	read := a.do("GET", "/v1/templates/web", "", "Authorization: Bearer "+viewerToken).Body.String()
	w := a.do("PUT", "/v1/templates/web", read, "Authorization: Bearer "+deployerToken)
	p := problem(t, w, http.StatusUnprocessableEntity, fsm.Invalid)
	if len(p.Errors) != 1 || p.Errors[0].Field != "environment" || !strings.HasPrefix(p.Errors[0].Message, "has null for DB, MODE, ") {
		t.Errorf("got %s", w.Body)
	}
	// The same with the Go client, whose templates have strings for values.
	l := httptest.NewServer(a.server)
	defer l.Close()
	viewer, operator := connect(t, l.URL, viewerToken), connect(t, l.URL, deployerToken)
	got, err := viewer.GetTemplate(t.Context(), "web")
	if err != nil || got.Environment["DB"] != client.Masked {
		t.Fatalf("got %+v, %v", got, err)
	}
	list, err := viewer.ListTemplates(t.Context())
	if err != nil || list.Items[0].Environment["MODE"] != client.Masked {
		t.Fatalf("got %+v, %v", list, err)
	}
	got.Args = []string{"-v"}
	if _, err := operator.PutTemplate(t.Context(), *got); client.CodeOf(err) != fsm.Invalid || !strings.Contains(err.Error(), "has null for DB, MODE") {
		t.Errorf("a masked template is taken: %v", err)
	}
	if now, _ := a.cluster.State().Templates.Get("web"); now.Environment["DB"] != password {
		t.Errorf("the environment is %q now", now.Environment)
	}
	got.Environment = map[string]string{"DB": "new"}
	if now, err := operator.PutTemplate(t.Context(), *got); err != nil || now.Environment["DB"] != "new" {
		t.Errorf("got %+v, %v", now, err)
	}
}

// A whole description is no patch: what is null in it may be a mask.
func TestAWholeDescriptionDeletesNothing(t *testing.T) {
	a := newAPI(t)
	want[fsm.Group](t, a.do("PATCH", "/v1/groups/web", `{"labels":{"team":"a","tier":"b"}}`), 200)
	p := problem(t, a.do("PATCH", "/v1/groups/web", `{"template":"web","minSize":1,"maxSize":5,"labels":{"team":null,"tier":null}}`), 422, fsm.Invalid)
	if len(p.Errors) != 1 || p.Errors[0].Field != "labels" || !strings.Contains(p.Hint, "only the fields that change") {
		t.Errorf("got %+v", p)
	}
	g := want[fsm.Group](t, a.do("PATCH", "/v1/groups/web", `{"maxSize":5,"labels":{"team":null}}`), 200)
	if len(g.Labels) != 1 || g.Labels["tier"] != "b" {
		t.Errorf("labels are %q", g.Labels)
	}
}
