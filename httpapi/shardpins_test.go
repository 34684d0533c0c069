package httpapi_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

func TestShardPins(t *testing.T) {
	a := newAPI(t)
	httpapitest.Orders(a.cluster)
	const shards = "/v1/keyspaces/orders/shards"
	instance := httpapitest.InstanceID(1)
	body := `{"instance":"` + instance + `"}`

	for range 2 {
		s := want[fsm.ShardView](t, a.do("PUT", shards+"/3/pin?generation=0", body, "Idempotency-Key: once"), 200)
		if s.Shard != 3 || s.Pin != instance {
			t.Errorf("the shard is %+v", s)
		}
	}

	problem(t, a.do("PUT", shards+"/3/pin", `{"instance":""}`), 422, fsm.Invalid)
	problem(t, a.do("PUT", shards+"/3/pin?generation=-1", body), 422, fsm.Invalid)
	problem(t, a.do("DELETE", shards+"/3/pin?generation=9", ""), 409, fsm.Conflict)
	for _, shard := range []string{"/16", "/-1", "/alice"} {
		problem(t, a.do("GET", shards+shard, ""), 404, fsm.NotFound)
		problem(t, a.do("PUT", shards+shard+"/pin", body), 404, fsm.NotFound)
	}

	if l := want[client.List[fsm.ShardView]](t, a.do("GET", shards+"?pinned=true", ""), 200); len(l.Items) != 1 {
		t.Errorf("the pinned shards are %+v", l.Items)
	}

	want[any](t, a.do("DELETE", shards+"/3/pin", ""), 204)
	if s := want[fsm.ShardView](t, a.do("GET", shards+"/3", ""), 200); s.Pin != "" || s.Owner != instance {
		t.Errorf("the unpinned shard is %+v", s)
	}

	want[any](t, a.do("PUT", shards+"/4/pin", body), 200)
	want[any](t, a.do("DELETE", "/v1/keyspaces/orders", ""), 204)
	var events []string
	for _, set := range a.cluster.Changes() {
		for _, e := range httpapi.EventsOf(set) {
			if step, is := strings.CutPrefix(e.Type, "shard."); is && e.Instance == instance && e.Group == "web" {
				events = append(events, step)
			}
		}
	}
	if strings.Join(events, " ") != "pinned unpinned pinned unpinned" {
		t.Errorf("the events are %q", events)
	}
}

func TestShardsByName(t *testing.T) {
	const regions = "/v1/keyspaces/regions"

	a := newAPI(t)
	httpapitest.Orders(a.cluster)
	want[any](t, a.do("PUT", regions, `{"owners":"web","strategy":"range","splits":["eu","us"],"shardNames":{"eu":1}}`), 201)
	want[any](t, a.do("PUT", regions, `{"owners":"web","releaseTimeout":"5s"}`), 200) // keeps the names

	pin := `{"instance":"` + httpapitest.InstanceID(1) + `"}`
	for _, s := range []fsm.ShardView{
		want[fsm.ShardView](t, a.do("PUT", regions+"/shards/eu/pin", pin), 200),
		want[fsm.ShardView](t, a.do("GET", regions+"/shards/eu", ""), 200),
		want[fsm.ShardView](t, a.do("GET", regions+"/lookup?key=eu/paris", ""), 200),
	} {
		if s.Shard != 1 || s.Name != "eu" || s.Pin == "" {
			t.Errorf("the shard is %+v", s)
		}
	}
	problem(t, a.do("DELETE", regions+"/shards/eu/pin?generation=9", ""), 409, fsm.Conflict)

	// The patch also removes the names if it must be merged a second time.
	other := func() { want[any](t, a.do("PATCH", regions, `{"releaseTimeout":"7s"}`), 200) }
	slow := newAPI(t, func(cfg *httpapi.Config) { cfg.Cluster = &preempted{a.cluster, other} })
	want[any](t, slow.do("PATCH", regions, `{"shardNames":null}`), 200)
	problem(t, a.do("GET", regions+"/shards/eu", ""), 404, fsm.NotFound)
}
