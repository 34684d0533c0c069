package httpapi_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

const (
	deployShop = "/v1/groups/shop/deploy"
	firstShop  = `{"template":{"command":"@sample","environment":{"A":"1"}}}`
)

func (a *api) deploy(body string, status int, headers ...string) client.Deployment {
	a.t.Helper()
	return want[client.Deployment](a.t, a.do("POST", deployShop, body, headers...), status)
}

// shopRuns returns the template version that group shop has.
func (a *api) shopRuns() *fsm.Template {
	a.t.Helper()
	s := a.cluster.State()
	g, err := s.Groups.Lookup("shop")
	must(a.t, err)
	version, err := s.TemplateAt(g.Template, g.Version)
	must(a.t, err)
	return version
}

func (a *api) advanceShop(states ...fsm.RolloutState) {
	for _, state := range states {
		a.cluster.Must(fsm.AdvanceRollout{Group: "shop", Term: fsmtest.Term, Revision: fsm.AnyRevision, State: state})
	}
}

func TestDeployMergesIntoWhatRuns(t *testing.T) {
	a := newAPI(t)
	first := a.deploy(firstShop, http.StatusCreated)
	if g := first.Group; g.MinSize != 1 || g.MaxSize != 1 || g.Version != 1 || !first.Started || first.Rollout.Reason != "deploy" {
		t.Errorf("the first deploy: %+v", first)
	}
	a.advanceShop(fsm.RolloutSucceeded)

	same := a.deploy(`{"template":{"environment":{"A":"1"},"stop":{"signalAll":false}},"group":{"minSize":3}}`, http.StatusOK)
	if same.Rollout != nil || same.Group.Version != 1 || fmt.Sprint(same.Changes) != "[desired 1 → 3 maxSize 1 → 3 minSize 1 → 3]" {
		t.Errorf("the same version: %+v", same)
	}

	a.deploy(`{"template":{"environment":{"A":null,"BAD":"1"}}}`, http.StatusOK)
	if env := fmt.Sprint(a.shopRuns().Environment); env != "map[BAD:1]" {
		t.Errorf("the second version has %s", env)
	}
	a.advanceShop(fsm.RolloutRollingBack, fsm.RolloutRolledBack)

	third := a.deploy(`{"template":{"environment":{"B":"2"}}}`, http.StatusOK)
	if env := fmt.Sprint(a.shopRuns().Environment); env != "map[A:1 B:2]" || third.BaseVersion != 1 || third.Group.MinSize != 3 || len(third.Notes) != 1 {
		t.Errorf("after a rollback: %s, %+v", env, third)
	}

	a.advanceShop(fsm.RolloutFailed)
	again := a.deploy(`{}`, http.StatusOK)
	if again.Started || again.Rollout.ID != third.Rollout.ID || again.Rollout.State != fsm.RolloutRunning {
		t.Errorf("a failed rollout was not resumed: %+v", again.Rollout)
	}
}

func TestDeployWritesAllOrNothing(t *testing.T) {
	a := newAPI(t)
	want[fsm.Group](t, a.do("PATCH", "/v1/groups/web", `{"service":{}}`), http.StatusOK)
	const program = `"template":{"command":"@sample","userData":"x"}`
	refuseAll := func() {
		for _, k := range []struct{ query, body, says string }{
			{"", `{` + program + `,"group":{"service":{}}}`, `"conflict"`}, // only Apply knows that web has the route
			{"?scaleOn=requests=100", `{` + program + `}`, "cannot scale"},
			{"", `{` + program + `,"group":{"minSize":3,"maxSize":2}}`, "above maxSize"},
			{"", `{` + program + `,"group":{"minSise":3}}`, "minSize"},
			{"", `{` + program + `,"group":{"version":1}}`, "is set by the deploy"},
			{"", `{` + program + `,"group":{"name":"web"}}`, "but the path says"},
			{"", `{` + program + `,"group":[]}`, "must be an object"},
			{"", `{"template":{"command":"@sample","name":"web"}}`, "but the path says"},
			{"", `{"template":{"command":"@sample","comand":"x"}}`, "is not a known field"},
			{"", `{"template":{"command":"@sample","command":"/x"}}`, "is set twice"},
			{"", `{"template":{"command":"@sample","resources":{"cpu":"1"}}}`, "must be a number"},
			{"", `{"template":{"command":"@sample","environment":{"LD_PRELOAD":"/x.so"}}}`, "LD_PRELOAD"},
			{"", `{"template":{"command":"@sample","driver":"process","environment":{"A":null}}}`, "hidden from the token"},
			{"", `{"template":{"artifact":"sha256:` + strings.Repeat("0", 64) + `"}}`, `"not_found"`},
			{"", `{"command":"@sample"}`, "is not a known field"},
		} {
			before := a.cluster.State().Revision()
			w := a.do("POST", deployShop+k.query, k.body)
			if w.Code/100 != 4 || !strings.Contains(w.Body.String(), k.says) || a.cluster.State().Revision() != before {
				t.Errorf("%s%s: %d %s", k.body, k.query, w.Code, w.Body)
			}
		}
	}

	refuseAll()
	problem(t, a.do("POST", deployShop, `{}`), http.StatusUnprocessableEntity, fsm.Invalid)
	a.deploy(firstShop, http.StatusCreated)
	refuseAll()

	scaled := a.do("POST", deployShop+"?scaleOn=cpu=50&reason=sale", `{`+program+`,"group":{"maxSize":5}}`)
	if done := want[client.Deployment](t, scaled, http.StatusOK); done.Rollout.Reason != "sale" || len(a.cluster.State().Policies.Keys("shop/")) == 0 {
		t.Errorf("with policies: %+v", done)
	}
}

func TestDeployReplacesTheProgram(t *testing.T) {
	r := &registry{digest: "a"}
	a := newAPI(t, func(c *httpapi.Config) { c.Images = r })
	a.cluster.Must(fsm.RegisterNode{Node: fsm.Node{Name: "engine", Incarnation: 1, Drivers: []string{"process", fsm.DriverDocker}, ArtifactPlatform: "linux/amd64"}})
	upload := func(digit string, image *fsm.ArtifactImage, programs ...string) string {
		row := fsm.Artifact{Digest: fsm.DigestPrefix + strings.Repeat(digit, 64), Image: image, Nodes: []string{"engine"}, Programs: map[string]string{}}
		for _, name := range programs {
			row.Programs[name] = ""
		}
		a.cluster.Must(fsm.PutArtifact{Artifact: row, Sent: true})
		return `"artifact":"` + row.Digest + `"`
	}
	one, two, other, saved := upload("1", nil, "web"), upload("2", nil, "tool", "web"), upload("3", nil, "next"), upload("4", &fsm.ArtifactImage{})

	p := problem(t, a.do("POST", deployShop, `{"template":{`+two+`}}`), http.StatusUnprocessableEntity, fsm.Invalid)
	if p.Hint != "choose one of: tool, web" {
		t.Errorf("several executables: %+v", p)
	}
	for _, step := range []struct{ patch, want string }{
		{one + `,"args":["-v"]`, "v1 process web [-v] sha256:1"},
		{two, "v2 process web [-v] sha256:2"},
		{other, "v3 process next [-v] sha256:3"},
		{other + `,"command":"/usr/bin/python3"`, "v4 process /usr/bin/python3 [-v] sha256:3"},
		{one, "v5 process /usr/bin/python3 [-v] sha256:1"},
		{`"image":"shop:1"`, "v6 docker  [] shop:1@s"},
		{`"image":"shop:1"`, "v6 docker  [] shop:1@s"}, // the tag has not moved
		{saved, "v7 docker  [] sha256:4"},
		{one, "v8 process web [] sha256:1"},
	} {
		w := a.do("POST", deployShop, `{"template":{`+step.patch+`}}`)
		if w.Code/100 != 2 {
			t.Fatalf("%s: %s", step.patch, w.Body)
		}
		v := a.shopRuns()
		if got := fmt.Sprintf("v%d %s %s %v %.8s", v.Version, v.Driver, v.Command, v.Args, v.Image+v.Artifact); got != step.want {
			t.Errorf("%s: %q, want %q", step.patch, got, step.want)
		}
	}
}

// overtaken is a cluster in which other writes come just before the next proposals.
type overtaken struct {
	*httpapitest.Cluster
	writes []func()
}

// Propose implements httpapi.Cluster.
func (o *overtaken) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	if len(o.writes) > 0 {
		o.writes[0]()
		o.writes = o.writes[1:]
	}
	return o.Cluster.Propose(ctx, cmd)
}

func TestDeployKeepsConcurrentWrites(t *testing.T) {
	other := newAPI(t)
	race := &overtaken{Cluster: other.cluster}
	a := newAPI(t, func(c *httpapi.Config) { c.Cluster = race })

	race.writes = []func(){
		func() { other.deploy(firstShop, http.StatusCreated) },
		func() { other.deploy(`{"group":{"maxSize":4,"desired":3}}`, http.StatusOK) },
		func() { other.do("PATCH", "/v1/templates/shop", `{"userData":"not rolled out"}`) },
	}
	const body = `{"template":{"command":"@sample","environment":{"B":"2"}}}`
	done := a.deploy(body, http.StatusOK, "Idempotency-Key: k")
	if env := fmt.Sprint(other.shopRuns().Environment); env != "map[A:1 B:2]" || done.Group.Desired != 3 || len(done.Notes) != 1 {
		t.Errorf("%s, %+v", env, done)
	}

	// A retry gets its own rollout, and undoes no later deploy.
	later := other.deploy(`{"template":{"environment":{"B":"3"}}}`, http.StatusOK)
	w := other.do("POST", deployShop, body, "Idempotency-Key: k")
	retry := want[client.Deployment](t, w, http.StatusOK)
	if retry.Rollout.ID != done.Rollout.ID || !retry.Started || other.shopRuns().Version != later.Group.Version || w.Header().Get(client.HeaderSuperseded) == "" {
		t.Errorf("the retry: %s", w.Body)
	}
	problem(t, other.do("POST", deployShop, firstShop, "Idempotency-Key: k"), http.StatusUnprocessableEntity, fsm.KeyReused)

	// A precondition also holds against a write after the handler's read.
	scale := func() {
		g, _ := other.cluster.State().Groups.Get("shop")
		other.cluster.Must(fsm.SetDesired{Group: "shop", To: 5 - g.Desired})
	}
	race.writes = []func(){scale}
	problem(t, a.do("POST", deployShop, body, fmt.Sprintf(`If-Match: "%d"`, later.Group.Revision)), http.StatusPreconditionFailed, fsm.StaleRevision)
	problem(t, a.do("POST", deployShop, body, "If-None-Match: *"), http.StatusPreconditionFailed, fsm.StaleRevision)

	race.writes = slices.Repeat([]func(){scale}, 9)
	problem(t, a.do("POST", deployShop, body), http.StatusConflict, fsm.Conflict)
	if other.shopRuns().Version != later.Group.Version {
		t.Error("a refused deploy was applied")
	}
}

func TestDeployWithAScopedToken(t *testing.T) {
	a := newClosed(t)
	token, admin := a.makeToken(`{"name":"ci","role":"deployer","groups":["shop"]}`), "Authorization: Bearer "+adminToken
	digest := fsm.DigestPrefix + strings.Repeat("a", 64)
	a.cluster.Must(fsm.PutArtifact{Artifact: fsm.Artifact{Digest: digest, Programs: map[string]string{"private-a": "", "private-b": ""}}, Sent: true})

	problem(t, a.do("POST", "/v1/groups/web/deploy", `{}`, token), http.StatusForbidden, fsm.Forbidden)
	problem(t, a.do("POST", deployShop, `{"template":{"artifact":"`+digest+`"}}`, token), http.StatusNotFound, fsm.NotFound)
	a.deploy(firstShop, http.StatusCreated, token)

	// With another team's template it may change the group, but may not even guess the template's values.
	want[fsm.Group](t, a.do("PATCH", "/v1/groups/shop", `{"template":"web"}`, admin), http.StatusOK)
	a.deploy(`{"group":{"minSize":2}}`, http.StatusOK, token)
	problem(t, a.do("POST", deployShop, `{"template":{"command":"`+a.shopRuns().Command+`"}}`, token), http.StatusForbidden, fsm.Forbidden)

	row, _ := a.cluster.State().Tokens.Get("ci")
	g, _ := a.cluster.State().Groups.Get("shop")
	foreign := fsm.Deploy{Template: &fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: "/x"}}, Group: fsm.PutGroup{Group: *g}}
	if _, err := a.cluster.Propose(fsm.WithActor(t.Context(), row.Actor()), foreign); fsm.KindOf(err) != fsm.Forbidden {
		t.Errorf("Apply wrote a template out of reach: %v", err)
	}
}
