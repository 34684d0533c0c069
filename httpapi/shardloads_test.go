package httpapi_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/sharding/ownership/shardload"
)

// hotShard reports that shard 9 of any keyspace is the busiest.
type hotShard struct{}

func (hotShard) ShardLoads(_ context.Context, _ *fsm.State, _ time.Duration, keyspaces []string) map[string]shardload.Load {
	return map[string]shardload.Load{keyspaces[0]: {Rates: map[int]float64{3: 1, 9: 40}, Silent: []string{"n2"}}}
}

func TestRequestsOfOwnedShards(t *testing.T) {
	a := newAPI(t, func(c *httpapi.Config) { c.ShardLoads = hotShard{} })
	httpapitest.Orders(a.cluster)
	const path = "/v1/keyspaces/orders"
	want[any](t, a.do("PUT", path, `{"owners":"web","placement":"load"}`), 200)

	problem(t, a.do("GET", path+"/load", ""), 409, fsm.Conflict)
	if m := want[client.ShardMap](t, a.do("GET", path+"/map", ""), 200); m.Parts[9].Measured != 0 {
		t.Errorf("without a route, the map has %+v", m.Parts[9])
	}
	if st := want[client.KeyspaceStatus](t, a.do("GET", path+"/status", ""), 200); !strings.Contains(st.Explanation, "--route-by-shard") {
		t.Errorf("without a route, the status is %q", st.Explanation)
	}

	web, _ := a.cluster.State().Groups.Get("web")
	routed := *web
	routed.Service = &fsm.Service{RouteByShard: &fsm.ShardRoute{Keyspace: "orders", Key: "path:1"}}
	a.cluster.Must(fsm.PutGroup{Group: routed})

	load := want[client.KeyspaceLoad](t, a.do("GET", path+"/load?limit=1", ""), 200)
	hottest := client.ShardLoad{Shard: 9, Owner: httpapitest.InstanceID(1), Node: "n1", Requests: 40}
	if load.Requests != 41 || !slices.Equal(load.Shards, []client.ShardLoad{hottest}) || !slices.Equal(load.Silent, []string{"n2"}) {
		t.Errorf("the load is %+v", load)
	}
	m := want[client.ShardMap](t, a.do("GET", path+"/map", ""), 200)
	if len(m.Shards) != 2 || m.Shards[0].Shard != 9 || m.Parts[0].Measured != 1 || m.Parts[9].Use.Requests != 40 || len(m.Silent) != 1 {
		t.Errorf("the map is %+v", m)
	}
}
