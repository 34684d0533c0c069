package httpapi_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	kvstore "github.com/pacelinehq/paceline/keyvalue/store"
)

// describedAs is the body of a plan or an apply with one keyspace.
func describedAs(name, fields string) string {
	return fmt.Sprintf(`{"items":[{"kind":"keyspace","name":%q,"fields":%s}]}`, name, fields)
}

func allowingReshards(body string) string { return `{"reshard":true,` + body[1:] }

func keyspacesOfEachStrategy() []fsm.Command {
	return []fsm.Command{
		fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "hashed", Shards: 32}},
		fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "ranged", Strategy: fsm.ByRange, Splits: []string{"h", "p"}}},
		fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "listed", Strategy: fsm.ByDirectory, Shards: 16, Directory: map[string]int{"a": 1}}},
	}
}

// The statuses are those of release 97b98e1.
func TestDescriptionsKeepTheLayout(t *testing.T) {
	for _, c := range []struct {
		name, fields string
		status       int
	}{
		{"hashed", `{"splits":[],"directory":{}}`, 200},
		{"ranged", `{"splits":[]}`, 200},
		{"ranged", `{"strategy":"range"}`, 200},
		{"ranged", `{"strategy":"range","splits":[]}`, 200},
		{"listed", `{"directory":{}}`, 200},
		{"listed", `{"strategy":"directory","shards":16,"directory":{}}`, 200},
		{"hashed", `{"shards":16,"frozen":true}`, 422},
		{"hashed", `{"shards":64}`, 422},
		{"hashed", `{"strategy":"range"}`, 422},
		{"ranged", `{"strategy":"range","shards":1}`, 422},
		{"ranged", `{"strategy":"range","splits":["m"]}`, 422},
		{"ranged", `{"strategy":"range","splits":["1"],"numeric":true}`, 422},
		{"listed", `{"strategy":"directory","directory":{"b":2}}`, 422},
		{"listed", `{"strategy":"hash"}`, 422},
		{"huge", `{"shards":16}`, 422},
		{"multi", `{"shards":16}`, 422},
	} {
		t.Run(c.name+c.fields, func(t *testing.T) {
			a := withKey(newAPI(t))
			a.cluster.Must(keyspacesOfEachStrategy()...)
			a.cluster.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "huge", Shards: 32}})
			a.cluster.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "multi", Shards: 32, Replication: fsm.Multi}})
			before, _ := a.cluster.State().Keyspaces.Get(c.name)

			want[any](t, a.do("PUT", "/v1/keyspaces/"+c.name, c.fields), c.status)
			want[any](t, a.do("PATCH", "/v1/keyspaces/"+c.name, c.fields), c.status)
			want[any](t, a.do("POST", "/v1/apply", describedAs(c.name, c.fields)), c.status)
			if after, _ := a.cluster.State().Keyspaces.Get(c.name); after.Revision != before.Revision {
				t.Errorf("the keyspace has become %+v", after)
			}
		})
	}
}

func TestApplyReshardsOnRequest(t *testing.T) {
	a := withKey(newAPI(t))
	a.cluster.Must(keyspacesOfEachStrategy()...)
	for name, fields := range map[string]string{"ranged": `{"splits":[]}`, "listed": `{"directory":{}}`} {
		if plan := want[fsm.Plan](t, a.do("POST", "/v1/apply", allowingReshards(describedAs(name, fields))), 200); plan.Hash != "" {
			t.Errorf("%s changes %+v", fields, plan.Items)
		}
	}

	body := describedAs("hashed", `{"shards":16}`)
	plan := want[fsm.Plan](t, a.do("POST", "/v1/plan", body), 200)
	body = fmt.Sprintf(`{"plan":%q,%s`, plan.Hash, body[1:])
	p := problem(t, a.do("POST", "/v1/apply", body), 422, fsm.Invalid)
	if len(p.Errors) != 1 || p.Errors[0].Field != "shards" || !strings.Contains(p.Hint, "--reshard") {
		t.Errorf("the refusal is %v, with the hint %q", p.Errors, p.Hint)
	}

	for range 2 { // as after a lost response
		want[fsm.Plan](t, a.do("POST", "/v1/apply", allowingReshards(body), "Idempotency-Key: once"), 200)
	}
	if k := want[fsm.Keyspace](t, a.do("PATCH", "/v1/keyspaces/hashed", `{"frozen":true}`), 200); !k.IsResharding() {
		t.Errorf("the keyspace is %+v", k)
	}
}

func TestExportDuringAReshardApplies(t *testing.T) {
	for _, c := range []struct{ name, layout string }{
		{"ranged", `{"splits":[],"shards":1}`},
		{"ranged", `{"strategy":"directory"}`},
		{"listed", `{"directory":{}}`},
		{"listed", `{"directory":{},"shards":32}`},
		{"listed", `{"strategy":"hash"}`},
		{"hashed", `{"strategy":"range","shards":1}`},
	} {
		t.Run(c.name+c.layout, func(t *testing.T) {
			a := withKey(newAPI(t))
			a.cluster.Must(keyspacesOfEachStrategy()...)
			want[fsm.Keyspace](t, a.do("POST", "/v1/keyspaces/"+c.name+"/reshard", c.layout), 200)

			w := a.do("POST", "/v1/apply", a.do("GET", "/v1/export", "").Body.String())
			body := w.Body.String()
			if plan := want[fsm.Plan](t, w, 200); plan.Hash != "" || !strings.Contains(body, "is being resharded to this layout") {
				t.Errorf("the result is %s", body)
			}
		})
	}
}

// fullStores estimate a byte for each replica, and refuse every total.
type fullStores struct{ httpapitest.Keys }

func (fullStores) EstimateReshard(_ context.Context, k *fsm.Keyspace, _ fsm.Layout) (kvstore.ReshardEstimate, error) {
	return kvstore.ReshardEstimate{NodeBytes: int64(k.Replicas)}, nil
}

func (fullStores) CheckReshardsFit(_ context.Context, _ *fsm.State, nodeBytes int64, replicas map[string]int) error {
	return fsm.Errorf(fsm.OutOfMemory, "node", "n1", "needs %d with %v", nodeBytes, replicas)
}

func TestReshardsMustFitTogether(t *testing.T) {
	a := newAPI(t, func(cfg *httpapi.Config) { cfg.Keys = fullStores{} })
	for _, name := range []string{"a", "b"} {
		a.cluster.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: name, Shards: 32, Replicas: 1}})
	}

	const body = `{"items":[{"kind":"keyspace","name":"a","fields":{"shards":16}},{"kind":"keyspace","name":"b","fields":{"shards":16,"replicas":3}}]}`
	p := problem(t, a.do("POST", "/v1/apply", allowingReshards(body)), 507, fsm.OutOfMemory)
	if !strings.Contains(p.Detail, "needs 4 with map[a:0 b:3]") {
		t.Errorf("the refusal is %q", p.Detail)
	}

	problem(t, a.do("POST", "/v1/plan", body), 422, fsm.Invalid)
	problem(t, a.do("POST", "/v1/keyspaces/a/reshard", `{"shards":16}`), 507, fsm.OutOfMemory)
}
