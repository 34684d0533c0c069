package httpapi_test

import (
	"fmt"
	"path"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
)

func TestUnknownPathsNameTheRightOnes(t *testing.T) {
	a := newAPI(t)
	for guess, hint := range map[string]string{
		"/v1/shards":                "/v1/keyspaces/{keyspace}/shards",
		"/v1/shard-maps/carts":      "PUT /v1/keyspaces/{keyspace}",
		"/v1/groups/web/shards":     "/v1/keyspaces/{keyspace}/shards",
		"/v1/sessions":              "mean /v1/groups/{group}/sessions? To make sessions sticky, set service.stickiness",
		"/v1/sessions/anna":         "mean /v1/groups/{group}/sessions?",
		"/v1/sticky_sessions":       "mean /v1/groups/{group}/sessions?",
		"/v1/scaling-policies":      "mean /v1/groups/{group}/policies?",
		"/v1/scalingGroups/web":     "mean /v1/groups?",
		"/api/v1/groups":            "mean /v1/groups?",
		"/v1/group/web/scale":       "mean /v1/groups/{group}/scale?",
		"/v1/groups/":               "mean /v1/groups?",
		"/v1/tempaltes":             "mean /v1/templates?",
		"/v1/groups/web/polices":    "mean /v1/groups/{group}/policies?",
		"/v1/kv/color":              "mean /v1/keyspaces/{keyspace}/keys?",
		"/health":                   "/readyz",
		"/v1/groups/nodes/nonsense": "GET / lists",
		"/v1/nonsense":              "GET / lists",
		"/v1//":                     "GET / lists",
		strings.Repeat("/xyz", 500): "GET / lists",
	} {
		p := problem(t, a.do("GET", guess, ""), 404, fsm.NotFound)
		if !strings.Contains(p.Hint, hint) {
			t.Errorf("%s: %q, want %q", guess, p.Hint, hint)
		}
	}
}

func TestEveryRouteIsFoundByItsLastWord(t *testing.T) {
	a := newAPI(t)
	for _, r := range httpapi.Routes() {
		if r.Path == "/" || r.Path == "/v1/session" || strings.HasSuffix(r.Path, "}") {
			continue
		}

		p := problem(t, a.do("GET", "/api/"+path.Base(r.Path), ""), 404, fsm.NotFound)
		if !strings.Contains(p.Hint, r.Path) {
			t.Errorf("%s: %q", r.Path, p.Hint)
		}
	}
}

func TestUnknownFieldsNameTheRightOnes(t *testing.T) {
	a := newAPI(t)
	for _, c := range []struct{ kind, body, meant string }{
		{"group", `{"service":{"sessions":{}}}`, "stickiness"},
		{"group", `{"service":{"session_affinity":true}}`, "stickiness"},
		{"group", `{"sessions":{}}`, "service.stickiness"},
		{"group", `{"replicas":3}`, "desired"},
		{"group", `{"availabilityZones":[]}`, "zones"},
		{"group", `{"max":3}`, "maxSize"},
		{"template", `{"cpu":1}`, "resources.cpu"},
		{"template", `{"port":80}`, "healthCheck.port or trafficCheck.port or catchUpCheck.port or networking.port or container.ports"},
		{"template", `{"env":{}}`, "environment"},
		{"keyspace", `{"group":"web"}`, "owners"},
		{"keyspace", `{"replicationFactor":3}`, "replicas"},
	} {
		put := a.do("PUT", "/v1/"+c.kind+"s/web", c.body)
		plan := a.do("POST", "/v1/plan", files(c.kind+" web "+c.body))
		for _, response := range []string{put.Body.String(), plan.Body.String()} {
			if !strings.Contains(response, "did you mean "+c.meant+"?") {
				t.Errorf("%s: %s", c.body, response)
			}
		}
	}
}

func TestTheDriverFollowsFromTheProgram(t *testing.T) {
	for body, driver := range map[string]string{
		`{"command":"@sample"}`:                        "process",
		`{"command":"@sample","driver":"","image":""}`: "process",
		`{"command":"@sample","driver":null}`:          "process",
		`{"image":"shop:1"}`:                           "docker",
		`{"image":"shop:1","command":"/bin/shop"}`:     "docker",
		`{"image":"shop","driver":"webhook"}`:          "webhook",
	} {
		a := withKey(newAPI(t))
		responses := fmt.Sprint(
			a.do("PUT", "/v1/templates/put", body).Body,
			a.do("POST", "/v1/apply", files("template applied "+body)).Body,
			a.do("POST", "/v1/groups/deployed/deploy", `{"template":`+body+`}`).Body,
		)

		for _, name := range []string{"put", "applied", "deployed"} {
			got, exists := a.cluster.State().Templates.Get(name)
			if !exists || got.Driver != driver {
				t.Errorf("%s, %s: %+v, want %s: %s", body, name, got, driver, responses)
			}
		}
	}
}
