package sharding_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/sharding"
)

// On three nodes, a drained node keeps its replicas through its maintenance, and may leave once it leads no shard.
func TestADrainedNodeKeepsSpareReplicas(t *testing.T) {
	s := &stores{Cluster: fsmtest.New()}
	s.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	for _, name := range []string{"n1", "n2", "n3"} {
		s.join(name, "")
	}
	s.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: 16}})
	s.plan()
	check := func(when, target string, needed bool) {
		t.Helper()
		s.plan()
		_, needs := s.State().NeedsStoreOf("n1")
		if needs != needed {
			t.Errorf("%s: n1 is needed = %v", when, needs)
		}
		for n, r := range s.State().ReplicasOf("orders") {
			if fmt.Sprint(slices.Sorted(slices.Values(r.Target))) != target || (when != "before" && r.Target[0] == "n1") {
				t.Errorf("%s: shard %d has the target %v, want %s with another leader than n1", when, n, r.Target, target)
			}
		}
	}

	check("before", "[n1 n2 n3]", true)
	s.Must(fsm.DrainNode{Node: "n1", Drain: true})
	check("while it still leads", "[n1 n2 n3]", true)
	for n, r := range s.State().ReplicasOf("orders") {
		next, _ := s.State().StoreOn(r.Target[0])
		s.Must(fsm.ChangeReplicas{Keyspace: "orders", Term: fsmtest.Term, Changes: []fsm.ReplicaChange{{Shard: n, Version: r.Version, Lead: next.Number}}})
	}
	check("drained", "[n1 n2 n3]", false)

	damaged := fsm.RecordConditions{Node: "n3", Incarnation: 3, Term: fsmtest.Term, Conditions: []fsm.NodeCondition{{Type: fsm.ConditionStoreDamaged}}}
	s.Must(damaged)
	check("beside a damaged store", "[n1 n2 n3]", true)
	damaged.Conditions = nil
	s.Must(damaged)

	s.Must(fsm.DrainNode{Node: "n3", Drain: true})
	check("with a second node drained", "[n1 n2 n3]", true)
	s.Must(fsm.DrainNode{Node: "n3"}, fsm.NodeDown{Node: "n1", Incarnation: 1, Term: fsmtest.Term})
	k, _ := s.State().Keyspaces.Get("orders")
	for down, dropped := range map[time.Duration]bool{time.Minute: false, time.Hour: true} {
		plans, _ := sharding.PlanReplicas(s.State(), k, s.Now().Add(down))
		if slices.ContainsFunc(plans, func(p fsm.ReplicaPlan) bool { return !slices.Contains(p.Target, "n1") }) != dropped {
			t.Errorf("down for %s: %v", down, plans)
		}
	}

	s.join("n4", "")
	check("with a node that can take over", "[n2 n3 n4]", true)
}
