package httpapi_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

func TestAccessRulesAreNotLostByAccident(t *testing.T) {
	a, _ := newCertifying(t)
	const web, octets = "/v1/groups/web", "Content-Type: application/octet-stream"
	group := func(service string) string {
		return `{"template":"web","minSize":1,"maxSize":5,"service":` + service + `}`
	}
	refused := func(p client.Problem, text string) {
		t.Helper()
		if got := fmt.Sprint(p.Detail, p.Errors); !strings.Contains(got, text) || strings.Contains(got, "hunter2") {
			t.Errorf("got %q, want %q", got, text)
		}
	}

	const rules = `{"allowFrom":["192.0.2.1"],"basicAuthSecret":"users"}`
	a.cluster.Must(fsm.PutSecret{Secret: "users", Sealed: []byte("hunter2")})
	refused(problem(t, a.do("PUT", web, group(rules), asAdmin), 422, fsm.Invalid), "line 1 is not USER:PASSWORD")
	want[any](t, a.do("PUT", "/v1/secrets/users", "anna:hunter2", asAdmin, octets), 200)
	want[any](t, a.do("PUT", web, group(rules), asAdmin), 200)
	refused(problem(t, a.do("PUT", "/v1/secrets/users", "anna:$apr1$hunter2", asAdmin, octets), 422, fsm.Invalid), "not bcrypt")

	for _, empty := range []string{`{"allowFrom":[]}`, `{"allowFrom":null}`, `{"basicAuthSecret":""}`, `{"basicAuthSecret":null}`} {
		refused(problem(t, a.do("POST", "/v1/plan", files(groupLine("web", "web", 5, `,"service":`+empty)), asAdmin), 422, fsm.Invalid), "is empty")
	}
	refused(problem(t, a.do("PATCH", web, `{"service":{"allowFrom":[]}}`, asAdmin), 422, fsm.Invalid), "is empty")

	// A patch removes only the rule that it names.
	got := want[fsm.Group](t, a.do("PATCH", web, `{"service":{"allowFrom":null}}`, asAdmin), 200)
	if got.Service.AllowFrom != nil || got.Service.BasicAuthSecret != "users" {
		t.Errorf("%+v", got.Service)
	}
}

func TestEveryWayToUseADESHashWarns(t *testing.T) {
	const web, octets = "/v1/groups/web", "Content-Type: application/octet-stream"
	const des, service = "anna:abJnggxhB/yWI", `"service":{"basicAuthSecret":"users"}`
	const warning = "secret users: line 1 looks like a DES hash"

	for _, c := range []struct {
		method, path, body string
		isInBody           bool
	}{
		{"PUT", web, `{"template":"web","minSize":1,"maxSize":5,` + service + `}`, false},
		{"PATCH", web, `{` + service + `}`, false},
		{"POST", web + "/deploy", `{"group":{` + service + `}}`, true},
		{"POST", web + "/deploy/plan", `{"group":{` + service + `}}`, true},
		{"POST", "/v1/plan", files(groupLine("web", "web", 5, ","+service)), true},
		{"POST", "/v1/apply", files(groupLine("web", "web", 5, ","+service)), true},
	} {
		a, _ := newCertifying(t)
		want[any](t, a.do("PUT", "/v1/secrets/users", des, asAdmin, octets), 200)

		w := a.do(c.method, c.path, c.body, asAdmin)
		got := w.Header().Get(client.HeaderWarning)
		if c.isInBody {
			got = w.Body.String()
		}
		if w.Code != 200 || !strings.Contains(got, warning) {
			t.Errorf("%s %s: %d %q", c.method, c.path, w.Code, got)
		}
	}

	a, _ := newCertifying(t)
	want[any](t, a.do("PUT", "/v1/secrets/users", "anna:hunter2", asAdmin, octets), 200)
	want[any](t, a.do("PATCH", web, `{`+service+`}`, asAdmin), 200)
	problem(t, a.do("PUT", "/v1/secrets/users", "bob:x\nanna:realm:"+strings.Repeat("0", 32), asAdmin, octets), 422, fsm.Invalid)
	if got := a.do("PUT", "/v1/secrets/users", des, asAdmin, octets).Header().Get(client.HeaderWarning); !strings.Contains(got, warning) {
		t.Errorf("a new value: %q", got)
	}
}

func TestAccessLogPagesAndScope(t *testing.T) {
	at := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	logs := &httpapitest.AccessLogs{Missing: []string{"n4"}, Items: []client.AccessRecord{
		{Time: at.Add(time.Nanosecond), Node: "n3"}, {Time: at, Node: "n1"}, {Time: at, Node: "n2"},
	}}
	a := newAPI(t, func(c *httpapi.Config) { c.AccessLogs, c.TokenFile = logs, tokenFile(t, goodTokens) })
	a.cluster.Must(fsm.CloseCluster{Key: make([]byte, 32)})
	const path = "/v1/groups/web/access-log"

	var seen []string
	for next := "?limit=1"; next != "?limit=1&cursor=" && len(seen) < 20; {
		page := want[client.AccessLog](t, a.do("GET", path+next, "", asAdmin), 200)
		seen = append(append(seen, page.Items[0].Node), page.Missing...)
		next = "?limit=1&cursor=" + url.QueryEscape(page.Next)
	}
	if got := strings.Join(seen, " "); got != "n3 n4 n1 n4 n2 n4" {
		t.Errorf("got %s", got)
	}

	for _, query := range []string{"?status=4", "?status=6xx", "?client=shop.example.com", "?trace=4bf92f"} {
		problem(t, a.do("GET", path+query, "", asAdmin), 422, fsm.Invalid)
	}
	problem(t, a.do("GET", "/v1/groups/none/access-log", "", asAdmin), 404, fsm.NotFound)
	problem(t, a.do("GET", path, "", a.makeToken(`{"name":"team","role":"deployer","groups":["shop"]}`)), 403, fsm.Forbidden)
}
