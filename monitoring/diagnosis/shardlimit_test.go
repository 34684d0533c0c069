package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func TestShardLimit(t *testing.T) {
	c := scalesOnJobs(t)
	e := fsm.Evaluation{Need: 3, ShardLimit: fsm.LimitHotShard}
	e.Shards = fsm.RoutedShards{Keyspace: "rooms", Count: 3, Busiest: 2, Share: 0.75}

	c.evaluateFor(30*time.Second, e)
	c.expect()

	c.evaluateFor(30*time.Second, e)
	found := c.expect("shard_limit web")[0]
	contains(t, found.Message, "shard 2 of keyspace rooms gets 75% of its requests")
	contains(t, found.Hint, "paceline keyspace update rooms --placement load")

	e.Overload = fsm.Overload{State: fsm.OverloadUndone, Failures: 1, Since: c.in.Now.Unix(), LastAt: c.in.Now.Unix()}
	c.evaluateFor(diagnosis.Step, e)
	for _, found := range c.expect("trial_undone web", "shard_limit web") {
		contains(t, found.Hint, "--placement load")
	}

	e.ShardLimit, e.Overload = fsm.LimitShards, fsm.Overload{}
	c.evaluateFor(diagnosis.Step, e)
	contains(t, c.expect("shard_limit web")[0].Hint, "paceline keyspace reshard rooms")

	e.ShardLimit = ""
	c.evaluateFor(diagnosis.Step, e)
	c.expect()
}

func TestLoadThatCannotMove(t *testing.T) {
	c := scalesOnJobs(t)
	e := fsm.Evaluation{Need: 3, ShardLimit: "stickySessions"}
	e.Serving, e.Idle = 3, 2
	c.evaluateFor(time.Minute, e)
	found := c.expect("sticky_load web")[0]
	contains(t, found.Message, "sticky sessions keep its load on 1 of 3 instances")
	contains(t, found.Hint, "--sessions shared")

	e.ShardLimit, e.Idle, e.Shards = "frozenShards", 0, fsm.RoutedShards{Keyspace: "rooms", Count: 8, FrozenOwners: 1}
	c.evaluateFor(time.Minute, e)
	found = c.expect("shard_limit web")[0]
	contains(t, found.Message, "keyspace rooms is frozen, so its shards stay on 1 instance")
	contains(t, found.Hint, "paceline keyspace update rooms --frozen=false")
}
