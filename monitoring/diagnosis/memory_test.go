package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func TestQuota(t *testing.T) {
	c := newCluster(t)
	c.addKeyspace(fsm.Keyspace{Replicas: 3, QuotaMiB: 100}, "n1", "n2", "n3")

	c.in.KeyspaceBytes = map[string]int64{"carts": 79 << 20}
	c.expect()

	c.in.KeyspaceBytes["carts"] = 80 << 20
	c.expect("quota_low carts")

	c.in.KeyspaceBytes["carts"] = 100 << 20
	contains(t, c.expect("quota_reached carts")[0].Hint, "--quota")
}

func TestRestoreWouldNotFit(t *testing.T) {
	c := newCluster(t)
	c.addKeyspace(fsm.Keyspace{Replicas: 3}, "n1", "n2", "n3")
	hold := func(limit, bytes int64) {
		c.in.KeyMemory = map[string]diagnosis.KeyMemory{"n2": {Limit: limit, ByKeyspace: map[string]int64{"carts": bytes}}}
	}

	hold(100<<20, 50<<20)
	c.expect()

	hold(0, 51<<20)
	c.expect()

	hold(100<<20, 51<<20)
	contains(t, c.expect("restore_would_not_fit n2")[0].Message, "100 MiB that node n2")
}

func TestFullNodeNamesTheLargestKeyspace(t *testing.T) {
	c := newCluster(t)
	c.addKeyspace(fsm.Keyspace{Replicas: 3}, "n1", "n2", "n3")
	c.setConditions("n2", fsm.ConditionMemoryFull)
	c.in.KeyMemory = map[string]diagnosis.KeyMemory{"n2": {ByKeyspace: map[string]int64{"carts": 1}}}
	contains(t, c.expect("memory_full n2")[0].Message, "keyspace carts takes the most")
}

func TestFullNodeLeadsToTheBiggestDurableKeys(t *testing.T) {
	c := newDurableCluster(t)
	c.setConditions("n2", fsm.ConditionMemoryFull)
	c.in.KeyMemory = map[string]diagnosis.KeyMemory{"n2": {ByKeyspace: map[string]int64{"lots-data": 1}}}

	hints := map[string]string{}
	for _, p := range c.diagnose().Problems {
		hints[p.Code] = p.Hint
	}
	contains(t, hints["memory_full"], "paceline durable list lots --biggest")
}

func TestReplicasThatFitNowhere(t *testing.T) {
	c := newCluster(t)
	c.addKeyspace(fsm.Keyspace{Replicas: 3}, "n1", "n2")
	c.pass(time.Minute)
	contains(t, c.expect("replicas_unplaced carts")[0].Message, "no other node has the memory")
}

// The leader needs a moment to plan replicas on a node that has returned.
func TestReturningNodeIsNoLackOfMemory(t *testing.T) {
	c := newCluster(t)
	c.addKeyspace(fsm.Keyspace{Replicas: 3}, "n1", "n2")
	c.setConditions("n3", fsm.ConditionStoreClosed)
	c.pass(time.Minute)

	c.setConditions("n3")
	c.expect()
	c.expectQuiet(10 * time.Second)
}
