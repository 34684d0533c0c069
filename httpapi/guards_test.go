package httpapi_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

const shopGroup = "/v1/groups/shop"

// emptyAPI serves an empty cluster.
func emptyAPI(t *testing.T) *api {
	c := httpapitest.New("n1")
	a := &api{t: t, cluster: c}
	c.Must(cookieKey(1))
	return a.start(httpapi.Config{Node: "n1", Cluster: c, Status: c.Status, Open: httpapitest.Open, WriteTimeout: patience})
}

// reviewed adds the hash of its plan to the body of an apply.
func (a *api) reviewed(body string, headers ...string) string {
	hash := want[fsm.Plan](a.t, a.do("POST", "/v1/plan", body, headers...), http.StatusOK).Hash
	return `{"plan":"` + hash + `",` + body[1:]
}

// applyOne sends one description to apply.
func (a *api) applyOne(kind, name, fields string, isReviewed bool, headers ...string) *httptest.ResponseRecorder {
	body := files(kind + " " + name + " " + fields)
	if isReviewed {
		body = a.reviewed(body, headers...)
	}
	return a.do("POST", "/v1/apply", body, headers...)
}

// rejections are the ways in which group shop gets back from version 2 to version 1.
var rejections = map[string]func(*api){
	"automatic": func(a *api) { a.advanceShop(fsm.RolloutRollingBack, fsm.RolloutRolledBack) },
	"under way": func(a *api) { a.advanceShop(fsm.RolloutRollingBack) },
	"by hand": func(a *api) {
		a.advanceShop(fsm.RolloutSucceeded)
		a.cluster.Must(fsm.RollBackGroup{Group: "shop"})
		a.advanceShop(fsm.RolloutSucceeded)
	},
}

func (a *api) beginSecondShop() {
	a.deploy(firstShop, http.StatusCreated)
	a.advanceShop(fsm.RolloutSucceeded)
	a.deploy(`{"template":{"environment":{"BAD":"1"}}}`, http.StatusOK)
}

func TestRejectedVersionReturnsOnlyByName(t *testing.T) {
	const (
		unnamed = `{"template":"shop","minSize":1,"maxSize":4}`
		named   = `{"template":"shop","version":2,"minSize":1,"maxSize":4}`
		newest  = client.HeaderFeatureLevel + ": 12"
	)
	ways := []struct {
		name            string
		send            func(*api) *httptest.ResponseRecorder
		status, version int
		warns           bool
	}{
		{"PUT", func(a *api) *httptest.ResponseRecorder { return a.do("PUT", shopGroup, unnamed) }, 200, 1, true},
		{"PUT of a new client", func(a *api) *httptest.ResponseRecorder { return a.do("PUT", shopGroup, unnamed, newest) }, 200, 1, true},
		{"PUT by name", func(a *api) *httptest.ResponseRecorder { return a.do("PUT", shopGroup, named) }, 200, 2, false},
		{"PATCH of a size", func(a *api) *httptest.ResponseRecorder { return a.do("PATCH", shopGroup, `{"maxSize":4}`) }, 200, 1, false},
		{"PATCH of the template", func(a *api) *httptest.ResponseRecorder { return a.do("PATCH", shopGroup, `{"template":"shop"}`) }, 409, 1, false},
		{"PATCH with null", func(a *api) *httptest.ResponseRecorder { return a.do("PATCH", shopGroup, `{"version":null}`) }, 409, 1, false},
		{"PATCH by name", func(a *api) *httptest.ResponseRecorder { return a.do("PATCH", shopGroup, `{"version":2}`) }, 200, 2, false},
		{"apply", func(a *api) *httptest.ResponseRecorder { return a.applyOne("group", "shop", unnamed, false, newest) }, 409, 1, false},
		{"apply by name", func(a *api) *httptest.ResponseRecorder { return a.applyOne("group", "shop", named, false) }, 200, 2, false},
		{"apply of a plan", func(a *api) *httptest.ResponseRecorder { return a.applyOne("group", "shop", unnamed, true) }, 200, 2, false},
		{"deploy of a size", func(a *api) *httptest.ResponseRecorder { return a.do("POST", deployShop, `{"group":{"maxSize":4}}`) }, 200, 1, false},
		{"deploy of the same", func(a *api) *httptest.ResponseRecorder {
			return a.do("POST", deployShop, `{"template":{"environment":{"BAD":"1"}}}`)
		}, 200, 2, false},
		{"PUT after a fix", func(a *api) *httptest.ResponseRecorder {
			a.do("PATCH", "/v1/templates/shop", `{"environment":{"BAD":"0"}}`)
			return a.do("PUT", shopGroup, unnamed)
		}, 200, 3, false},
	}

	for how, reject := range rejections {
		for _, way := range ways {
			a := emptyAPI(t)
			a.beginSecondShop()
			reject(a)

			w := way.send(a)
			version, warns := a.shopRuns().Version, w.Header().Get(client.HeaderWarning) != ""
			if w.Code != way.status || version != way.version || warns != way.warns {
				t.Errorf("rollback %s, %s: status %d, version %d, warning %t: %s", how, way.name, w.Code, version, warns, w.Body)
			}
		}
	}
}

func TestRejectionOutlastsRestarts(t *testing.T) {
	superseded := func(a *api) {
		a.cluster.Must(fsm.RestartGroup{Group: "shop"})
		a.cluster.Must(fsm.RollBackGroup{Group: "shop"})
		a.advanceShop(fsm.RolloutRolledBack)
	}
	for how, reject := range map[string]func(*api){"automatic": rejections["automatic"], "by hand": rejections["by hand"], "after a restart": superseded} {
		a := emptyAPI(t)
		a.beginSecondShop()
		reject(a)
		for range 25 {
			a.cluster.Must(fsm.RestartGroup{Group: "shop"})
			a.advanceShop(fsm.RolloutSucceeded)
		}

		if g := want[fsm.Group](t, a.do("PUT", shopGroup, `{"template":"shop","minSize":1,"maxSize":4}`), http.StatusOK); g.Version != 1 || g.MaxSize != 4 {
			t.Errorf("rollback %s: version %d, maxSize %d", how, g.Version, g.MaxSize)
		}
	}
}

func TestRollbackOvertakesAWrite(t *testing.T) {
	const unnamed, newest = `{"template":"shop","minSize":1,"maxSize":4}`, client.HeaderFeatureLevel + ": 12"
	for way, send := range map[string]func(*api){
		"PUT":   func(a *api) { a.do("PUT", shopGroup, unnamed, newest) },
		"PATCH": func(a *api) { a.do("PATCH", shopGroup, unnamed, newest) },
		"apply": func(a *api) { a.applyOne("group", "shop", unnamed, false, newest) },
	} {
		a := emptyAPI(t)
		a.beginSecondShop()
		a.cluster.Refuse = func(fsm.Command) error {
			a.cluster.Refuse = nil
			rejections["automatic"](a)
			return nil
		}

		send(a)
		if version := a.shopRuns().Version; version != 1 {
			t.Errorf("%s has brought back version %d", way, version)
		}
	}
}

func TestRejectedTemplateIsRefused(t *testing.T) {
	const other = `{"template":"other","minSize":1,"maxSize":1}`
	a := emptyAPI(t)
	a.deploy(firstShop, http.StatusCreated)
	a.advanceShop(fsm.RolloutSucceeded)
	want[fsm.Template](t, a.do("PUT", "/v1/templates/other", `{"command":"@sample"}`), http.StatusCreated)
	want[fsm.Group](t, a.do("PUT", shopGroup, other), http.StatusOK)
	rejections["automatic"](a)

	if p := problem(t, a.do("PUT", shopGroup, other), http.StatusConflict, fsm.Conflict); !strings.Contains(p.Hint, `"version": 1`) {
		t.Errorf("the hint is %q", p.Hint)
	}
}

// TestGuardsHoldOnEveryWay makes each guarded change by PUT, PATCH, apply and deploy.
func TestGuardsHoldOnEveryWay(t *testing.T) {
	const sizes = `"minSize":1,"maxSize":1`
	scoped := func(a *api) []string {
		a.cluster.Secure()
		return []string{a.makeToken(`{"name":"team","role":"deployer","groups":["shop","mine"]}`)}
	}

	for _, guard := range []struct {
		name                      string
		kind, whole, patch, merge string // merge is the body of a deploy
		headers                   func(*api) []string
		status                    int
	}{
		{name: "publishing", kind: "group", status: 409,
			whole: `{"template":"pg",` + sizes + `,"service":{}}`, patch: `{"service":{"internal":null}}`, merge: `{"group":{"service":{"internal":null}}}`},
		{name: "dropping a volume", kind: "group", status: 409,
			whole: `{"template":"plain",` + sizes + `,"service":{"internal":{}}}`, patch: `{"template":"plain"}`, merge: `{"template":{"volumes":null}}`},
		{name: "taking a volume", kind: "group", status: 403, headers: scoped,
			whole: `{"template":"mine",` + sizes + `,"service":{"internal":{}}}`, patch: `{"template":"mine"}`, merge: `{"template":{"args":["x"]}}`},
		{name: "undoing a reshard", kind: "keyspace", status: 422, whole: `{"owners":"shop","shards":4}`, patch: `{"shards":4}`},
	} {
		a := emptyAPI(t)
		for name, volumes := range map[string]string{"pg": `[{"name":"data"}]`, "mine": `[{"name":"data"}]`, "plain": "[]"} {
			want[fsm.Template](t, a.do("PUT", "/v1/templates/"+name, `{"command":"@sample","volumes":`+volumes+`}`), http.StatusCreated)
		}
		want[fsm.Group](t, a.do("PUT", shopGroup, `{"template":"pg",`+sizes+`,"service":{"internal":{}}}`), http.StatusCreated)
		want[fsm.Keyspace](t, a.do("PUT", "/v1/keyspaces/shop", `{"owners":"shop","shards":8}`), http.StatusCreated)
		var headers []string
		if guard.headers != nil {
			headers = guard.headers(a)
		}

		before, path := a.cluster.State().Revision(), "/v1/"+guard.kind+"s/shop"
		ways := map[string]*httptest.ResponseRecorder{
			"PUT":   a.do("PUT", path, guard.whole, headers...),
			"PATCH": a.do("PATCH", path, guard.patch, headers...),
			"apply": a.applyOne(guard.kind, "shop", guard.whole, false, headers...),
		}
		if guard.merge != "" {
			ways["deploy"] = a.do("POST", deployShop, guard.merge, headers...)
		}
		for way, w := range ways {
			if w.Code != guard.status || a.cluster.State().Revision() != before {
				t.Errorf("%s by %s: status %d: %s", guard.name, way, w.Code, w.Body)
			}
		}
	}
}

func TestApplyWithoutAPlanPublishesNothing(t *testing.T) {
	const public = `{"template":"shop","minSize":1,"maxSize":1,"service":{"listeners":[{"port":8080}]}}`
	a := emptyAPI(t)
	a.deploy(`{"template":{"command":"@sample"},"group":{"service":{"internal":{}}}}`, http.StatusCreated)

	problem(t, a.applyOne("group", "shop", public, false), http.StatusConflict, fsm.Conflict)
	want[fsm.Plan](t, a.applyOne("group", "shop", public, true), http.StatusOK)
}

func TestBoundsPreventLater500s(t *testing.T) {
	a := newAPI(t)
	for _, path := range []string{"/v1/audit?since=", "/v1/audit?until=", "/v1/activities?since=", "/v1/traffic?since="} {
		problem(t, a.do("GET", path+"1798514246770889", ""), http.StatusUnprocessableEntity, fsm.Invalid)
	}

	problem(t, a.do("PATCH", "/v1/templates/web", `{"pricePerHour":1e308}`), http.StatusUnprocessableEntity, fsm.Invalid)
	a.cluster.Must(fsm.PutTemplate{Template: fsm.Template{Name: "dear", Driver: "process", Command: "@sample", PricePerHour: 1e308}})
	want[fsm.Template](t, a.do("PATCH", "/v1/templates/dear", `{"args":["x"]}`), http.StatusOK)

	hosts := make([]string, 20_000)
	for k := range hosts {
		hosts[k] = fmt.Sprintf(`"H%d"`, k)
	}
	p := problem(t, a.do("PATCH", "/v1/groups/web", `{"service":{"hosts":[`+strings.Join(hosts, ",")+`]}}`), http.StatusUnprocessableEntity, fsm.Invalid)
	if len(p.Errors) != 1 {
		t.Errorf("the hosts beyond the limit were looked at: %d errors", len(p.Errors))
	}
}

func TestConditionalAction(t *testing.T) {
	a := emptyAPI(t)
	tag := fmt.Sprintf(`If-Match: "%d"`, a.deploy(`{"template":{"command":"@sample"},"group":{"maxSize":5}}`, http.StatusCreated).Group.Revision)
	scale := func(key string) *httptest.ResponseRecorder {
		return a.do("POST", shopGroup+"/scale", `{"desired":3}`, tag, "Idempotency-Key: "+key)
	}

	first := want[fsm.Group](t, scale("a"), http.StatusOK)
	if retry := want[fsm.Group](t, scale("a"), http.StatusOK); retry.Revision != first.Revision {
		t.Errorf("the retry has revision %d, not %d", retry.Revision, first.Revision)
	}
	problem(t, scale("b"), http.StatusPreconditionFailed, fsm.StaleRevision)
	problem(t, a.do("POST", "/v1/groups/none/retry", "", tag), http.StatusNotFound, fsm.NotFound)
}

func TestApplyWithoutAPlanDeletesNoBackups(t *testing.T) {
	const fewer = `{"at":"0 4 * * *","dir":"backups","keep":1}`
	f := newFixture(t, "apply")
	problem(t, f.applyOne("backup-schedule", "nightly", fewer, false), http.StatusConflict, fsm.Conflict)
	want[fsm.Plan](t, f.applyOne("backup-schedule", "nightly", fewer, true), http.StatusOK)
}

func TestTokenCannotMountADetachedVolume(t *testing.T) {
	a := emptyAPI(t)
	a.cluster.Secure()
	want[fsm.Template](t, a.do("PUT", "/v1/templates/pg", `{"command":"@sample","volumes":[{"name":"data"}]}`), http.StatusCreated)
	want[fsm.Template](t, a.do("PUT", "/v1/templates/mine", `{"command":"@sample"}`), http.StatusCreated)
	token := a.makeToken(`{"name":"team","role":"deployer","groups":["db","mine"]}`)
	want[fsm.Group](t, a.do("PUT", "/v1/groups/db", `{"template":"pg","minSize":1,"maxSize":1}`), http.StatusCreated)
	want[fsm.Group](t, a.do("PATCH", "/v1/groups/db?changeVolumes=true", `{"template":"mine"}`), http.StatusOK)

	want[client.Deployment](t, a.do("POST", "/v1/groups/db/deploy", `{"template":{"args":["x"]}}`, token), http.StatusOK)
	problem(t, a.do("POST", "/v1/groups/db/deploy", `{"template":{"volumes":[{"name":"data"}]}}`, token), http.StatusForbidden, fsm.Forbidden)
}
