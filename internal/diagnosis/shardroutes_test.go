package diagnosis_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestShardRouteThatDoesNotFitItsKeyspace(t *testing.T) {
	c := newCluster(t)
	route := func(key string) {
		c.Group("chat", &fsm.Service{Hosts: []string{"chat.test"}, RouteByShard: &fsm.ShardRoute{Keyspace: "rooms", Key: key}})
	}
	expect := func(message, hint string) {
		t.Helper()
		p := c.expect("shard_route_broken chat")[0]
		contains(t, p.Message, message)
		contains(t, p.Hint, hint)
	}

	route("")
	expect("keyspace rooms, which does not exist", "paceline keyspace create rooms --owners chat")

	c.Group("other", nil)
	c.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "rooms", Owners: "other", Shards: 2}})
	expect("whose shards it does not own", "paceline group update chat --route-by-shard")

	c.Must(fsm.DeleteKeyspace{Keyspace: "rooms"}, fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "rooms", Owners: "chat", Shards: 2}})
	expect("has no shard key, but keyspace rooms has 2 shards", "paceline group update chat --shard-key")

	route("path:2")
	c.expect()
}
