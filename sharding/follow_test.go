package sharding_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/sharding"
)

// following has the group "lots" with durable keys, and an instance on each node, named like the node.
type following struct {
	stores
	now time.Time
}

func newFollowing(nodes int, data fsm.Keyspace) *following {
	f := &following{Cluster: fsmtest.New(), now: time.Now()}
	f.Clock = func() time.Time { return f.now }
	f.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	f.Must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}))
	f.Template()
	data.Name = "lots-data"
	service := &fsm.Service{RouteByShard: &fsm.ShardRoute{Key: "path:1", Durable: true}}
	f.Must(fsm.ApplyDescriptions{
		Groups:    []fsm.PutGroup{{Group: fsm.Group{Name: "lots", Template: "web", MaxSize: 10, Service: service}}},
		Keyspaces: []fsm.PutKeyspace{{Keyspace: fsm.Keyspace{Name: "lots", Shards: 4}}, {Keyspace: data}},
	})

	for n := range nodes {
		name := fmt.Sprint("n", n+1)
		f.Node(fsm.Node{Name: name})
		f.Must(fsm.AttachStore{Node: name, Incarnation: 1, Store: "store-" + name, Process: 1})
		f.Run("lots", name, name, fmt.Sprintf("10.0.0.%d:80", n+1), fsm.Healthy)
	}
	f.planData()
	return f
}

// give makes an instance the owner of the map's shards from first to last.
func (f *following) give(owner string, first, last int) {
	plan := fsm.PlanShards{Term: fsmtest.Term, Keyspace: "lots"}
	for n := first; n <= last; n++ {
		shard, _ := f.State().ShardAt("lots", n)
		plan.Plans = append(plan.Plans, fsm.ShardPlan{Shard: n, Epoch: shard.Epoch, To: owner, Revoke: shard.Owner != ""})
	}
	f.Must(plan)
}

func (f *following) planData() (changed int, wake time.Time) {
	k, _ := f.State().DurableData("lots")
	plans, wake := sharding.PlanReplicas(f.State(), k, f.now)
	f.Must(fsm.PlanReplicas{Term: fsmtest.Term, Keyspace: k.Name, Plans: plans})
	return len(plans), wake
}

func (f *following) leaders() (nodes []string) {
	for _, row := range f.State().ReplicasOf("lots-data") {
		nodes = append(nodes, row.Target[0])
	}
	return nodes
}

func TestStoredLeaderFollowsASettledOwner(t *testing.T) {
	f := newFollowing(3, fsm.Keyspace{Shards: 8})
	follow := func(want ...string) {
		t.Helper()
		changed, wake := f.planData()
		if changed > 0 || wake.IsZero() {
			t.Fatalf("%d leaders follow at once; the next plan is at %v", changed, wake)
		}

		f.now = wake
		f.planData()
		if got := f.leaders(); !slices.Equal(got, want) {
			t.Fatalf("the leaders are %v, want %v", got, want)
		}
		if changed, wake := f.planData(); changed > 0 || !wake.IsZero() {
			t.Fatalf("%d leaders move again; the next plan is at %v", changed, wake)
		}
	}

	f.give("n3", 0, 3)
	follow("n3", "n3", "n3", "n3", "n3", "n3", "n3", "n3")
	f.give("n2", 1, 2)
	follow("n3", "n3", "n2", "n2", "n2", "n2", "n3", "n3")

	f.Report("n3", fsm.Failed, "")
	if changed, _ := f.planData(); changed > 0 {
		t.Errorf("%d leaders move before their keys have the next owner", changed)
	}
}

func TestStoredLeaderFollowsOnlyAmongItsReplicas(t *testing.T) {
	f := newFollowing(5, fsm.Keyspace{Shards: 12})
	before := f.State().ReplicasOf("lots-data")
	f.give("n5", 0, 3)
	f.now = f.now.Add(time.Minute)
	f.planData()

	for n, row := range f.State().ReplicasOf("lots-data") {
		isSameSet := slices.Equal(slices.Sorted(slices.Values(row.Target)), slices.Sorted(slices.Values(before[n].Target)))
		if !isSameSet || slices.Index(row.Target, "n5") > 0 {
			t.Errorf("shard %d was on %v, and is on %v", n, before[n].Target, row.Target)
		}
	}
}

func TestStoredLeaderStaysIfFrozenOrSharedByOwners(t *testing.T) {
	for _, data := range []fsm.Keyspace{{Shards: 12, Frozen: true}, {Shards: 3}} {
		f := newFollowing(3, data)
		f.give("n3", 0, 3)
		f.now = f.now.Add(time.Minute)
		if changed, _ := f.planData(); changed > 0 {
			t.Errorf("%d of %d leaders follow", changed, data.Shards)
		}
	}
}
