package sharding_test

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/sharding"
)

// coordinate runs a coordinator for a second of virtual time, and then has all owners release what they were asked for.
func coordinate(t *testing.T, c *fsmtest.Cluster) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := sharding.NewCoordinator(c, slog.New(slog.DiscardHandler)).Run(ctx, fsmtest.Term); err != nil {
		t.Fatal(err)
	}

	for name := range c.State().Keyspaces.All() {
		for n, shard := range c.State().ShardsOf(name) {
			if shard.Next != "" {
				c.Must(fsm.ReleaseShards{Keyspace: name, Shards: []fsm.ReleasedShard{{Shard: n, Epoch: shard.Epoch}}})
			}
		}
	}
}

// manyKeyspaces returns a cluster with three nodes, an instance of "workers" on each, and some equal keyspaces.
func manyKeyspaces(count int, k fsm.Keyspace) *fsmtest.Cluster {
	s := fsmtest.New()
	s.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	s.Template()
	s.Group("workers", nil)
	for _, n := range []string{"1", "2", "3"} {
		s.Node(fsm.Node{Name: "n" + n, Incarnation: 1})
		s.Must(fsm.AttachStore{Node: "n" + n, Incarnation: 1, Store: "store" + n, Process: 1})
		s.Run("workers", "i"+n, "n"+n, "10.0.0.1:80", fsm.Healthy)
	}

	for n := range count {
		k.Name = fmt.Sprint("k", n)
		s.Must(fsm.PutKeyspace{Keyspace: k})
	}
	return s
}

// totals counts, over all keyspaces, the shards of each instance, and the shards that each node leads and holds.
func totals(s *fsm.State) (owned, leads, copies map[string]int) {
	owned, leads, copies = map[string]int{}, map[string]int{}, map[string]int{}
	for name := range s.Keyspaces.All() {
		for _, shard := range s.ShardsOf(name) {
			owned[shard.Owner]++
		}
		for _, row := range s.ReplicasOf(name) {
			leads[row.Target[0]]++
			for _, node := range row.Target {
				copies[node]++
			}
		}
	}
	return owned, leads, copies
}

func wantShares(t *testing.T, what string, counts map[string]int, want ...int) {
	t.Helper()
	if !slices.Equal(slices.Sorted(maps.Values(counts)), want) {
		t.Errorf("%s: got %v, want %v", what, counts, want)
	}
}

func TestSmallKeyspacesSpreadOverInstances(t *testing.T) {
	for _, test := range []struct {
		keyspaces, shards int
		want              []int
	}{
		{9, 1, []int{3, 3, 3}},
		{10, 4, []int{13, 13, 14}},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := manyKeyspaces(test.keyspaces, fsm.Keyspace{Owners: "workers", Shards: test.shards})
			coordinate(t, s)
			owned, _, _ := totals(s.State())
			wantShares(t, "at first", owned, test.want...)

			s.Must(fsm.SetDesired{Group: "workers", To: 3})
			s.Node(fsm.Node{Name: "n4", Incarnation: 1})
			for _, n := range []string{"1", "2", "3"} {
				s.Must(fsm.DrainNode{Node: "n" + n, Drain: true})
			}
			for _, old := range []string{"i1", "i2", "i3"} {
				s.Run("workers", old+"-new", "n4", "10.0.0.4:80", fsm.Healthy)
				coordinate(t, s)
				s.Drain(old, fsm.Healthy)
				coordinate(t, s)
			}
			owned, _, _ = totals(s.State())
			wantShares(t, "after all instances were replaced", owned, test.want...)
		})
	}
}

func TestSmallKeyspacesPreferInstancesOnOtherNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := manyKeyspaces(3, fsm.Keyspace{Owners: "workers", Shards: 1})
		s.Run("workers", "i1a", "n1", "10.0.0.1:81", fsm.Healthy)
		s.Run("workers", "i1b", "n1", "10.0.0.1:82", fsm.Healthy)
		coordinate(t, s)

		if owned, _, _ := totals(s.State()); owned["i2"] != 1 || owned["i3"] != 1 {
			t.Errorf("got %v", owned)
		}
	})
}

func TestSmallKeyspacesSpreadOverNodes(t *testing.T) {
	for _, test := range []struct{ shards, replicas int }{{1, 3}, {1, 2}, {1, 1}, {4, 3}, {4, 1}, {2, 3}} {
		synctest.Test(t, func(t *testing.T) {
			s := manyKeyspaces(6, fsm.Keyspace{Shards: test.shards, Replicas: test.replicas})
			coordinate(t, s)

			_, leads, copies := totals(s.State())
			wantShares(t, fmt.Sprintf("leads with %+v", test), leads, slices.Repeat([]int{2 * test.shards}, 3)...)
			wantShares(t, fmt.Sprintf("copies with %+v", test), copies, slices.Repeat([]int{2 * test.shards * test.replicas}, 3)...)
		})
	}
}

// Earlier releases gave all remainders to the oldest instance and the first node. That is left as it is.
func TestNoShardMovesBecauseOfOtherKeyspaces(t *testing.T) {
	for _, shards := range []int{1, 4} {
		synctest.Test(t, func(t *testing.T) {
			s := manyKeyspaces(0, fsm.Keyspace{})
			for n := range 6 {
				owned := fsm.PlanShards{Term: fsmtest.Term, Keyspace: fmt.Sprint("owned", n)}
				stored := fsm.PlanReplicas{Term: fsmtest.Term, Keyspace: fmt.Sprint("stored", n)}
				s.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: owned.Keyspace, Owners: "workers", Shards: shards}})
				s.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: stored.Keyspace, Replicas: 1, Shards: shards}})
				for shard := range shards {
					owned.Plans = append(owned.Plans, fsm.ShardPlan{Shard: shard, To: fmt.Sprint("i", 1+shard%3)})
					stored.Plans = append(stored.Plans, fsm.ReplicaPlan{Shard: shard, Target: []string{fmt.Sprint("n", 1+shard%3)}})
				}
				s.Must(owned, stored)
			}

			before := s.State()
			coordinate(t, s)
			if after := s.State(); after.Index() != before.Index() {
				t.Errorf("the coordinator has proposed %d commands", after.Index()-before.Index())
			}
		})
	}
}
