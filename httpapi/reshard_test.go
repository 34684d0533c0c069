package httpapi_test

import (
	"context"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/fsmtest"
	"github.com/pacelinehq/paceline/sharding"
	kvstore "github.com/pacelinehq/paceline/sharding/store"
)

func TestReshardBelowItsLevel(t *testing.T) {
	c := httpapitest.NewAt("n1", fsm.LevelOperations-1)
	c.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: 64}})
	a := newAPI(t, func(cfg *httpapi.Config) { cfg.Cluster = c })

	if k := want[fsm.Keyspace](t, a.do("POST", "/v1/keyspaces/orders/reshard", `{"shards":128}`), 200); k.Shards != 128 {
		t.Errorf("a split leaves %d shards", k.Shards)
	}
	if p := problem(t, a.do("POST", "/v1/keyspaces/orders/reshard", `{"shards":16}`), 409, fsm.Conflict); !strings.Contains(p.Hint, "upgrade") {
		t.Errorf("the hint is %q", p.Hint)
	}
}

// slowEstimates changes the keyspace during the first estimate.
type slowEstimates struct {
	httpapitest.Keys
	meanwhile func()
}

func (s *slowEstimates) EstimateReshard(ctx context.Context, k *fsm.Keyspace, to fsm.Layout) (kvstore.ReshardEstimate, error) {
	s.meanwhile()
	s.meanwhile = func() {}
	return s.Keys.EstimateReshard(ctx, k, to)
}

func TestReshardOfAKeyspaceThatChanges(t *testing.T) {
	keys := &slowEstimates{}
	a := newAPI(t, func(cfg *httpapi.Config) { cfg.Keys = keys })
	a.cluster.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "stuck", Shards: 64}})
	keys.meanwhile = func() { a.cluster.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "stuck", Frozen: true}}) }

	const path, body = "/v1/keyspaces/stuck/reshard", `{"shards":16}`
	problem(t, a.do("GET", path, ""), 404, fsm.NotFound)
	problem(t, a.do("POST", path, body, `If-Match: "1"`), 412, fsm.StaleRevision)
	if k := want[fsm.Keyspace](t, a.do("POST", path, body), 200); !k.IsResharding() || !k.Frozen {
		t.Errorf("the keyspace is %+v", k)
	}
	want[fsm.Keyspace](t, a.do("POST", path, body, `If-Match: "1"`), 200) // a repetition

	st := want[client.ReshardStatus](t, a.do("GET", path, ""), 200)
	if !st.Incomplete || st.Explanation != "the keys cannot be counted; waiting: node n3 does not respond" {
		t.Errorf("the status is %+v", st)
	}

	metrics := a.do("GET", "/metrics", "").Body.String()
	if !strings.Contains(metrics, "paceline_keyspace_reshard{") || strings.Contains(metrics, "_keys{keyspace=\"stuck\"}") {
		t.Errorf("the metrics are %s", metrics)
	}
}

func TestNewLayoutIsNoKeyspaceOfItsOwn(t *testing.T) {
	a := newAPI(t)
	c := a.cluster
	keepOnThreeNodes(c.Cluster, fsm.Keyspace{})
	want[fsm.Keyspace](t, a.do("POST", "/v1/keyspaces/kept/reshard", `{"strategy":"range","splits":["m"]}`), 200)

	kept, _ := c.State().Keyspaces.Get("kept")
	target, _ := c.State().ReshardTarget(kept)
	plans, _ := sharding.PlanReplicas(c.State(), target, c.Now())
	c.Must(fsm.PlanReplicas{Term: fsmtest.Term, Keyspace: target.Name, Plans: plans}, fsm.DrainNode{Node: "s1", Drain: true})

	const drain = "/v1/nodes/s1/drain/status"
	if body := a.do("GET", drain, "").Body.String(); !strings.Contains(body, "the new layout of keyspace kept") {
		t.Errorf("the drain waits for %s", body)
	}
	for _, path := range []string{drain, "/v1/keyspaces", "/v1/status", "/v1/export", "/metrics"} {
		w := a.do("GET", path, "")
		if body := w.Body.String(); !strings.Contains(body, "kept") || strings.Contains(body, target.Name) {
			t.Errorf("%s has status %d: %s", path, w.Code, body)
		}
	}
}

// The unchanged shards of a reshard were computed from one revision of the keyspace.
func TestApplyRefusesAnOutdatedReshard(t *testing.T) {
	c := newAPI(t).cluster
	c.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: 32}})
	seen, _ := c.State().Keyspaces.Get("orders")
	c.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", QuotaMiB: 1}})

	apply := fsm.ApplyDescriptions{
		Keyspaces: []fsm.PutKeyspace{{Keyspace: fsm.Keyspace{Name: "orders", Frozen: true}}},
		Reshards:  []fsm.BeginReshard{{Keyspace: "orders", To: fsm.Layout{Strategy: fsm.ByHash, Shards: 16}, IfRevision: seen.Revision}},
	}
	if _, err := apply.Preview(c.State(), ""); fsm.KindOf(err) != fsm.StaleRevision {
		t.Errorf("got %v", err)
	}
}
