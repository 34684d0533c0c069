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

const shards = 64

// fleet is a keyspace "orders" whose owners come and go.
type fleet struct {
	*fsmtest.Cluster
	t interface{ Fatalf(string, ...any) }
}

func newFleet(t interface{ Fatalf(string, ...any) }, k fsm.Keyspace) *fleet {
	f := &fleet{Cluster: fsmtest.New(), t: t}
	f.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	f.Node(fsm.Node{Name: "n1", Incarnation: 1})
	f.Template()
	f.Group("workers", nil)
	k.Name, k.Owners = "orders", "workers"
	f.Must(fsm.PutKeyspace{Keyspace: k})
	return f
}

func (f *fleet) keyspace() *fsm.Keyspace {
	k, _ := f.State().Keyspaces.Get("orders")
	return k
}

// plan proposes one plan, and returns how many shards it names.
func (f *fleet) plan() int {
	plans, _ := sharding.Plan(f.State(), f.keyspace(), f.State().Time(), time.Time{})
	if len(plans) > 0 {
		f.Must(fsm.PlanShards{Term: fsmtest.Term, Keyspace: "orders", Generation: f.keyspace().Generation, Plans: plans})
	}
	return len(plans)
}

// release has every owner release what it was asked for.
func (f *fleet) release() int {
	var list []fsm.ReleasedShard
	for n, s := range f.State().ShardsOf("orders") {
		if s.Next != "" {
			list = append(list, fsm.ReleasedShard{Shard: n, Epoch: s.Epoch})
		}
	}
	if len(list) > 0 {
		f.Must(fsm.ReleaseShards{Keyspace: "orders", Shards: list})
	}
	return len(list)
}

// settle plans and releases until nothing is left to do, and returns how many shards moved.
func (f *fleet) settle() int {
	before := f.State().ShardsOf("orders")
	for range 4 {
		if f.plan()+f.release() == 0 {
			moved := 0
			for n, s := range f.State().ShardsOf("orders") {
				if s.Owner != before[n].Owner {
					moved++
				}
			}
			return moved
		}
	}
	f.t.Fatalf("it does not settle: %+v", f.State().ShardsOf("orders"))
	return 0
}

func (f *fleet) counts() map[string]int {
	has := map[string]int{}
	for _, s := range f.State().ShardsOf("orders") {
		has[s.Owner]++
	}
	return has
}

// Whatever happens to the owners, every shard gets a living one, the parts are equal, epochs
// only grow, and no more shards move than must.
func TestPlan(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f := newFleet(t, fsm.Keyspace{Shards: shards})
		var living []string
		epochs := make([]uint64, shards)
		for step := range rapid.IntRange(1, 12).Draw(t, "steps") {
			ended := 0
			switch kind := rapid.IntRange(0, 3).Draw(t, "kind"); {
			case kind <= 1 || len(living) < 2:
				id := fmt.Sprintf("i%02d", step)
				f.Run("workers", id, "n1", "10.0.0.1:80", fsm.Healthy)
				living = append(living, id)
			default:
				at := rapid.IntRange(0, len(living)-1).Draw(t, "which")
				ended = f.counts()[living[at]]
				if kind == 2 {
					f.Report(living[at], fsm.Failed, "")
				} else {
					f.Drain(living[at], fsm.Healthy)
				}
				living = slices.Delete(living, at, at+1)
			}
			moved := f.settle()
			counts := f.counts()
			for _, id := range living {
				if n := counts[id]; n < shards/len(living) || n > (shards+len(living)-1)/len(living) {
					t.Fatalf("%s has %d of %d shards, with %d owners", id, n, shards, len(living))
				}
			}
			if len(counts) != len(living) {
				t.Fatalf("owners %v, living %v", counts, living)
			}
			if most := max(ended, (shards+len(living)-1)/len(living)); moved > most {
				t.Fatalf("%d shards moved, %d had to", moved, most)
			}
			for n, s := range f.State().ShardsOf("orders") {
				if s.Epoch < epochs[n] {
					t.Fatalf("shard %d went from epoch %d to %d", n, epochs[n], s.Epoch)
				}
				epochs[n] = s.Epoch
			}
		}
	})
}

func TestRingMovesOnlyToTheNewOne(t *testing.T) {
	f := newFleet(t, fsm.Keyspace{Shards: 1024, Placement: fsm.Ring})
	for _, id := range []string{"i1", "i2", "i3"} {
		f.Run("workers", id, "n1", "10.0.0.1:80", fsm.Healthy)
	}
	f.settle()
	before := f.State().ShardsOf("orders")
	f.Run("workers", "i4", "n1", "10.0.0.1:80", fsm.Healthy)
	f.settle()
	for n, s := range f.State().ShardsOf("orders") {
		if s.Owner != before[n].Owner && s.Owner != "i4" {
			t.Fatalf("shard %d went from %s to %s", n, before[n].Owner, s.Owner)
		}
	}
	for id, n := range f.counts() {
		if n < 1024/4*6/10 || n > 1024/4*14/10 {
			t.Errorf("%s has %d of 1024 shards", id, n)
		}
	}
}

func TestAnOwnerThatFailsItsChecksGetsNoMore(t *testing.T) {
	for _, placement := range []string{fsm.Balanced, fsm.Ring} {
		f := newFleet(t, fsm.Keyspace{Shards: shards, Placement: placement})
		for _, id := range []string{"i1", "i2", "i3"} {
			f.Run("workers", id, "n1", "10.0.0.1:80", fsm.Healthy)
		}
		f.settle()
		f.Run("workers", "i4", "n1", "10.0.0.1:80", fsm.Healthy)
		f.plan()
		f.Report("i4", fsm.Running, fsm.Unhealthy) // before it has got anything
		f.settle()
		if n := f.counts()["i4"]; n != 0 {
			t.Errorf("%s: it gets %d shards", placement, n)
		}
		f.Report("i4", fsm.Failed, "")
		had := f.counts()["i2"]
		f.Report("i2", fsm.Running, fsm.Unhealthy)
		f.Report("i3", fsm.Failed, "")
		f.settle()
		if have := f.counts(); have["i2"] != had || have["i1"] != shards-had {
			t.Errorf("%s: it had %d shards: %v", placement, had, have)
		}
	}
}

func TestADrainMovesOnlyTheShardsOfItsNode(t *testing.T) {
	f := newFleet(t, fsm.Keyspace{Shards: shards})
	f.Node(fsm.Node{Name: "n2", Incarnation: 1})
	f.Must(fsm.SetDesired{Group: "workers", To: 3})
	f.Run("workers", "i1", "n1", "10.0.0.1:80", fsm.Healthy)
	f.Run("workers", "i2", "n1", "10.0.0.1:80", fsm.Healthy)
	f.Run("workers", "i3", "n2", "10.0.0.2:80", fsm.Healthy)
	f.settle()
	f.Must(fsm.DrainNode{Node: "n1", Drain: true})

	for _, old := range []string{"i1", "i2"} {
		had := f.counts()[old]
		f.Run("workers", old+"-new", "n2", "10.0.0.2:80", fsm.Healthy)
		moved := f.settle()
		f.Drain(old, fsm.Healthy)
		moved += f.settle()
		if moved != had {
			t.Errorf("%s had %d shards, and %d moved", old, had, moved)
		}
	}
}

func TestAnOwnerHasItsTimeToRelease(t *testing.T) {
	f := newFleet(t, fsm.Keyspace{Shards: 16, ReleaseTimeout: fsm.Duration(time.Hour)})
	f.Run("workers", "i1", "n1", "10.0.0.1:80", fsm.Healthy)
	f.settle()
	f.Run("workers", "i2", "n1", "10.0.0.1:80", fsm.Healthy)
	if n := f.plan(); n != 8 {
		t.Fatalf("%d shards are to move, want 8", n)
	}
	now := f.State().Time()
	plans, wake := sharding.Plan(f.State(), f.keyspace(), now.Add(59*time.Minute), time.Time{})
	if len(plans) != 0 || wake.Sub(now) < 59*time.Minute || wake.Sub(now) > time.Hour {
		t.Errorf("%d plans before the time is over; the next plan in %s", len(plans), wake.Sub(now))
	}
	if plans, _ := sharding.Plan(f.State(), f.keyspace(), now.Add(61*time.Minute), time.Time{}); len(plans) != 8 {
		t.Errorf("%d plans after the time, want 8", len(plans))
	}
	if plans, _ := sharding.Plan(f.State(), f.keyspace(), now.Add(61*time.Minute), now.Add(10*time.Minute)); len(plans) != 0 {
		t.Errorf("%d shards are taken from owners that could not release them", len(plans))
	}
	frozen := *f.keyspace()
	frozen.Frozen = true
	f.Must(fsm.PutKeyspace{Keyspace: frozen})
	f.plan()
	if f.release() != 0 || f.counts()["i1"] != 16 {
		t.Errorf("a frozen keyspace moves shards: %v", f.counts())
	}
	f.Report("i1", fsm.Failed, "")
	f.plan()
	if f.counts()["i2"] != 16 {
		t.Errorf("a frozen keyspace leaves shards without an owner: %v", f.counts())
	}
}
