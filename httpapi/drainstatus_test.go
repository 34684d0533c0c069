package httpapi_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/sharding"
)

func condition(node string, kind fsm.ConditionType) fsm.RecordConditions {
	return fsm.RecordConditions{Node: node, Incarnation: 1, Term: fsmtest.Term, Conditions: []fsm.NodeCondition{{Type: kind, Message: "details"}}}
}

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
	c.Must(condition("old", fsm.ConditionLogNotApplied))
	wantDrain(t, status(), "one", "; node old has log_not_applied: details", false)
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

// addStore adds a node with a store.
func addStore(c *fsmtest.Cluster, name string) {
	c.Node(fsm.Node{Name: name})
	c.Must(fsm.AttachStore{Node: name, Incarnation: 1, Store: name, Process: 1})
}

// planKept plans the replicas of the keyspace "kept".
func planKept(c *fsmtest.Cluster) {
	kept, _ := c.State().Keyspaces.Get("kept")
	plans, _ := sharding.PlanReplicas(c.State(), kept, c.Now())
	c.Must(fsm.PlanReplicas{Term: fsmtest.Term, Keyspace: "kept", Plans: plans})
}

// keepOnThreeNodes puts the keyspace "kept" on s1, s2 and s3.
func keepOnThreeNodes(c *fsmtest.Cluster, k fsm.Keyspace) {
	for _, name := range []string{"s1", "s2", "s3"} {
		addStore(c, name)
	}

	k.Name, k.Shards, k.Replicas = "kept", 16, 3
	c.Must(fsm.PutKeyspace{Keyspace: k})
	planKept(c)
}

func TestDrainStatusDoesNotWaitForASlowReplica(t *testing.T) {
	var report diagnosis.Report
	a := newAPI(t, func(c *httpapi.Config) {
		c.Evidence = func(context.Context) diagnosis.Evidence {
			return diagnosis.Evidence{Reports: map[string]diagnosis.Report{"s1": report}}
		}
	})
	c := a.cluster
	keepOnThreeNodes(c.Cluster, fsm.Keyspace{MinInSync: 1})
	addStore(c.Cluster, "s4")
	c.Must(fsm.DrainNode{Node: "s4", Drain: true})

	status := func() client.DrainStatus {
		return want[client.DrainStatus](t, a.do("GET", "/v1/nodes/s4/drain/status", ""), 200)
	}
	drop := func(node string) {
		leader, _ := c.State().StoreOn("s1")
		dropped, _ := c.State().StoreOn(node)
		for n, r := range c.State().ReplicasOf("kept") {
			change := fsm.ReplicaChange{Shard: n, Version: r.Version, Lead: leader.Number, Drop: dropped.Number}
			c.Must(fsm.ChangeReplicas{Keyspace: "kept", Term: fsmtest.Term, Changes: []fsm.ReplicaChange{change}})
		}
	}

	drop("s3")
	wantDrain(t, status(), "kept", "is copying 16 shards", false)
	report.SlowReplicas = map[string]time.Duration{"s2": time.Second, "s3": time.Second}
	wantDrain(t, status(), "kept", "is copying 16 shards", false) // the report is old
	report.At = c.Now()
	wantDrain(t, status(), "kept", "", false)
	drop("s2")
	wantDrain(t, status(), "kept", "is copying 16 shards", false)
}

func TestDrainStatusNamesTheNodeThatShardsWaitFor(t *testing.T) {
	damaged := condition("s4", fsm.ConditionStoreDamaged)
	const stuck = "only a node with a damaged store can take them; node s4 has store_damaged"

	for name, tt := range map[string]struct {
		keyspace fsm.Keyspace
		fault    fsm.Command
		text     string
		blocked  bool
	}{
		"own condition": {fsm.Keyspace{}, condition("s1", fsm.ConditionLogNotApplied), "; node s1 has log_not_applied", false},
		"target down":   {fsm.Keyspace{}, fsm.NodeDown{Node: "s4", Incarnation: 1, Term: fsmtest.Term}, "; node s4 is down", false},
		"target full":   {fsm.Keyspace{}, condition("s4", fsm.ConditionDiskFull), "; node s4 has disk_full", false},
		"with spares":   {fsm.Keyspace{}, damaged, "; node s4 has store_damaged", false},
		"may reopen":    {fsm.Keyspace{InMemory: true}, condition("s4", fsm.ConditionStoreClosed), "; node s4 has store_closed", false},
		"in memory":     {fsm.Keyspace{InMemory: true}, damaged, stuck, true},
		"multi-writer":  {fsm.Keyspace{Replication: fsm.Multi}, damaged, stuck, true},
	} {
		t.Run(name, func(t *testing.T) {
			a := newAPI(t)
			c := a.cluster.Cluster
			status := func() client.DrainStatus {
				return want[client.DrainStatus](t, a.do("GET", "/v1/nodes/s1/drain/status", ""), 200)
			}

			keepOnThreeNodes(c, tt.keyspace)
			addStore(c, "s4")
			c.Must(fsm.DrainNode{Node: "s1", Drain: true})
			planKept(c)

			c.Must(tt.fault)
			wantDrain(t, status(), "kept", tt.text, tt.blocked)

			addStore(c, "s5")
			wantDrain(t, status(), "kept", "still needs node s1", false)
		})
	}
}

// A drain waits for the instance of an every-node group, but not for those on other nodes.
func TestDrainStatusOfAnEveryNodeGroup(t *testing.T) {
	a := newAPI(t)
	c := a.cluster
	role := map[string]string{"role": "edge"}
	c.Node(fsm.Node{Name: "e1", Labels: role, Drivers: []string{"process"}})
	c.Node(fsm.Node{Name: "e2", Labels: role, Drivers: []string{"process"}})
	c.Must(
		fsm.PutTemplate{Template: fsm.Template{Name: "logs", Driver: "process", Command: fsm.SampleCommand}},
		fsm.PutGroup{Group: fsm.Group{Name: "logs", Template: "logs", EveryNode: true, NodeLabels: role}},
	)
	c.Run("logs", "i1", "e1", "127.0.0.1:1", fsm.Healthy)
	status := func() client.DrainStatus {
		return want[client.DrainStatus](t, a.do("GET", "/v1/nodes/e1/drain/status", ""), 200)
	}

	c.Must(fsm.DrainNode{Node: "e1", Drain: true})
	wantDrain(t, status(), "logs", "node e1 still has 1 instance of group logs", false)
	c.Must(fsm.NodeDown{Node: "e1", Incarnation: 1, Term: fsmtest.Term})
	wantDrain(t, status(), "logs", "", false) // although e2 has no instance yet
}

func TestDrainNamesVolumesAndDoesNotWaitForThem(t *testing.T) {
	a := newAPI(t)
	c := a.cluster
	c.Node(fsm.Node{Name: "old"})
	c.Must(
		fsm.PutTemplate{Template: fsm.Template{Name: "db", Driver: "process", Command: fsm.SampleCommand, Volumes: []fsm.VolumeMount{{Name: "data"}}}},
		fsm.PutGroup{Group: fsm.Group{Name: "db", Template: "db", MinSize: 1, MaxSize: 1, Desired: 1}},
	)
	c.Run("db", "i1", "old", "127.0.0.1:1", fsm.Healthy)
	c.Must(fsm.DrainNode{Node: "old", Drain: true})

	st := want[client.DrainStatus](t, a.do("GET", "/v1/nodes/old/drain/status", ""), 200)
	if !st.Done || len(st.Staying) != 1 || st.Staying[0].Message != "volume db/data stays on node old, and so does group db" {
		t.Errorf("got %+v", st)
	}
}

func TestDrainStatusWaitsUntilAMemberHasStopped(t *testing.T) {
	a := newAPI(t)
	c := a.cluster
	c.Node(fsm.Node{Name: "old"})
	c.Node(fsm.Node{Name: "free"})
	c.RunMemberOnVolumes(fsmtest.MemberTemplate("shop-db1"), "old", fsm.CheckPassing)
	c.Must(fsm.DrainNode{Node: "old", Drain: true})
	status := func() client.DrainStatus {
		return want[client.DrainStatus](t, a.do("GET", "/v1/nodes/old/drain/status", ""), 200)
	}

	wantDrain(t, status(), "shop-db1", "node old still has member shop-db1 of set db", false)
	c.StopVolumeUsers("shop-db1")
	wantDrain(t, status(), "shop-db1", "", false)
	if hint := status().Staying[0].Hint; !strings.Contains(hint, "paceline volume move shop-db1/data free") {
		t.Errorf("the hint is %q", hint)
	}
}
