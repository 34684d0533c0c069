package httpapi_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// files makes a request of lines such as "group web {…}", "delete group web", "prune" and "plan HASH".
func files(lines ...string) string {
	var req client.ApplyRequest
	for _, line := range lines {
		switch w := strings.SplitN(line, " ", 3); w[0] {
		case "prune":
			req.Prune = true
		case "plan":
			req.Plan = w[1]
		case "delete":
			req.Delete = append(req.Delete, fsm.Ref{Kind: w[1], Name: w[2]})
		default:
			req.Items = append(req.Items, client.Description{Kind: w[0], Name: w[1], Fields: json.RawMessage(w[2])})
		}
	}
	raw, _ := json.Marshal(req)
	return string(raw)
}

func templateLine(name, more string) string {
	return fmt.Sprintf(`template %s {"driver":"process","command":"@sample"%s}`, name, more)
}

func groupLine(name, template string, maxSize int, more string) string {
	return fmt.Sprintf(`group %s {"template":%q,"minSize":1,"maxSize":%d%s}`, name, template, maxSize, more)
}

func stepLine(name, operator, direction string, threshold int) string {
	return fmt.Sprintf(`policy %s {"metric":"cpu","operator":%q,"direction":%q,"threshold":%d,"adjustment":1}`, name, operator, direction, threshold)
}

func cookieKey(id uint8) fsm.Command {
	return fsm.OnSessions(affinity.RotateSessionKeys{ID: id, Secret: bytes.Repeat([]byte{id}, 16)})
}

func withKey(a *api) *api {
	a.cluster.Must(cookieKey(1))
	return a
}

func (a *api) plan(lines ...string) string {
	a.t.Helper()
	return "plan " + want[fsm.Plan](a.t, a.do("POST", "/v1/plan", files(lines...)), 200).Hash
}

// apply checks the status of an apply, and that a refused one leaves no trace.
func (a *api) apply(status int, lines ...string) {
	a.t.Helper()
	before := a.cluster.State().Digest()
	want[any](a.t, a.do("POST", "/v1/apply", files(lines...)), status)
	if status != 200 && a.cluster.State().Digest() != before {
		a.t.Error("a refused apply has changed the state")
	}
}

func TestStateMovesOnAfterPlan(t *testing.T) {
	type lines = []string
	type moves = []fsm.Command
	keyspace := func(name string) fsm.Command { return fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: name, Shards: 16}} }
	password := fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: fsm.SampleCommand, Environment: map[string]string{"P": "b"}}}
	web, next := groupLine("web", "web", 3, `,"desired":1`), templateLine("web", `,"environment":{"P":"a"}`)
	for name, c := range map[string]struct {
		files  lines
		moves  moves
		status int
	}{
		"the size moves":                 {lines{web, next}, moves{fsm.SetDesired{Group: "web", To: 5}}, 200},
		"a pruned group's size moves":    {lines{"delete group web"}, moves{fsm.SetDesired{Group: "web", To: 5}}, 200},
		"something else changes":         {lines{web}, moves{keyspace("other")}, 200},
		"the key is rotated":             {lines{web}, moves{cookieKey(2)}, 200},
		"the hash needs its key":         {lines{web}, moves{cookieKey(2), cookieKey(3), cookieKey(4)}, 409},
		"a colleague was faster":         {lines{next}, moves{password}, 409},
		"the group would now roll out":   {lines{web}, moves{password}, 409},
		"another rollout would be ended": {lines{web, next}, moves{fsm.RestartGroup{Group: "web"}}, 409},
		"prune would delete more":        {lines{web, "prune"}, moves{keyspace("other")}, 409},
		"the keyspace is a new one":      {lines{web, "prune"}, moves{fsm.DeleteKeyspace{Keyspace: "k"}, keyspace("k")}, 409},
	} {
		t.Run(name, func(t *testing.T) {
			a := withKey(newAPI(t))
			a.cluster.Must(keyspace("k"))
			plan := a.plan(c.files...)
			a.cluster.Must(c.moves...)
			a.apply(c.status, append(c.files, plan)...)
		})
	}
}

func TestPlanCoversHiddenValuesAndImages(t *testing.T) {
	r := &registry{digest: "a"}
	a := withKey(newAPI(t, func(c *httpapi.Config) { c.Images = r }))
	const shop = `template shop {"image":"shop:1","environment":{"P":"hunter2"}}`
	if got := a.do("POST", "/v1/plan", files(shop)).Body.String(); strings.Contains(got, "hunter2") {
		t.Error(got)
	}
	plan := a.plan(shop)
	a.apply(409, strings.Replace(shop, "hunter2", "other", 1), plan)
	r.digest = "b"
	a.apply(409, shop, plan)
	r.digest = "a"
	a.apply(200, shop, plan)
}

func TestApplyJudgesTheResult(t *testing.T) {
	a := withKey(newAPI(t))
	routed := func(name, host string) string { return groupLine(name, "web", 1, `,"service":{"hosts":["`+host+`"]}`) }
	a.apply(200, routed("a", "x"), routed("b", "y"))
	want[any](t, a.do("POST", "/v1/apply", a.reviewed(files(routed("a", "y"), routed("b", "x")))), 200)
	problem(t, a.do("POST", "/v1/plan", files(routed("a", "x"), routed("b", "x"))), 409, fsm.Conflict)
	problem(t, a.do("POST", "/v1/plan", files(routed("a", "x"))), 409, fsm.Conflict)
	a.apply(200, stepLine("web/busy", "greater", "up", 10), stepLine("web/idle", "less", "down", 5))
	a.apply(422, stepLine("web/busy", "greater", "up", 1), stepLine("web/idle", "less", "down", 5))
	const day = `policy web/day {"type":"schedule","schedule":{"cron":"0 8 * * *","duration":"1h","floor":5}}`
	a.apply(200, day, `keyspace k {"owners":"a"}`)
	a.apply(422, day, groupLine("web", "web", 4, ""))
	a.apply(409, day, "delete group web")
	a.apply(409, "delete group a")
	a.apply(422, `keyspace k {"owners":"web"}`)
	a.apply(422, day, "prune")
	a.apply(422, "prune", "plan x")
	a.apply(422, "delete Keyspace k")
	a.apply(422, "group x null")
	a.apply(422, "group x [1]")
	a.apply(422, templateLine("x", `,"environment":{"LD_PRELOAD":"x"}`))
	a.apply(413, slices.Repeat([]string{day}, fsm.MaxApplied+1)...)
	a.apply(200, "delete group a", "delete keyspace k", groupLine("web", "web", 4, `,"desired":1`))
	if g, _ := a.cluster.State().Groups.Get("web"); g.Desired != 3 {
		t.Errorf("the size was put back to %d", g.Desired)
	}
	// The policy no longer fits its group, but the export changes nothing.
	if p := want[fsm.Plan](t, a.do("POST", "/v1/plan", a.do("GET", "/v1/export", "").Body.String()), 200); p.Hash != "" {
		t.Errorf("%+v", p)
	}
}

func TestApplyChecksEachItem(t *testing.T) {
	a := withKey(newClosed(t))
	shop, operator := a.makeToken(`{"name":"shop","role":"deployer","groups":["shop*"]}`), "Authorization: Bearer "+operatorToken
	own := templateLine("shop", "")
	want[any](t, a.do("POST", "/v1/apply", files(own, "keyspace shop {}"), shop), 200)
	a.cluster.Group("site", &fsm.Service{})
	for _, c := range []struct {
		token, line string
		plan, apply int
	}{
		{shop, templateLine("web", ""), 403, 403},
		{shop, templateLine("shop", `,"name":"web"`), 422, 422},
		{shop, templateLine("shop/../web", ""), 403, 403},
		{shop, templateLine("shop", `,"secrets":{"P":{"secret":"web"}}`), 403, 403},
		{shop, groupLine("shop", "web", 1, ""), 403, 403},
		{shop, groupLine("shop", "shop", 1, `,"service":{"pathPrefix":"/login"}`), 403, 403},
		{shop, stepLine("web/shop", "greater", "up", 90), 403, 403},
		{shop, `keyspace shop2 {"owners":"web"}`, 403, 403},
		{shop, "delete group web", 403, 403},
		{shop, "delete keyspace shop", 200, 403},
		{operator, templateLine("new", ""), 200, 403},
		{operator, "delete group web", 200, 403},
		{operator, "delete policy web/busy", 200, 200},
	} {
		plan, apply := a.do("POST", "/v1/plan", files(c.line), c.token), a.do("POST", "/v1/apply", files(c.line), c.token)
		if plan.Code != c.plan || apply.Code != c.apply {
			t.Errorf("%s: plan %d, apply %d: %s", c.line, plan.Code, apply.Code, apply.Body)
		}
	}
	p := want[fsm.Plan](t, a.do("POST", "/v1/plan", files(own, "prune"), shop), 200)
	if len(p.Items) != 2 {
		t.Errorf("prune reaches too far: %+v", p)
	}
	problem(t, a.do("POST", "/v1/apply", files(own, "prune", "plan "+p.Hash), shop), 403, fsm.Forbidden)
}

func TestRepeatedApplyDeletesOnce(t *testing.T) {
	a := withKey(newAPI(t))
	for range 2 {
		a.apply(200, "keyspace k {}")
		want[any](t, a.do("POST", "/v1/apply", files("delete keyspace k"), "Idempotency-Key: once"), 200)
	}
	if !a.cluster.State().Keyspaces.Has("k") {
		t.Error("the retry has deleted a new keyspace")
	}
}

func TestPlanKnowsWhatWasTakenBack(t *testing.T) {
	version := func(arg string) []string {
		return []string{templateLine("shop", `,"args":["`+arg+`"]`), groupLine("shop", "shop", 1, "")}
	}
	for history, retries := range map[string]bool{
		"back":                           true,
		"back restart":                   true,
		"back rolled_back restart":       true,
		"back rolled_back fix succeeded": true,
		"succeeded back":                 true,
		"succeeded back restart":         true,
		"fix":                            false,
		"succeeded fix succeeded":        false,
		"back bad succeeded fix":         false,
	} {
		a := withKey(newAPI(t))
		for step := range strings.FieldsSeq("good succeeded bad " + history) {
			switch step {
			case "good", "bad", "fix":
				want[fsm.Plan](t, a.do("POST", "/v1/apply", a.reviewed(files(version(step)...))), 200)
			case "back":
				a.cluster.Must(fsm.RollBackGroup{Group: "shop"})
			case "restart":
				a.cluster.Must(fsm.RestartGroup{Group: "shop"})
			default:
				a.cluster.Must(fsm.AdvanceRollout{Group: "shop", Term: fsmtest.Term, Revision: fsm.AnyRevision, State: fsm.RolloutState(step)})
			}
		}
		if got := a.do("POST", "/v1/plan", files(version("bad")...)).Body.String(); strings.Contains(got, "was rolled back") != retries {
			t.Errorf("%s: %s", history, got)
		}
	}
}

func TestShadowPolicyLeavesTheSizeToTheFiles(t *testing.T) {
	a := withKey(newAPI(t))
	for _, c := range []struct {
		mode          string
		desired, want int
	}{{"shadow", 2, 2}, {"shadow", 3, 3}, {"on", 4, 3}, {"off", 4, 3}, {"shadow", 4, 4}} {
		a.apply(200, groupLine("shop", "web", 5, fmt.Sprint(`,"desired":`, c.desired)), `policy shop/p {"type":"target","metric":"cpu","target":50,"mode":"`+c.mode+`"}`)
		if g, _ := a.cluster.State().Groups.Get("shop"); g.Desired != c.want {
			t.Errorf("%+v: the size is %d", c, g.Desired)
		}
	}
	if got := a.do("GET", "/v1/export", "").Body.String(); !strings.Contains(got, `"desired":4`) {
		t.Errorf("the export has lost the size: %s", got)
	}
}
