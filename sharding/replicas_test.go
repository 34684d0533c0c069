package sharding_test

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/sharding"
)

// stores is a keyspace "orders" that the nodes keep.
type stores struct {
	*fsmtest.Cluster
	process uint64
}

func (s *stores) join(name, zone string) {
	s.process++
	s.Must(
		fsm.RegisterNode{Node: fsm.Node{Name: name, Zone: zone, Incarnation: s.process}},
		fsm.AttachStore{Node: name, Incarnation: s.process, Store: "store-" + name, Opened: s.process - 1, Process: s.process},
	)
}

// plan proposes one plan, and returns how many shards it names.
func (s *stores) plan() int {
	k, _ := s.State().Keyspaces.Get("orders")
	plans, _ := sharding.PlanReplicas(s.State(), k, s.Now())
	if len(plans) > 0 {
		s.Must(fsm.PlanReplicas{Term: fsmtest.Term, Keyspace: "orders", Plans: plans})
	}
	return len(plans)
}

// TestPlanReplicas lets nodes come and go. One plan is enough, gives all nodes equal parts, and moves no
// more than it must.
func TestPlanReplicas(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := &stores{Cluster: fsmtest.New()}
		s.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
		nodes := []string{"n0", "n1", "n2"}
		for _, name := range nodes {
			s.join(name, "")
		}
		placement := rapid.SampledFrom([]string{fsm.Balanced, fsm.Ring}).Draw(t, "placement")
		s.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: shards, Placement: placement}})
		for step := range rapid.IntRange(1, 8).Draw(t, "steps") {
			before := s.State().ReplicasOf("orders")
			if leaves := len(nodes) > 1 && rapid.Bool().Draw(t, "leaves"); leaves {
				n := rapid.IntRange(0, len(nodes)-1).Draw(t, "who")
				s.Must(fsm.DrainNode{Node: nodes[n], Drain: true})
				if len(nodes) <= 3 { // it would keep its replicas
					s.Must(fsm.RemoveNode{Node: nodes[n]})
				}
				nodes = slices.Delete(nodes, n, n+1)
			} else {
				nodes = append(nodes, fmt.Sprintf("n%d", step+3))
				s.join(nodes[len(nodes)-1], "")
			}
			s.plan()
			if again := s.plan(); again != 0 {
				t.Fatalf("a second plan moves %d shards", again)
			}
			check(t, before, s.State().ReplicasOf("orders"), nodes, placement == fsm.Balanced)
		}
	})
}

func check(t *rapid.T, before, after []fsm.Replicas, nodes []string, even bool) {
	copies, leads, moved := map[string]int{}, map[string]int{}, 0
	for n, r := range after {
		if len(r.Target) != min(3, len(nodes)) {
			t.Fatalf("shard %d has %v, with nodes %v", n, r.Target, nodes)
		}
		leads[r.Target[0]]++
		for at, name := range r.Target {
			if copies[name]++; slices.Contains(r.Target[:at], name) || !slices.Contains(nodes, name) {
				t.Fatalf("shard %d has %v, with nodes %v", n, r.Target, nodes)
			}
			if !slices.Contains(before[n].Target, name) {
				moved++
			}
		}
	}
	if !even {
		return
	}
	all := shards * min(3, len(nodes))
	for _, name := range nodes {
		if c := copies[name]; c < all/len(nodes) || c > (all+len(nodes)-1)/len(nodes) {
			t.Fatalf("node %s has %d replicas of %d on %d nodes", name, c, all, len(nodes))
		}
		if l := leads[name]; l < shards/len(nodes)-1 || l > shards/len(nodes)+2 {
			t.Fatalf("node %s leads %d of %d shards on %d nodes: %v", name, l, shards, len(nodes), leads)
		}
	}
	if before[0].Epoch != 0 && moved > all/len(nodes)+len(nodes) && len(nodes) > 3 {
		t.Fatalf("%d replicas moved, and a node has %d", moved, all/len(nodes))
	}
}

func TestReturningNodeGetsTheShardsThatItStillHas(t *testing.T) {
	s := &stores{Cluster: fsmtest.New()}
	s.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	reports := map[string]sharding.NodeMemory{}
	for _, name := range []string{"n0", "n1", "n2", "n3", "n4"} {
		s.join(name, "")
		reports[name] = sharding.NodeMemory{}
	}
	s.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: shards}})
	s.plan()

	had := map[int]int64{}
	for n, row := range s.State().ReplicasOf("orders") {
		if slices.Contains(row.Target, "n2") {
			had[n] = 1000
		}
	}
	reports["n2"] = sharding.NodeMemory{Shards: map[string]map[int]int64{"orders": had}}
	s.Must(fsm.DrainNode{Node: "n2", Drain: true})
	s.plan()
	s.Must(fsm.DrainNode{Node: "n2"})

	k, _ := s.State().Keyspaces.Get("orders")
	plans, _ := sharding.PlanReplicasWithin(s.State(), k, s.Now(), sharding.NewCapacity(s.State(), reports))
	got := 0
	for _, plan := range plans {
		if !slices.Contains(plan.Target, "n2") {
			continue
		}
		got++
		if had[plan.Shard] == 0 {
			t.Errorf("n2 gets shard %d, which it never had", plan.Shard)
		}
	}
	if got < len(had)-1 {
		t.Errorf("n2 gets %d shards, and had %d", got, len(had))
	}
}
