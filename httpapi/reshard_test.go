package httpapi_test

import (
	"context"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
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
	if st.Explanation != "copied 812,000 of 1,000,000 keys; waiting: node n3 does not respond" {
		t.Errorf("the status is %+v", st)
	}
}
