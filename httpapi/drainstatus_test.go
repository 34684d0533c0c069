package httpapi_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/fsmtest"
	"github.com/pacelinehq/paceline/sharding"
)

// wantDrain checks what the drain of a node waits for about one group or keyspace; "" for nothing.
func wantDrain(t *testing.T, st client.DrainStatus, name, text string, blocked bool) {
	t.Helper()
	var got client.DrainPending
	if k := slices.IndexFunc(st.Pending, func(p client.DrainPending) bool { return p.Name == name }); k >= 0 {
		got = st.Pending[k]
	}
	if !strings.Contains(got.Message+got.Hint, text) || st.Done != (text == "") || got.Blocked != blocked {
		t.Errorf("got %+v, want %q and blocked = %v", st, text, blocked)
	}
}

func TestDrainStatusWaitsForReplacements(t *testing.T) {
	a := newAPI(t)
	c := a.cluster
	c.Node(fsm.Node{Name: "old"})
	c.Node(fsm.Node{Name: "new"})
	c.Must(
		fsm.PutTemplate{Template: fsm.Template{Name: "one", Driver: "process", Command: fsm.SampleCommand}},
		fsm.PutGroup{Group: fsm.Group{Name: "one", Template: "one", MinSize: 1, MaxSize: 1, Desired: 1}},
	)
	c.Run("one", "i1", "old", "127.0.0.1:1", fsm.Healthy)
	status := func() client.DrainStatus {
		return want[client.DrainStatus](t, a.do("GET", "/v1/nodes/old/drain/status", ""), 200)
	}

	problem(t, a.do("GET", "/v1/nodes/n9/drain/status", ""), 404, fsm.NotFound)
	if st := status(); st.Drained || st.Done {
		t.Errorf("before the drain: %+v", st)
	}
	c.Must(fsm.DrainNode{Node: "old", Drain: true})
	wantDrain(t, status(), "one", "node old still has 1 instance of group one", false)
	c.Must(fsm.NodeDown{Node: "old", Incarnation: 1, Term: fsmtest.Term})
	wantDrain(t, status(), "one", "group one has 0 of 1 instances healthy", false)
	c.Run("one", "i2", "new", "127.0.0.1:2", fsm.Healthy)
	wantDrain(t, status(), "one", "", false)
}

func TestDrainStatusWaitsForShards(t *testing.T) {
	for nodes, k := range map[int]struct {
		afterPlan, afterHandOver string
		blocked                  bool
	}{
		2: {"keyspace update kept --replicas 1", "writes need 2 replicas in sync", true},
		3: {"keyspace kept still needs node s1 for", "", false},
		4: {"keyspace kept still needs node s1 for", "still needs node s1", false},
	} {
		a := newAPI(t)
		c := a.cluster
		for n := range nodes {
			name := fmt.Sprint("s", n+1)
			c.Node(fsm.Node{Name: name})
			c.Must(fsm.AttachStore{Node: name, Incarnation: 1, Store: name, Process: 1})
		}
		c.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "kept", Shards: 16, Replicas: min(3, nodes), MinInSync: 2}})
		plan := func() {
			kept, _ := c.State().Keyspaces.Get("kept")
			plans, _ := sharding.PlanReplicas(c.State(), kept, c.Now())
			c.Must(fsm.PlanReplicas{Term: fsmtest.Term, Keyspace: "kept", Plans: plans})
		}
		status := func() client.DrainStatus {
			return want[client.DrainStatus](t, a.do("GET", "/v1/nodes/s1/drain/status", ""), 200)
		}

		plan()
		c.Must(fsm.DrainNode{Node: "s1", Drain: true})
		plan()
		wantDrain(t, status(), "kept", k.afterPlan, k.blocked)

		for n, r := range c.State().ReplicasOf("kept") {
			next, _ := c.State().StoreOn(r.Target[0])
			c.Must(fsm.ChangeReplicas{Keyspace: "kept", Term: fsmtest.Term, Changes: []fsm.ReplicaChange{{Shard: n, Version: r.Version, Lead: next.Number}}})
		}
		wantDrain(t, status(), "kept", k.afterHandOver, k.blocked)
	}
}
