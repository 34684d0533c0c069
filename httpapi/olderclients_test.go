package httpapi_test

import (
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

const (
	asFirstCLI  = "User-Agent: paceline-cli/63a52cb"
	asSecondCLI = "User-Agent: paceline-cli/97b98e1"
	asCurl      = "User-Agent: curl/8.5.0"

	plainGroup = `{"template":"web","minSize":1,"maxSize":7}`
)

func TestLevelOfAClient(t *testing.T) {
	a := newAPI(t)
	for who, kept := range map[string]string{
		asFirstCLI: "1 5", "User-Agent: paceline-cli/0.1.0": "1 5", atLevel(7): "1 5",
		asSecondCLI: "0 5", asSecondCLI + "5-dirty": "0 5", "User-Agent: paceline-cli/v0.2.0": "0 5", atLevel(8): "0 5",
		asCurl: "0 0", "User-Agent: paceline-cli/dev": "0 0", "User-Agent: paceline-cli/ff4a4425": "0 0", atLevel(11): "0 0", atLevel(99): "0 0",
	} {
		want[any](t, a.do("PATCH", "/v1/groups/web", `{"update":{"maxUnavailable":1},"priority":5}`), 200)
		g := want[fsm.Group](t, a.do("PUT", "/v1/groups/web", plainGroup, who), 200)
		if got := fmt.Sprint(g.Update.MaxUnavailable, g.Priority); got != kept || g.MaxSize != 7 || g.Desired != 3 {
			t.Errorf("%s keeps %s, want %s: %+v", who, got, kept, g)
		}
	}

	for _, bad := range []string{"", "0", "-1", "new", "10, 11"} {
		problem(t, a.do("PUT", "/v1/groups/web", plainGroup, atLevel(bad)), 422, fsm.Invalid)
	}
}

func TestGoClientSendsItsLevel(t *testing.T) {
	a := newAPI(t)
	server := httptest.NewServer(a.server)
	defer server.Close()
	c, err := client.New(client.Config{Endpoints: []string{server.URL}, UserAgent: "paceline-cli/97b98e1"})
	must(t, err)
	defer c.Close()

	g := want[fsm.Group](t, a.do("PATCH", "/v1/groups/web", `{"priority":5}`), 200)
	g.Priority = 0
	after, err := c.PutGroup(t.Context(), g)
	if err != nil || after.Priority != 0 {
		t.Errorf("it cannot remove a field that it knows: %+v, %v", after, err)
	}
}

func TestWhatAnOlderClientRemoves(t *testing.T) {
	const (
		group   = `"template":"shop","minSize":1,"maxSize":9`
		process = `"driver":"process","command":"@sample"`
		step    = `"metric":"cpu","operator":"greater","threshold":5,"direction":"up","adjustment":1`
	)
	for _, c := range []struct{ name, who, path, fields, has, lacks string }{
		{"null", asSecondCLI, "groups/shop", group + `,"priority":null`, "watch", "priority"},
		{"a public service", asSecondCLI, "groups/shop", group, "priority", "service"},
		{"known fields of a section", asSecondCLI, "groups/shop", group, "watch", "maxSurge"},
		{"no internal service", asSecondCLI, "groups/db", `"template":"web","minSize":1,"maxSize":1`, "internal", "hosts"},
		{"a check", asSecondCLI, "templates/shop", process, "drain", "healthCheck"},
		{"the type of a check", asSecondCLI, "templates/shop", process + `,"healthCheck":{"type":"tcp"}`, "links", "shop.test"},
		{"a tag", asSecondCLI, "templates/box", `"image":"a.test/box:2"`, "registrySecret", "sha256"},
		{"a registry", asSecondCLI, "templates/box", `"image":"b.test/box:2"`, "containerPort", "registrySecret"},
		{"a container", asSecondCLI, "templates/box", process + `,"volumes":[],"backup":null`, "process", "containerPort"},
		{"an element", asSecondCLI, "templates/box", `"image":"a.test/box:2","volumes":[{"name":"b"}]`, `"/b"`, `"/a"`},
		{"the type of a policy", asFirstCLI, "groups/shop/policies/b", step, "greater", "formula"},
	} {
		w := newWithSamples(t).do("PUT", "/v1/"+c.path, "{"+c.fields+"}", asAdmin, c.who)
		if got := w.Body.String(); w.Code != 200 || !strings.Contains(got, c.has) || strings.Contains(got, c.lacks) {
			t.Errorf("%s: want %s and no %s: %s", c.name, c.has, c.lacks, got)
		}
	}
}

func TestRefusalsOfAnOlderClient(t *testing.T) {
	a := newWithSamples(t)
	before := a.cluster.State().Digest()
	put := func(body string, headers ...string) *httptest.ResponseRecorder {
		return a.do("PUT", "/v1/groups/db", body, append(headers, asAdmin, asSecondCLI)...)
	}

	for _, bad := range []string{
		`null`, `[]`, `{`, plainGroup + `{}`, `{"template":"web","template":"web"}`, `{"template":"web","typo":1}`,
		`{"template":"web","service":[]}`, `{"template":{},"service":{"listeners":[null,{"port":[]}]}}`,
	} {
		problem(t, put(bad), 422, fsm.Invalid)
	}
	problem(t, put(plainGroup, `If-Match: "1"`), 412, fsm.StaleRevision)
	problem(t, put(plainGroup, "If-None-Match: *"), 412, fsm.StaleRevision)
	problem(t, a.do("PUT", "/v1/groups/none", plainGroup, asAdmin, asSecondCLI, "If-Match: *"), 412, fsm.StaleRevision)

	p := problem(t, put(`{"template":"web","service":{"hosts":["db.example.com"]}}`), 422, fsm.Invalid)
	if !strings.Contains(p.Hint, "service.internal") {
		t.Errorf("the kept field is not named: %+v", p)
	}
	if a.cluster.State().Digest() != before {
		t.Error("a refused write has changed the state")
	}
}

func TestKeptFieldsAreAuthorizedAsInAPatch(t *testing.T) {
	a := newWithSamples(t)
	body := `{"driver":"docker","image":"a.test/other:1","securityGroups":[]}`
	for k, c := range []struct {
		groups string
		status int
	}{{`"box"`, 403}, {`"box","key"`, 200}} {
		token := a.makeToken(fmt.Sprintf(`{"name":"ci%d","role":"deployer","groups":[%s]}`, k, c.groups))
		want[any](t, a.do("PUT", "/v1/templates/box", body, token, asSecondCLI), c.status)
		want[any](t, a.do("PATCH", "/v1/templates/box", body, token), c.status)
	}
}

func TestOlderClientStartsFromTheRightVersion(t *testing.T) {
	const second = `{"stop":{"drain":null,"signalAll":true}}`
	stored := func(a *api) { want[any](t, a.do("PATCH", "/v1/templates/shop", second), 200) }
	rejected := func(a *api) {
		a.deploy(`{"template":`+second+`}`, 200)
		a.advanceShop(fsm.RolloutRollingBack, fsm.RolloutRolledBack)
	}
	rejectedPlain := func(a *api) {
		a.deploy(`{"template":{"stop":null}}`, 200)
		a.advanceShop(fsm.RolloutRollingBack, fsm.RolloutRolledBack)
	}
	deployed := func(a *api) {
		a.deploy(`{"template":`+second+`}`, 200)
		a.advanceShop(fsm.RolloutSucceeded)
	}
	undone := func(a *api) {
		deployed(a)
		a.cluster.Must(fsm.RollBackGroup{Group: "shop"})
	}

	for _, c := range []struct {
		name       string
		addSecond  func(*api)
		hasTag     bool
		sent, from int
	}{
		{"not deployed yet", stored, false, 0, 2},
		{"the deploy of 0.2.0", stored, true, 1, 1},
		{"an old file", deployed, false, 1, 2},
		{"rejected", rejected, false, 0, 1},
		{"rejected, without newer fields", rejectedPlain, false, 0, 1},
		{"rejected and edited", rejected, true, 2, 2},
		{"rejected and edited without an ETag", rejected, false, 2, 2},
		{"rolled back by hand", undone, false, 0, 1},
	} {
		a := newAPI(t)
		a.deploy(`{"template":{"command":"@sample","stop":{"drain":"7s"}}}`, 201)
		a.advanceShop(fsm.RolloutSucceeded)
		c.addSecond(a)

		headers := []string{asSecondCLI}
		if c.hasTag {
			headers = append(headers, "If-Match: "+a.do("GET", "/v1/templates/shop", "").Header().Get("ETag"))
		}
		body := fmt.Sprintf(`{"driver":"process","command":"@sample","args":["3"],"version":%d}`, c.sent)
		stop := want[fsm.Template](t, a.do("PUT", "/v1/templates/shop", body, headers...), 200).Stop
		if stop == nil || (stop.Drain != 0) != (c.from == 1) || stop.SignalAll != (c.from == 2) {
			t.Errorf("%s: %+v is not from v%d", c.name, stop, c.from)
		}
	}
}

// TestOlderClientIsOvertaken lets another client set a newer field just before the write, at a node that is behind.
func TestOlderClientIsOvertaken(t *testing.T) {
	for _, c := range []struct{ group, method, path, body string }{
		{"web", "PUT", "/v1/groups/web", plainGroup},
		{"new", "PUT", "/v1/groups/new", plainGroup},
		{"web", "POST", "/v1/apply", files("group web " + plainGroup)},
		{"new", "POST", "/v1/apply", files("group new " + plainGroup)},
		{"same", "POST", "/v1/apply", files("group same " + plainGroup)},
	} {
		a, b, _ := newLagging(t)
		withKey(a)
		want[any](t, a.do("PUT", "/v1/groups/same", plainGroup), 201)
		other := fsm.PutGroup{Group: fsm.Group{Name: c.group, Template: "web", MaxSize: 3, Priority: 5}}
		a.cluster.Refuse = func(fsm.Command) error {
			a.cluster.Refuse = nil
			a.cluster.Must(other)
			return nil
		}

		for _, maxSize := range []int{7, 3} { // the retry changes nothing
			want[any](t, b.do(c.method, c.path, c.body, asSecondCLI, "Idempotency-Key: k"), 200)
			if g, _ := a.cluster.State().Groups.Get(c.group); g.Priority != 5 || g.MaxSize != maxSize {
				t.Errorf("%s, want maxSize %d: %+v", c.path, maxSize, g)
			}
			a.cluster.Must(other)
		}
	}
}

func TestOlderClientWithNothingToKeepNeedsNoStrongRead(t *testing.T) {
	a := newAPI(t)
	for k, status := range []int{201, 200} {
		body := fmt.Sprintf(`{"command":"@sample","args":["%d"]}`, k)
		want[any](t, a.do("PUT", "/v1/templates/new", body, asCurl), status)
	}
	if slices.Contains(a.cluster.Calls(), "strong") {
		t.Errorf("calls: %v", a.cluster.Calls())
	}
}

// TestOlderClientAtANodeThatIsBehind writes to a node whose own state has nothing to keep.
func TestOlderClientAtANodeThatIsBehind(t *testing.T) {
	const (
		plain      = `{"command":"@sample"}`
		newer      = `{"command":"@sample","stop":{"signalAll":true}}`
		withArgs   = `{"command":"@sample","args":["x"]}`
		withVolume = `{"command":"@sample","volumes":[{"name":"data"}]}`
	)
	for _, c := range []struct{ name, known, missed, sent, kept string }{
		{"created", "", newer, withArgs, `"signalAll":true`},
		{"changed", plain, newer, withArgs, `"signalAll":true`},
		{"changed without a newer field", plain, withArgs, `{"command":"@sample","args":["y"]}`, `"args":["y"]`},
		{"valid only with the kept field", plain, withVolume, `{"command":"@sample","backup":{"dump":["/dump"],"restore":["/load"]}}`, `"name":"data"`},
	} {
		a, b, lag := newLagging(t)
		withKey(a)
		if c.known != "" {
			want[any](t, a.do("PUT", "/v1/templates/shop", c.known), 201)
		}
		lag.catchUp()
		if w := a.do("PUT", "/v1/templates/shop", c.missed); w.Code >= 300 {
			t.Fatalf("%s: %s", c.name, w.Body)
		}

		w := b.do("PUT", "/v1/templates/shop", c.sent, asSecondCLI, "Idempotency-Key: k")
		if w.Code != 200 || !strings.Contains(w.Body.String(), c.kept) {
			t.Errorf("%s: %d %s", c.name, w.Code, w.Body)
		}
	}
}

func TestPlanOfAnOlderClient(t *testing.T) {
	a := withKey(newAPI(t))
	want[any](t, a.do("PUT", "/v1/groups/web/crons/sweep", `{"at":"0 3 * * *","command":["@sample"]}`), 201)
	want[any](t, a.do("PATCH", "/v1/groups/web", `{"priority":5}`), 200)
	lines := []string{templateLine("web", ""), "group web " + plainGroup, "prune"}
	plan := func() fsm.Plan { return want[fsm.Plan](t, a.do("POST", "/v1/plan", files(lines...), asSecondCLI), 200) }
	apply := func(p fsm.Plan, status int) {
		want[any](t, a.do("POST", "/v1/apply", files(append(lines, "plan "+p.Hash)...), asSecondCLI), status)
	}

	reviewed := plan()
	if text := jsonText(reviewed); !strings.Contains(text, "newer than this client (priority)") {
		t.Errorf("the plan does not say what it keeps: %s", text)
	}
	want[any](t, a.do("PATCH", "/v1/groups/web", `{"priority":6}`), 200)
	apply(reviewed, 409)

	apply(plan(), 200)
	if s := a.cluster.State(); s.Crons.Len() != 1 || s.Policies.Len() != 0 {
		t.Errorf("pruning has left %d crons and %d policies", s.Crons.Len(), s.Policies.Len())
	}
}

// The audit log has the refusals of the commands that were proposed.
func TestForbiddenApplyOfAnOlderClientIsProposed(t *testing.T) {
	a := newWithSamples(t)
	token := a.makeToken(`{"name":"ci","role":"deployer","groups":["box"]}`)
	body := files(`template box {"image":"a.test/other:1"}`)

	problem(t, a.do("POST", "/v1/apply", body, token, asSecondCLI, "Idempotency-Key: k"), 403, fsm.Forbidden)
	if !a.cluster.State().Requests.Has("k") {
		t.Error("the refusal is not in the log")
	}
}

func TestOlderClientRepeatsARejectedApply(t *testing.T) {
	a := withKey(newAPI(t))
	a.deploy(`{"template":{"command":"@sample","stop":{"drain":"7s"}}}`, 201)
	a.advanceShop(fsm.RolloutSucceeded)
	body := files(templateLine("shop", `,"args":["bad"]`), groupLine("shop", "shop", 1, ""))

	for _, isRetry := range []bool{false, true, true} {
		plan := want[fsm.Plan](t, a.do("POST", "/v1/apply", a.reviewed(body, asSecondCLI), asSecondCLI), 200)
		newest, _ := a.cluster.State().Templates.Get("shop")
		if plan.Items[1].Retries != isRetry || newest.Version != 2 || newest.Stop == nil {
			t.Fatalf("%s has left %+v", jsonText(plan), newest)
		}
		a.advanceShop(fsm.RolloutRollingBack, fsm.RolloutRolledBack)
	}
}

func TestOlderClientWritesDuringAReshard(t *testing.T) {
	a := withKey(newAPI(t))
	want[any](t, a.do("PUT", "/v1/keyspaces/orders", `{"shards":64,"quotaMiB":9}`), 201)
	before := want[fsm.Keyspace](t, a.do("POST", "/v1/keyspaces/orders/reshard", `{"shards":16}`), 200)

	for _, c := range []struct {
		method, path, body string
		frozen             bool
	}{
		{"PUT", "/v1/keyspaces/orders", `{"shards":64,"frozen":true}`, true},
		{"POST", "/v1/apply", files(`keyspace orders {"shards":64}`), false},
		{"POST", "/v1/apply", files(`keyspace orders {"shards":16,"frozen":true}`), true},
	} {
		want[any](t, a.do(c.method, c.path, c.body, asSecondCLI), 200)
		k, _ := a.cluster.State().Keyspaces.Get("orders")
		if k.Frozen != c.frozen || k.QuotaMiB != 9 || !k.IsResharding() || jsonText(k.Reshard) != jsonText(before.Reshard) {
			t.Errorf("%s has left %+v", c.body, k)
		}
	}
}
