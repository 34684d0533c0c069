package diagnosis_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// addKeyspace creates "carts" with 16 shards on some nodes, the first of which leads.
func (c *cluster) addKeyspace(k fsm.Keyspace, nodes ...string) {
	k.Name, k.Shards = "carts", 16
	c.Must(fsm.PutKeyspace{Keyspace: k})
	c.planShards(nodes...)
	c.pass(time.Minute)
}

// addKeyspaceWithout creates "carts" on the first three nodes, and drains the further nodes that it needs.
func (c *cluster) addKeyspaceWithout(k fsm.Keyspace, drained ...string) {
	for _, name := range drained {
		c.addNode(name)
	}

	c.addKeyspace(k, "n1", "n2", "n3")
	for _, name := range drained {
		c.Must(fsm.DrainNode{Node: name, Drain: true})
	}
	c.pass(time.Minute)
}

func (c *cluster) planShards(nodes ...string) { c.planShardsOf("carts", nodes...) }

func (c *cluster) planShardsOf(keyspace string, nodes ...string) {
	plan := fsm.PlanReplicas{Term: fsmtest.Term, Keyspace: keyspace}
	for n, r := range c.State().ReplicasOf(keyspace) {
		plan.Plans = append(plan.Plans, fsm.ReplicaPlan{Shard: n, Version: r.Version, Target: nodes})
	}
	c.Must(plan)
}

func (c *cluster) expectShards(want client.KeyspaceSummary) {
	c.t.Helper()
	got := c.diagnose().Keyspaces[0]
	want.Name, want.Shards, want.Replicas = "carts", 16, got.Replicas
	if got != want {
		c.t.Errorf("got %+v, want %+v", got, want)
	}
}

// Nobody writes, so the state has all replicas in sync throughout.
func TestReplicasOnFaultyNodesAreMissing(t *testing.T) {
	c := newCluster(t)
	c.addKeyspace(fsm.Keyspace{Replicas: 3}, "n1", "n2", "n3")
	c.expect()
	c.expectShards(client.KeyspaceSummary{Settled: 16})

	c.setConditions("n3", fsm.ConditionStoreDamaged)
	contains(t, c.expect("store_damaged n3", "replicas_missing carts")[0].Hint, "the store repairs itself from the other replicas")
	contains(t, c.expect("store_damaged n3", "replicas_missing carts")[1].Message, "16 of 16 shards with fewer than 3 replicas: the replicas on n3")
	c.expectShards(client.KeyspaceSummary{Short: 16})

	c.setConditions("n2", fsm.ConditionDiskFull)
	c.expect("disk_full n2", "store_damaged n3", "writes_refused carts")

	c.setConditions("n1", fsm.ConditionStoreClosed)
	c.expect("disk_full n2", "store_damaged n3", "store_closed n1", "shards_unavailable carts")
	c.expectShards(client.KeyspaceSummary{Unavailable: 16})
}

func TestKeyspaceInMemoryNeedsNoDisk(t *testing.T) {
	c := newCluster(t)
	c.addKeyspace(fsm.Keyspace{Replicas: 3, InMemory: true}, "n1", "n2", "n3")
	c.setConditions("n3", fsm.ConditionDiskFull)
	c.expect("disk_full n3")
}

func TestLastCopyDamaged(t *testing.T) {
	c := newCluster(t)
	c.addKeyspace(fsm.Keyspace{Replicas: 1}, "n3")
	c.setConditions("n3", fsm.ConditionStoreDamaged)
	hint := c.expect("store_damaged n3", "last_copy_damaged carts")[0].Hint
	contains(t, hint, "it is checking its files, or has just opened; keep its store directory")

	delete(c.in.Reports, "n3")
	problems := diagnosis.Diagnose(c.in).Problems
	damaged := slices.IndexFunc(problems, func(p client.StatusProblem) bool { return p.Code == "store_damaged" })
	contains(t, problems[damaged].Hint, "it may hold the only copy of data of keyspace carts, so keep its store directory")
}

func TestDamagedStoreGivesItsOwnAdvice(t *testing.T) {
	c := newCluster(t)
	c.addKeyspace(fsm.Keyspace{Replicas: 1}, "n3")
	c.setConditions("n3", fsm.ConditionStoreDamaged)

	r := c.in.Reports["n3"]
	r.StoreAdvice = "it is salvaging its data"
	c.in.Reports["n3"] = r
	contains(t, c.expect("store_damaged n3", "last_copy_damaged carts")[0].Hint, r.StoreAdvice)
}

func TestFewerNodesThanReplicas(t *testing.T) {
	c := newCluster(t)
	c.addKeyspaceWithout(fsm.Keyspace{Replicas: 4}, "n4")
	c.expect("too_few_nodes carts")

	c.Must(fsm.DrainNode{Node: "n4"})
	c.planShards("n1", "n2", "n3", "n4")
	c.expectQuiet(15 * time.Second)

	c.pass(5 * time.Second)
	c.expect("replicas_catching_up carts")
}

func TestTooFewNodesForWrites(t *testing.T) {
	c := newCluster(t)
	c.addKeyspaceWithout(fsm.Keyspace{Replicas: 5}, "n4", "n5")
	c.expect("writes_refused carts", "too_few_nodes carts")
}

func TestMovesAreHarmless(t *testing.T) {
	c := newCluster(t)
	c.addNode("n4")
	c.addKeyspace(fsm.Keyspace{Replicas: 3}, "n1", "n2", "n3")

	c.Must(fsm.DrainNode{Node: "n3", Drain: true})
	c.planShards("n1", "n2", "n4")
	c.expectQuiet(time.Minute)
	c.expectShards(client.KeyspaceSummary{Moving: 16})
}

func TestShardsByNode(t *testing.T) {
	for name, tt := range map[string]struct {
		replication, damaged string
		want                 map[string]int
	}{
		"the leader serves":    {"", "n3", map[string]int{"n1": 16}},
		"a damaged leader":     {"", "n1", nil},
		"every replica serves": {"multi", "n3", map[string]int{"n1": 16, "n2": 16}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.addKeyspace(fsm.Keyspace{Replicas: 3, Replication: tt.replication}, "n1", "n2", "n3")
			c.setConditions(tt.damaged, fsm.ConditionStoreDamaged)

			got := c.diagnose().ShardsByNode["carts"]
			if !maps.Equal(got, tt.want) {
				t.Errorf("got %v, want %v", got, tt.want)
			}
		})
	}
}
