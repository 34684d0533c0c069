package fsm_test

import (
	"reflect"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// retiring is a cluster with stores on n1, n2 and n3, and one shard of the keyspace "orders" on some of them.
type retiring struct{ *scheduling }

func newRetiring(t *testing.T, k fsm.Keyspace, on ...string) retiring {
	c := retiring{newScheduling(t)}
	for _, node := range []string{"n1", "n2", "n3"} {
		c.must(fsm.RegisterNode{Node: fsm.Node{Name: node, Incarnation: 1}}, fsm.AttachStore{Node: node, Incarnation: 1, Store: "s" + node, Process: 1})
	}

	k.Name, k.Shards, k.Replicas = "orders", 16, len(on)
	c.must(fsm.PutKeyspace{Keyspace: k})
	c.must(fsm.PlanReplicas{Term: 1, Keyspace: "orders", Plans: []fsm.ReplicaPlan{{Version: c.shard().Version, Target: on}}})
	return c
}

func (c retiring) shard() fsm.Replicas { return c.State().ReplicasOf("orders")[0] }

func (c retiring) retire(node string, witnesses ...string) fsm.RetireStore {
	own, _ := c.State().StoreOn(node)
	cmd := fsm.RetireStore{Node: node, Incarnation: 1, Since: own.Since}
	for _, name := range witnesses {
		store, _ := c.State().StoreOn(name)
		cmd.Witnesses = append(cmd.Witnesses, fsm.StoreWitness{Number: store.Number, Since: store.Since})
	}
	return cmd
}

func TestTwoDamagedStoresCannotTrustEachOther(t *testing.T) {
	c := newRetiring(t, fsm.Keyspace{}, "n1", "n2")
	first, second := c.retire("n1", "n2", "n3"), c.retire("n2", "n1", "n3")

	c.must(first)
	c.must(c.retire("n1")) // as after a crash before the files were set aside
	c.refuses(fsm.Conflict, second)

	if r := c.shard(); c.State().NodeWith(r.Leader) != "n2" || !slices.Equal(r.InSync, []uint64{r.Leader}) {
		t.Errorf("the shard is %+v", r)
	}
}

func TestRetirementNeedsACurrentWitness(t *testing.T) {
	for name, change := range map[string]fsm.Command{
		"the witness has reopened":   fsm.AttachStore{Node: "n2", Incarnation: 1, Store: "sn2", Opened: 1, Process: 2},
		"the witness was wiped":      fsm.AttachStore{Node: "n2", Incarnation: 1, Store: "new", Process: 2},
		"the witness is down":        fsm.NodeDown{Node: "n2", Incarnation: 1, Term: 1},
		"the store has opened since": fsm.AttachStore{Node: "n1", Incarnation: 1, Store: "sn1", Opened: 1, Process: 2},
	} {
		t.Run(name, func(t *testing.T) {
			c := newRetiring(t, fsm.Keyspace{}, "n1", "n2")
			c.refuses(fsm.Conflict, c.retire("n1", "n3"))

			late := c.retire("n1", "n2")
			c.must(change)
			c.refuses(fsm.Conflict, late)
		})
	}
}

func TestRetirementEndsWritesThatLackReplicas(t *testing.T) {
	c := newRetiring(t, fsm.Keyspace{}, "n1", "n2", "n3")
	epoch := c.shard().Epoch

	c.must(c.retire("n3", "n1"))
	if c.shard().Epoch != epoch {
		t.Error("a new epoch although two replicas are left")
	}

	c.must(c.retire("n2", "n1"))
	if c.shard().Epoch == epoch {
		t.Error("writes that waited for n2 can be acknowledged from one replica")
	}
}

func TestRetiredStoreCannotJoinLate(t *testing.T) {
	c := newRetiring(t, fsm.Keyspace{}, "n1")
	c.must(fsm.PlanReplicas{Term: 1, Keyspace: "orders", Plans: []fsm.ReplicaPlan{{Version: c.shard().Version, Target: []string{"n2"}}}})
	joining, _ := c.State().StoreOn("n2")
	late := fsm.ReplicaChange{Version: c.shard().Version, Add: joining.Number, Seen: c.State().Revision()}

	c.must(c.retire("n2"), fsm.ChangeReplicas{Keyspace: "orders", By: c.shard().Leader, Changes: []fsm.ReplicaChange{late}})

	if slices.Contains(c.shard().InSync, joining.Number) {
		t.Error("the retired store is in sync")
	}
}

func TestLastCopiesAreNotRetired(t *testing.T) {
	expect := func(c retiring, node string, want fsm.LastCopies) {
		t.Helper()
		cmd := c.retire(node, "n1", "n2", "n3")
		c.refuses(fsm.Conflict, cmd)

		last := c.State().LastCopiesOn(node, func(s *fsm.Store) bool { return cmd.Confirms(c.State(), s) })
		if !reflect.DeepEqual(last, want) {
			t.Errorf("the last copies are %+v, want %+v", last, want)
		}
	}

	single := newRetiring(t, fsm.Keyspace{}, "n1")
	expect(single, "n1", fsm.LastCopies{Keyspaces: []string{"orders"}})

	single.must(fsm.AttachStore{Node: "n1", Incarnation: 1, Store: "new", Process: 2}) // the old files may have been put back
	expect(single, "n1", fsm.LastCopies{Keyspaces: []string{"orders"}})

	expect(newRetiring(t, fsm.Keyspace{Replication: fsm.Multi}, "n1", "n2", "n3"), "n1", fsm.LastCopies{Multi: []string{"orders"}})

	cache := newRetiring(t, fsm.Keyspace{InMemory: true}, "n1")
	cache.must(cache.retire("n1"))
}
