package remote_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/sharding/ownership/shardload"
)

// fixedReports is a proxy that always reports the same.
type fixedReports map[string]shardload.Report

func (r fixedReports) ShardRequests(time.Duration, []string) map[string]shardload.Report { return r }

func TestShardLoads(t *testing.T) {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	c.Node(fsm.Node{Name: "n2"})
	c.Group("web", &fsm.Service{RouteByShard: &fsm.ShardRoute{Keyspace: "rooms", Key: "path:1"}})
	for _, name := range []string{"rooms", "leader"} {
		c.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: name, Owners: "web", Shards: 4}})
	}
	rooms, _ := c.State().Keyspaces.Get("rooms")

	w := &wire{state: c.State(), handlers: map[string]remote.Handler{}}
	source := remote.NewShardLoads(w)
	want := func(what string, total float64, silent ...string) {
		t.Helper()
		loads := source.ShardLoads(t.Context(), c.State(), time.Minute, []string{"leader", "rooms", "gone"})
		if l := loads["rooms"]; len(loads) != 1 || l.Total() != total || !slices.Equal(l.Silent, silent) {
			t.Errorf("%s: got %+v", what, loads)
		}
	}

	source.Serve(fixedReports{"rooms": {Layout: shardload.LayoutOf(rooms), Span: time.Minute, Requests: map[int]uint64{1: 120}}})
	want("a node with a proxy", 2)

	source.Serve(nil)
	want("a node without one", 0)

	source.Serve(fixedReports{})
	want("a proxy that is behind", 0, "n2")

	w.Handle("shard-requests", func(context.Context, []byte) ([]byte, error) {
		return nil, fsm.Errorf(fsm.Unavailable, "method", "shard-requests", "is not known to this node")
	})
	want("an earlier release", 0, "n2")
}
