package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// beginReshard begins to give "carts" 32 shards, and returns the name of its new layout, which is not placed yet.
func (c *cluster) beginReshard() string {
	k, _ := c.State().Keyspaces.Get("carts")
	c.Must(fsm.BeginReshard{Keyspace: k.Name, To: fsm.Layout{Strategy: fsm.ByHash, Shards: 32}, IfRevision: k.Revision})

	k, _ = c.State().Keyspaces.Get("carts")
	target, _ := c.State().ReshardTarget(k)
	return target.Name
}

func TestStuckReshard(t *testing.T) {
	c := newCluster(t)
	c.addKeyspace(fsm.Keyspace{Replicas: 3}, "n1", "n2", "n3")
	target := c.beginReshard()
	c.expectQuiet(10 * time.Second)
	if listed := c.diagnose().Keyspaces; len(listed) != 1 {
		t.Errorf("the keyspaces are %+v", listed)
	}

	c.pass(20 * time.Second)
	contains(t, c.expect("reshard_stuck carts")[0].Message, "its new layout has 32 shards without a leader")

	c.planShardsOf(target, "n1")
	contains(t, c.expect("reshard_stuck carts")[0].Message, "32 shards with fewer than 2 replicas in sync")
}

func TestSlowReshard(t *testing.T) {
	c := newCluster(t)
	c.addKeyspace(fsm.Keyspace{Replicas: 3}, "n1", "n2", "n3")
	c.planShardsOf(c.beginReshard(), "n1", "n2", "n3")
	c.expectQuiet(time.Minute)

	c.pass(15 * time.Minute)
	contains(t, c.expect("reshard_stuck carts")[0].Message, "has not finished in 15 minutes")
}

func TestAbortedReshard(t *testing.T) {
	c := newCluster(t)
	c.addKeyspace(fsm.Keyspace{Replicas: 3}, "n1", "n2", "n3")
	c.beginReshard()
	c.Must(fsm.AbortReshard{Keyspace: "carts"})
	c.expect()

	c.beginReshard()
	c.Must(fsm.AbortReshard{Keyspace: "carts", Reason: "the disk of node n2 is full"})
	contains(t, c.expect("reshard_aborted carts")[0].Message, "was aborted: the disk of node n2 is full")

	c.pass(time.Hour + time.Minute)
	c.expect()
}
