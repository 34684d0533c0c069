package drain_test

import (
	"fmt"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/drain"
	"github.com/pacelinehq/paceline/sharding"
)

// cluster returns nodes n1, n2 and so on, with a store each.
func cluster(nodes int) *fsmtest.Cluster {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	for k := range nodes {
		name := fmt.Sprint("n", k+1)
		c.Must(
			fsm.RegisterNode{Node: fsm.Node{Name: name, Incarnation: 1, Drivers: []string{"process"}}},
			fsm.AttachStore{Node: name, Incarnation: 1, Store: "store-" + name, Process: 1},
		)
	}
	return c
}

func preview(t *testing.T, c *fsmtest.Cluster, dead string) string {
	t.Helper()
	moves, err := drain.Preview(c.State(), "n1", c.Now(), func(node string) (alive, known bool) { return node != dead, true })
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(moves)
}

func TestPreviewOfShards(t *testing.T) {
	for name, k := range map[string]struct {
		nodes int
		want  string
	}{
		"a fourth node takes them": {4, "[{keyspace orders 12 map[n2:4 n3:4 n4:4] 0 0 }]"},
		"three nodes keep them":    {3, "[{keyspace orders 16 map[] 16 0 no other node can take these replicas; the node keeps them, and others lead the shards}]"},
		"two nodes":                {2, "[{keyspace orders 16 map[] 16 0 writes need 2 replicas in sync, and there are too few other nodes}]"},
		"one node":                 {1, "[{keyspace orders 16 map[] 16 0 no other node can store data}]"},
	} {
		c := cluster(k.nodes)
		c.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: 16, Replicas: min(3, k.nodes), MinInSync: min(2, k.nodes)}})
		orders, _ := c.State().Keyspaces.Get("orders")
		plans, _ := sharding.PlanReplicas(c.State(), orders, c.Now())
		c.Must(fsm.PlanReplicas{Term: fsmtest.Term, Keyspace: "orders", Plans: plans})

		if got := preview(t, c, ""); got != k.want {
			t.Errorf("%s:\n got %s\nwant %s", name, got, k.want)
		}
	}
}

func TestPreviewOfAGroupAtItsMaximum(t *testing.T) {
	c := cluster(3)
	c.Template()
	c.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MinSize: 1, MaxSize: 1, Desired: 1}})
	c.Run("web", "i1", "n1", "127.0.0.1:1", fsm.Healthy)

	if got, want := preview(t, c, "n2"), "[{group web 1 map[n3:1] 0 0 }]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
