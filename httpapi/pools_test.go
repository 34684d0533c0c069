package httpapi_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
)

const (
	poolFields   = `{"provider":"command","max":5,"resources":{"cpu":4,"memoryMiB":8192}}`
	providerText = "the key canary-3f9a is not valid"
	asViewer     = "Authorization: Bearer " + viewerToken
)

var workersPool = fsm.NodePool{Name: "workers", Provider: "command", Max: 5, Resources: fsm.Resources{CPU: 4, MemoryMiB: 8192}}

// newPooled is an API with tokens and the pool "workers". Of its two machines, the first has failed and the second is on its way.
func newPooled(t *testing.T) (a *api, ids []string) {
	a = withKey(newAPI(t, func(c *httpapi.Config) { c.TokenFile = tokenFile(t, goodTokens) }))
	a.cluster.Secure()
	want[any](t, a.do("PUT", "/v1/pools/workers", poolFields, asAdmin), 201)

	ids = a.cluster.RequestMachines("workers", 2, "2 instances of web lack capacity")
	a.cluster.FailMachine(ids[0], providerText)
	a.cluster.RecordPoolStatus(fsm.RecordNodePoolStatus{Pool: "workers", ProviderError: providerText})
	return a, ids
}

func TestOnlyAdminsSeeWhatAProviderPrints(t *testing.T) {
	a, ids := newPooled(t)
	real := strings.NewReplacer("{pool}", "workers", "{machine}", ids[0], "{node}", ids[0], "{group}", "web")

	for _, token := range []string{viewerToken, deployerToken} {
		for _, r := range httpapi.Routes() {
			if r.Method != "GET" && !strings.HasPrefix(r.Path, "/v1/pools") {
				continue
			}
			if w := a.do(r.Method, real.Replace(r.Path), "", "Authorization: Bearer "+token); strings.Contains(w.Body.String(), providerText) {
				t.Errorf("%s shows it to %s: %s", r.ID, token, w.Body)
			}
		}
	}

	// The admin comes last: hiding must not have changed the state's rows.
	for _, c := range []struct{ token, text string }{{asViewer, client.HiddenProviderError}, {asAdmin, providerText}} {
		for _, path := range []string{"/v1/pools", "/v1/pools/workers"} {
			if got := a.do("GET", path, "", c.token).Body.String(); strings.Count(got, c.text) != 3 {
				t.Errorf("%s lacks %q for the pool, the zone or the machine: %s", path, c.text, got)
			}
		}
	}
}

func TestPoolEvents(t *testing.T) {
	a, _ := newPooled(t)
	for _, patch := range []string{`{"suspended":true}`, `{"suspended":false}`, `{"max":6}`} {
		want[any](t, a.do("PATCH", "/v1/pools/workers", patch, asAdmin), 200)
	}
	want[any](t, a.do("DELETE", "/v1/pools/workers", "", asAdmin), 204)
	want[any](t, a.do("POST", "/v1/pools/workers/undelete", "", asAdmin), 204)

	var types []string
	for _, set := range a.cluster.Changes() {
		for _, e := range httpapi.EventsOf(set) {
			if strings.Contains(e.Message, providerText) {
				t.Errorf("viewers read %+v", e)
			}
			if e.Pool == "workers" {
				types = append(types, e.Type)
			}
		}
	}

	const all = "[pool.created machine.requested machine.requested pool.scaled machine.deleting pool.suspended pool.resumed pool.updated pool.deleted pool.undeleted]"
	if got := fmt.Sprint(types); got != all {
		t.Errorf("got %s", got)
	}
}

func TestStatusShowsMachinesThatComeAndGo(t *testing.T) {
	a, ids := newPooled(t)
	st := want[client.Status](t, a.do("GET", "/v1/status", "", asViewer), 200)

	if len(st.Pools) != 1 || st.Pools[0].Counts != (client.PoolCounts{Joining: 1, Leaving: 1}) {
		t.Errorf("pools: %+v", st.Pools)
	}
	for k, state := range []string{client.NodeLeaving, client.NodeJoining} {
		isIt := func(n client.NodeSummary) bool { return n.Name == ids[k] && n.State == state && n.Pool == "workers" }
		if !slices.ContainsFunc(st.Nodes, isIt) {
			t.Errorf("%s is not %s in %+v", ids[k], state, st.Nodes)
		}
	}

	const metric = `paceline_pool_machines{pool="workers",state="joining"} 1`
	if !strings.Contains(a.do("GET", "/metrics", "", asViewer).Body.String(), metric) {
		t.Errorf("no %s", metric)
	}
}

func TestWritesOfPools(t *testing.T) {
	a, ids := newPooled(t)

	p := problem(t, a.do("PUT", "/v1/pools/other", `{"provider":"command","resources":{"cpu":1,"memoryMiB":1}}`, asAdmin), 422, fsm.Invalid)
	if !slices.Equal(fieldsOf(p), []string{"max"}) {
		t.Errorf("without max: %+v", p)
	}
	problem(t, a.do("PATCH", "/v1/pools/workers", `{"min":6}`, asAdmin), 422, fsm.Invalid)
	problem(t, a.do("DELETE", "/v1/pools/workers", "", asAdmin, `If-Match: "1"`), 412, fsm.StaleRevision)

	// What a viewer has read of the status is not written back.
	read, err := json.Marshal(want[client.Pool](t, a.do("GET", "/v1/pools/workers", "", asViewer), 200).NodePool)
	must(t, err)
	if got := want[fsm.NodePool](t, a.do("PUT", "/v1/pools/workers", string(read), asAdmin), 200); got.Status.ProviderError != providerText {
		t.Errorf("status: %+v", got.Status)
	}

	problem(t, a.do("POST", "/v1/pools/other/machines/"+ids[1]+"/discard", "", asAdmin), 404, fsm.NotFound)
	want[any](t, a.do("POST", "/v1/pools/workers/machines/"+ids[1]+"/discard", "", asAdmin), 204)
	if m, _ := a.cluster.State().PoolMachines.Get(ids[1]); m.State != fsm.PoolMachineDeleting {
		t.Errorf("the discarded machine is %s", m.State)
	}
}

func TestOnlyAChangeOfSettingsOutdatesAPoolsRevision(t *testing.T) {
	for _, write := range []struct {
		method, body string
		status       int
	}{{"PUT", poolFields, 200}, {"PATCH", `{"min":1}`, 200}, {"DELETE", "", 204}} {
		a, _ := newPooled(t)
		ifUnchanged := func() string {
			return "If-Match: " + a.do("GET", "/v1/pools/workers", "", asAdmin).Header().Get("Etag")
		}

		outdated := ifUnchanged()
		want[any](t, a.do("PATCH", "/v1/pools/workers", `{"max":4}`, asAdmin), 200)
		current := ifUnchanged()
		a.cluster.RequestMachines("workers", 1)
		a.cluster.RecordPoolStatus(fsm.RecordNodePoolStatus{Pool: "workers"})

		for _, refused := range []string{outdated, `If-Match: "999999"`} {
			problem(t, a.do(write.method, "/v1/pools/workers", write.body, asAdmin, refused), 412, fsm.StaleRevision)
		}
		want[any](t, a.do(write.method, "/v1/pools/workers", write.body, asAdmin, current), write.status)
		problem(t, a.do(write.method, "/v1/pools/workers", write.body, asAdmin, current), 412, fsm.StaleRevision)
	}
}

func TestPoolsInFiles(t *testing.T) {
	a, _ := newPooled(t)
	const asDeployer = "Authorization: Bearer " + deployerToken

	for _, line := range []string{"pool other " + poolFields, "delete pool workers"} {
		problem(t, a.do("POST", "/v1/plan", files(line), asDeployer), 403, fsm.Forbidden)
		problem(t, a.do("POST", "/v1/apply", files(line), asDeployer), 403, fsm.Forbidden)
	}

	isPruned := func(i fsm.PlanItem) bool { return i.Kind == fsm.KindPool && i.Result == fsm.PlanDeleted }
	for line, prunes := range map[string]bool{templateLine("new", ""): false, "pool other " + poolFields: true} {
		plan := want[fsm.Plan](t, a.do("POST", "/v1/plan", files(line, "prune"), asAdmin), 200)
		if slices.ContainsFunc(plan.Items, isPruned) != prunes {
			t.Errorf("%s: %+v", line, plan.Items)
		}
	}

	isExported := func(token string) bool {
		export := want[client.ApplyRequest](t, a.do("GET", "/v1/export", "", token), 200)
		return slices.ContainsFunc(export.Items, func(d client.Description) bool { return d.Kind == fsm.KindPool })
	}
	if !isExported(asAdmin) || isExported(asDeployer) {
		t.Error("pools are exported for admins, and only for them")
	}

	want[any](t, a.do("POST", "/v1/apply", files("delete pool workers"), asAdmin), 200)
	if isExported(asAdmin) {
		t.Error("a pool that is being deleted is exported")
	}
}
