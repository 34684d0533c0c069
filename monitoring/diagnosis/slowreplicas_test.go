package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// waitFor has n1 report that its commits wait for a node.
func (c *cluster) waitFor(node string) {
	r := c.in.Reports["n1"]
	r.SlowReplicas = map[string]time.Duration{node: 302 * time.Millisecond}
	c.in.Reports["n1"] = r
}

// leaveOut drops a node from all shards of "carts".
func (c *cluster) leaveOut(node string) {
	store, _ := c.State().StoreOn(node)
	change := fsm.ChangeReplicas{Term: fsmtest.Term, Keyspace: "carts"}
	for n, r := range c.State().ReplicasOf("carts") {
		change.Changes = append(change.Changes, fsm.ReplicaChange{Shard: n, Version: r.Version, Drop: store.Number})
	}
	c.Must(change)
	c.pass(30 * time.Second)
}

func TestSlowReplicaIsNamed(t *testing.T) {
	c := newCluster(t)
	c.addKeyspace(fsm.Keyspace{Replicas: 3}, "n1", "n2", "n3")
	c.waitFor("n3")
	contains(t, c.expect("replica_slow n3")[0].Message, "it takes 300ms to acknowledge a write, far longer than its peers; writes to 16 shards wait for it")

	c.leaveOut("n3")
	found := c.expect("replica_slow n3", "replicas_catching_up carts")
	contains(t, found[0].Message, "peers; it is left out of 16 shards")
	contains(t, found[1].Cause.Code, "replica_slow")

	c.Must(fsm.DrainNode{Node: "n3", Drain: true})
	c.expectHint("too_few_nodes", "add a node to take the replicas of n3, or repair it")
}

func TestSlowReplicaIsNamedWithoutWrites(t *testing.T) {
	const fast, slow = 2 * time.Millisecond, 300 * time.Millisecond
	for name, tc := range map[string]struct {
		keyspace   fsm.Keyspace
		others, n3 time.Duration
		want       []string
	}{
		"one slow disk":          {fsm.Keyspace{Replicas: 3}, fast, slow, []string{"replica_slow n3"}},
		"under 100 ms":           {fsm.Keyspace{Replicas: 3}, fast, 99 * time.Millisecond, nil},
		"all disks equally slow": {fsm.Keyspace{Replicas: 3}, slow, slow, nil},
		"no replica is on disk":  {fsm.Keyspace{Replicas: 3, InMemory: true}, fast, slow, nil},
		"one finding is enough":  {fsm.Keyspace{Replicas: 3}, fast, 2 * time.Second, []string{"disk_slow n3"}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.addKeyspace(tc.keyspace, "n1", "n2", "n3")
			probe := func(node string, s *diagnosis.Instability, times int, took time.Duration) {
				c.count(node, s, times, diagnosis.Step, func(now time.Time) { s.NoteWrite(took, now) })
			}
			probe("n1", &diagnosis.Instability{}, 5, tc.others)
			probe("n2", &diagnosis.Instability{}, 5, tc.others)

			var n3 diagnosis.Instability
			probe("n3", &n3, 3, fast)
			probe("n3", &n3, 4, tc.n3)
			c.expect()
			probe("n3", &n3, 1, tc.n3)
			c.expect(tc.want...)
		})
	}
}
