package httpapi_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	kvstore "github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/sharding"
)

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
	node := plans[0].Target[0]
	c.Must(fsm.PlanReplicas{Term: fsmtest.Term, Keyspace: target.Name, Plans: plans}, fsm.DrainNode{Node: node, Drain: true})

	drain := "/v1/nodes/" + node + "/drain/status"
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

// startingStores have not all reported on a reshard yet.
type startingStores struct{ httpapitest.Keys }

func (startingStores) ReshardProgress(context.Context, *fsm.State, *fsm.Keyspace) (kvstore.ReshardProgress, bool) {
	return kvstore.ReshardProgress{IsIncomplete: true}, true
}

func TestReshardThatIsStarting(t *testing.T) {
	a := newAPI(t, func(cfg *httpapi.Config) { cfg.Keys = startingStores{} })
	a.cluster.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: 64}})

	const path = "/v1/keyspaces/orders/reshard"
	want[fsm.Keyspace](t, a.do("POST", path, `{"shards":16}`), 200)
	if st := want[client.ReshardStatus](t, a.do("GET", path, ""), 200); st.Explanation != "starting" {
		t.Errorf("the status is %+v", st)
	}
}

func TestReshardMethodByShardCount(t *testing.T) {
	a := newAPI(t)
	for _, c := range []struct {
		from, to int
		method   string
	}{
		{16, 32, "split"}, {2, 16, "split"}, {4, 8, "copy"}, {3, 6, "copy"}, {3, 16, "copy"}, {16, 48, "copy"}, {20, 7, "copy"}, {20, 20, "none"},
	} {
		path := fmt.Sprintf("/v1/keyspaces/from-%d-to-%d", c.from, c.to)
		want[fsm.Keyspace](t, a.do("PUT", path, fmt.Sprintf(`{"shards":%d}`, c.from)), 201)

		plan := want[client.ReshardPlan](t, a.do("POST", path+"/reshard/plan", fmt.Sprintf(`{"shards":%d}`, c.to)), 200)
		if plan.Method != c.method {
			t.Errorf("%s: the method is %s, want %s", path, plan.Method, c.method)
		}
	}
}

func TestSplitIsReportedAsTheLastReshard(t *testing.T) {
	for _, level := range []int{fsm.LevelOperations, fsm.NewestLevel} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) { checkLastReshards(t, level) })
	}
}

// checkLastReshards reshards a keyspace at a feature level, and reads each outcome after an upgrade.
func checkLastReshards(t *testing.T, level int) {
	c := httpapitest.NewAt("n1", level)
	now := c.Now()
	c.Clock = func() time.Time { return now }
	c.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: 64}})

	begin := func() {
		k, _ := c.State().Keyspaces.Get("orders")
		c.Must(fsm.BeginReshard{Keyspace: "orders", To: fsm.Layout{Strategy: fsm.ByHash, Shards: 16}, IfRevision: k.Revision})
	}
	split := func(shards int) {
		now = now.Add(time.Second)
		c.Must(fsm.SplitShards{Keyspace: "orders", Shards: shards, Seen: c.State().Revision()})
	}
	check := func(after, explanation string) {
		upgraded := httpapitest.New("n1")
		upgraded.Replace(c.State())
		upgraded.Must(fsm.RaiseLevel{To: fsm.NewestLevel})
		a := newAPI(t, func(cfg *httpapi.Config) { cfg.Cluster = upgraded })

		last := want[client.ReshardStatus](t, a.do("GET", "/v1/keyspaces/orders/reshard", ""), 200)
		isSplit := strings.HasPrefix(explanation, "split")
		if !strings.HasPrefix(last.Explanation, explanation) || last.InPlace != isSplit || !last.HasEnded() || now.Sub(last.EndedAt) >= time.Second {
			t.Errorf("after %s, the last reshard is %+v", after, last)
		}

		st := want[client.KeyspaceStatus](t, a.do("GET", "/v1/keyspaces/orders/status", ""), 200)
		if st.Reshard == nil || st.Reshard.Explanation != last.Explanation {
			t.Errorf("after %s, the status has %+v", after, st.Reshard)
		}
	}

	split(128)
	check("a split", "split into 128 shards")

	begin()
	httpapitest.SwitchLayout(c, "orders", 1, time.Millisecond)
	check("a copy", "copied 1 key")

	split(32)
	check("a copy and a split", "split into 32 shards")

	begin()
	c.Must(fsm.AbortReshard{Keyspace: "orders"})
	check("a split and an abort", "aborted")

	now = now.Add(100 * time.Millisecond)
	c.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: 32, QuotaMiB: 64}})
	check("an abort and another change", "aborted")

	if level >= fsm.LevelSafeguards {
		split(64)
		check("an abort and a split", "split into 64 shards")
	}
}

func TestUnevenShardCountsGetAWarning(t *testing.T) {
	a := newAPI(t)
	httpapitest.Orders(a.cluster)
	for _, c := range []struct{ method, path, body, warning string }{
		{"PUT", "thirds", `{"owners":"web","shards":3}`, "3 is not a power of two"},
		{"PATCH", "thirds", `{"frozen":true}`, ""},
		{"POST", "thirds/reshard", `{"shards":4}`, ""},
		{"PUT", "stored", `{"shards":3}`, ""},
		{"POST", "orders/reshard", `{"shards":20}`, "20 is not a power of two"},
	} {
		w := a.do(c.method, "/v1/keyspaces/"+c.path, c.body)
		got, _, _ := strings.Cut(w.Header().Get(client.HeaderWarning), ",")
		if w.Code >= 300 || got != c.warning {
			t.Errorf("%s %s: %d with the warning %q, want %q", c.method, c.path, w.Code, got, c.warning)
		}
	}
}
