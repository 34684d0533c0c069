package diagnosis_test

import (
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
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

func TestInstancesFromBeforeDurableKeys(t *testing.T) {
	c := newCluster(t)
	c.Group("lots", &fsm.Service{Hosts: []string{"lots.test"}})
	c.runOn("lots", "n1")
	c.pass(time.Minute)
	finding := func() client.StatusProblem { return c.findingsOfLots()["owners_lack_storage"] }

	g, _ := c.State().Groups.Get("lots")
	durable := *g
	durable.Service = &fsm.Service{Hosts: []string{"lots.test"}, RouteByShard: &fsm.ShardRoute{Key: "path:2", Durable: true}}
	c.Must(fsm.PutGroup{Group: durable})
	if p := finding(); p.Code != "" {
		t.Errorf("while a rollout replaces them, there is the finding %+v", p)
	}

	c.Must(fsm.RollBackGroup{Group: "lots"})
	contains(t, finding().Hint, "paceline group restart lots")

	c.Must(fsm.RestartGroup{Group: "lots"})
	if p := finding(); p.Code != "" {
		t.Errorf("after the restart, there is the finding %+v", p)
	}
}

// routeRooms routes the group chat by a keyspace of two shards. Its instances have a traffic check.
func (c *cluster) routeRooms() {
	route := &fsm.Service{Hosts: []string{"chat.test"}, RouteByShard: &fsm.ShardRoute{Keyspace: "rooms", Key: "path:1"}}
	c.Must(
		fsm.PutTemplate{Template: fsm.Template{Name: "chat", Driver: "process", Command: fsm.SampleCommand, TrafficCheck: &fsm.HealthCheck{Type: fsm.CheckTCP}}},
		fsm.PutGroup{Group: fsm.Group{Name: "chat", Template: "chat", MaxSize: 2, Service: route}},
		fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "rooms", Owners: "chat", Strategy: fsm.ByDirectory, Shards: 2, ShardNames: map[string]int{"eu": 1}}},
	)
	c.pass(time.Minute)
}

func TestTheShardsOfASleepingGroupAreNoProblem(t *testing.T) {
	c := newCluster(t)
	c.routeRooms()
	c.expect()

	c.Must(fsm.WakeGroup{Group: "chat"})
	c.pass(5 * time.Second)
	c.expect()

	c.pass(30 * time.Second)
	isUnavailable := func(p client.StatusProblem) bool { return p.Code == "shards_unavailable" }
	if r := c.diagnose(); !slices.ContainsFunc(r.Problems, isUnavailable) {
		t.Errorf("a group that does not wake has only the problems %+v", r.Problems)
	}
}

func TestTheShardsOfAnOwnerThatFailsItsTrafficCheckAreUnavailable(t *testing.T) {
	c := newCluster(t)
	c.routeRooms()
	c.runOn("chat", "n1", "n2")
	c.ReportTraffic("chat-1", fsm.CheckPassing)
	c.Must(fsm.PlanShards{Term: fsmtest.Term, Keyspace: "rooms", Plans: []fsm.ShardPlan{{Shard: 0, To: "chat-1"}, {Shard: 1, To: "chat-2"}}})
	c.pass(5 * time.Second)
	c.expect()

	c.pass(10 * time.Second)
	contains(t, c.expect("shards_unavailable rooms")[0].Message, "1 shard (eu) not being served: instance chat-2 fails its traffic check")

	c.ReportTraffic("chat-2", fsm.CheckPassing)
	c.expect()
}
