package sharding_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/sharding"
)

func TestDurableKeysLeaveAStoppingNode(t *testing.T) {
	f := newFleet(t, fsm.Keyspace{Shards: 4})
	f.Node(fsm.Node{Name: "n2", Incarnation: 1})
	f.Group("lots", &fsm.Service{RouteByShard: &fsm.ShardRoute{Key: "path:1", Durable: true}})
	plan := func(keyspace string) []fsm.ShardPlan {
		k, _ := f.State().Keyspaces.Get(keyspace)
		plans, _ := sharding.Plan(f.State(), k, f.State().Time(), time.Time{})
		f.Must(fsm.PlanShards{Term: fsmtest.Term, Keyspace: keyspace, Plans: plans})
		return plans
	}

	f.Run("lots", "a", "n1", "10.0.0.1:80", fsm.Healthy)
	f.Run("workers", "w1", "n1", "10.0.0.1:81", fsm.Healthy)
	f.Run("workers", "w2", "n2", "10.0.0.2:81", fsm.Healthy)
	plan("lots")
	plan("orders")

	f.Must(fsm.NodeStopping{Node: "n1", Incarnation: 1})
	if plans := append(plan("lots"), plan("orders")...); len(plans) > 0 {
		t.Errorf("the only owner, or one with its own storage, loses shards: %v", plans)
	}

	f.Run("lots", "b", "n2", "10.0.0.2:80", fsm.Healthy)
	plan("lots")
	for n, shard := range f.State().ShardsOf("lots") {
		if shard.Next != "b" {
			t.Fatalf("shard %d is %+v", n, shard)
		}
	}
}

// The status advises to drain a slow node. The replacement must wait for the slow owner's shards, and take no others meanwhile.
func TestDrainingASlowOwnerMovesOnlyItsShards(t *testing.T) {
	f := newFleet(t, fsm.Keyspace{Shards: shards})
	f.Node(fsm.Node{Name: "n2", Incarnation: 1})
	f.Must(fsm.SetDesired{Group: "workers", To: 3})
	f.Run("workers", "a", "n1", "10.0.0.1:80", fsm.Healthy)
	f.Run("workers", "b", "n1", "10.0.0.1:81", fsm.Healthy)
	f.Run("workers", "slow", "n2", "10.0.0.2:80", fsm.Healthy)
	f.settle()
	own := f.counts()["slow"]

	f.Must(fsm.AvoidInstances{Term: fsmtest.Term, Begin: []string{"slow"}}, fsm.DrainNode{Node: "n2", Drain: true})
	f.Run("workers", "replacement", "n1", "10.0.0.1:82", fsm.Healthy)
	moved := f.settle()
	f.Drain("slow", fsm.Healthy)
	moved += f.settle()

	if moved != own || f.counts()["replacement"] != own {
		t.Errorf("%d shards have moved instead of %d, and the owners have %v", moved, own, f.counts())
	}
}
