package sharding_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/sharding"
)

// newStores returns nodes n0, n1, … with a planned keyspace.
func newStores(nodes int, k fsm.Keyspace) *stores {
	s := &stores{Cluster: fsmtest.New()}
	s.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	for n := range nodes {
		s.join(fmt.Sprintf("n%d", n), "")
	}

	k.Name, k.Shards = "orders", shards
	s.Must(fsm.PutKeyspace{Keyspace: k})
	s.plan()
	return s
}

// fault gives a node a condition that began some time ago.
func (s *stores) fault(node string, t fsm.ConditionType, ago time.Duration) {
	n, _ := s.State().Nodes.Get(node)
	list := []fsm.NodeCondition{{Type: t, Since: s.Now().Add(-ago)}}
	s.Must(fsm.RecordConditions{Node: node, Incarnation: n.Incarnation, Term: fsmtest.Term, Conditions: list})
}

// planned counts the replicas that a node should have.
func (s *stores) planned(node string) (count int) {
	for _, r := range s.State().ReplicasOf("orders") {
		if slices.Contains(r.Target, node) {
			count++
		}
	}
	return count
}

// Whatever fails: no shard gets fewer replicas, and a faulty node gets no new one, leads none, and
// after a while keeps only those that no other node can take.
func TestFaultyNodesAreReplaced(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes := rapid.IntRange(3, 6).Draw(t, "nodes")
		s := newStores(nodes, fsm.Keyspace{
			Replicas:  rapid.IntRange(1, 3).Draw(t, "replicas"),
			Placement: rapid.SampledFrom([]string{fsm.Balanced, fsm.Ring}).Draw(t, "placement"),
			Frozen:    rapid.Bool().Draw(t, "frozen"),
		})
		before := s.State().ReplicasOf("orders")

		age, fit := map[string]time.Duration{}, 1
		for n := 1; n < nodes; n++ {
			name := fmt.Sprintf("n%d", n)
			age[name] = rapid.SampledFrom([]time.Duration{0, time.Second, time.Hour}).Draw(t, name)
			if age[name] == 0 {
				fit++
			} else {
				s.fault(name, fsm.ConditionStoreDamaged, age[name])
			}
		}
		s.plan()
		if again := s.plan(); again != 0 {
			t.Fatalf("a second plan moves %d shards", again)
		}

		for n, r := range s.State().ReplicasOf("orders") {
			onFit := len(slices.DeleteFunc(slices.Clone(r.Target), func(name string) bool { return age[name] != 0 }))
			wrong := len(r.Target) != len(before[n].Target) || (onFit > 0 && age[r.Target[0]] != 0)
			for at, name := range r.Target {
				isNew := !slices.Contains(before[n].Target, name)
				wrong = wrong || (age[name] != 0 && isNew) || (age[name] == time.Hour && onFit < fit) || slices.Contains(r.Target[:at], name)
			}
			if wrong {
				t.Fatalf("shard %d goes from %v to %v, with faults %v", n, before[n].Target, r.Target, age)
			}
		}
	})
}

func TestWhichConditionsMoveReplicas(t *testing.T) {
	for _, c := range []struct {
		condition fsm.ConditionType
		ago       time.Duration
		inMemory  bool
		moves     bool
	}{
		{fsm.ConditionDiskFull, time.Minute, false, true},
		{fsm.ConditionDiskFull, time.Second, false, false},
		{fsm.ConditionDiskFull, time.Minute, true, false},
		{fsm.ConditionStoreClosed, time.Minute, true, true},
		{fsm.ConditionLogNotApplied, time.Minute, false, true},
		{fsm.ConditionPeerPortBlocked, time.Minute, false, true},
		{fsm.ConditionPeerPortBlocked, time.Minute, true, true},
		{fsm.ConditionDiskLow, time.Minute, false, false},
		{fsm.ConditionDriverDown, time.Minute, false, false},
	} {
		s := newStores(4, fsm.Keyspace{InMemory: c.inMemory})
		want := s.planned("n1")
		if c.moves {
			want = 0
		}

		s.fault("n1", c.condition, c.ago)
		s.plan()
		if got := s.planned("n1"); got != want {
			t.Errorf("%+v: the node should have %d replicas, want %d", c, got, want)
		}
	}
}

// A faulty node cannot catch up, so a drain must not wait for it where the drained node can keep its replicas.
func TestDrainKeepsItsCopyWhileOnlyFaultyNodesAreLeft(t *testing.T) {
	for name, c := range map[string]struct {
		keyspace fsm.Keyspace
		last     string // in every target
	}{
		"balanced":  {fsm.Keyspace{Placement: fsm.Balanced}, "n2"},
		"ring":      {fsm.Keyspace{Placement: fsm.Ring}, "n2"},
		"in memory": {fsm.Keyspace{InMemory: true}, "n1"}, // it has no spare replicas
	} {
		s := newStores(4, c.keyspace)
		s.fault("n1", fsm.ConditionStoreDamaged, time.Hour)
		s.plan()
		s.Must(fsm.DrainNode{Node: "n2", Drain: true})
		s.plan()

		for n, r := range s.State().ReplicasOf("orders") {
			if slices.Index(r.Target, c.last) != 2 {
				t.Fatalf("%s: shard %d has the target %v", name, n, r.Target)
			}
		}
		if s.plan() != 0 {
			t.Errorf("%s: the plan is not stable", name)
		}
	}
}

func TestFaultyStoreLeadsOnlyAsTheLastResort(t *testing.T) {
	s := newStores(3, fsm.Keyspace{})
	s.fault("n1", fsm.ConditionDiskFull, time.Hour)
	k, _ := s.State().Keyspaces.Get("orders")

	for want, reached := range map[string][]string{"n2": {"n1", "n2"}, "n1": {"n1"}} {
		isReached := func(node string) bool { return slices.Contains(reached, node) }
		changes := sharding.ReplaceLeaders(s.State(), k, s.Now(), isReached, isReached)
		other := func(c fsm.ReplicaChange) bool { return s.State().NodeWith(c.Lead) != want }
		if len(changes) == 0 || slices.ContainsFunc(changes, other) {
			t.Errorf("with %v reachable, %s should lead: %+v", reached, want, changes)
		}
	}
}

func TestShardsOnFaultyNodesAreNotInPlace(t *testing.T) {
	for _, c := range []struct {
		condition fsm.ConditionType
		want      string
	}{
		{fsm.ConditionStoreDamaged, fsm.ShardLeaderless},
		{fsm.ConditionDiskFull, fsm.ShardShort},
		{fsm.ConditionDiskLow, fsm.ShardSettled},
	} {
		s := newStores(1, fsm.Keyspace{})
		s.fault("n0", c.condition, 0)
		k, _ := s.State().Keyspaces.Get("orders")
		if got := s.State().ViewShardAt(k, 0).State; got != c.want {
			t.Errorf("with %s the shard is %s, want %s", c.condition, got, c.want)
		}
	}
}
