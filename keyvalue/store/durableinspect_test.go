package store_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
)

func (w lots) inspect(node, key string) (durablekeys.Details, error) {
	return w.Nodes()[node].Store.DurableKeys().Inspect(w.context(), "lots", key, durablekeys.Query{})
}

// wantInspected expects an operator to read the key 42, with the one value of its first write.
func (w lots) wantInspected(node string) {
	w.t.Helper()
	if got, err := w.inspect(node, "42"); err != nil || got.Revision != 1 || valuesOf(got.State()) != "bid=1" {
		w.t.Errorf("an operator at %s reads %+v: %v", node, got, err)
	}
}

// wantListed expects an operator's list to have only that key.
func (w lots) wantListed(node string) {
	w.t.Helper()
	list, _, err := w.Nodes()[node].Store.DurableKeys().List(w.context(), "lots", "", "", 10)
	if err != nil || len(list) != 1 || list[0].Key != "42" || list[0].Revision != 1 {
		w.t.Errorf("an operator at %s lists %+v: %v", node, list, err)
	}
}

func (w lots) loseMachine(node string) {
	w.Kill(node)
	row, _ := w.State().Nodes.Get(node)
	w.Must(fsm.NodeDown{Node: node, Incarnation: row.Incarnation, Term: w.State().Term()})
	pass(5 * time.Second)
}

func (w lots) setMinInSync(replicas int) {
	data := *w.keyspace(lotsData)
	data.MinInSync = replicas
	w.Must(fsm.PutKeyspace{Keyspace: data})
}

// neighborOf returns another key of the same stored shard.
func (w lots) neighborOf(key string) string {
	shardOf := func(key string) int {
		n, _ := sharding.ShardOf(w.keyspace(lotsData), entries.HeadName(key))
		return n
	}
	for k := range 100 {
		if other := fmt.Sprint("lot-", k); shardOf(other) == shardOf(key) {
			return other
		}
	}
	w.t.Fatal("no key shares the shard")
	return ""
}

func TestOnlyAnOperatorReadsTheLastReplica(t *testing.T) {
	withLots(t, threeDisks(), func(t *testing.T, w lots) {
		w.must(w.write("n1", w.owner("42"), set(0, "bid", "1")))
		pass(2 * time.Second)
		nodes := w.replicas("42")
		w.loseMachine(nodes[1])
		w.loseMachine(nodes[0])

		w.wantInspected(nodes[2])
		w.wantListed(nodes[2])
		if state, err := w.read(nodes[2], w.owner("42")); err == nil {
			t.Errorf("the owner has read %+v without a barrier", state)
		}
	})
}

func TestAnOperatorReadsWhileAWriteNeedsALostReplica(t *testing.T) {
	for lost, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			withLots(t, threeDisks(), func(t *testing.T, w lots) {
				w.setMinInSync(3)
				nodes := w.replicas("42")
				w.must(w.write(nodes[0], w.owner("42"), set(0, "bid", "1")))
				pass(2 * time.Second)

				w.loseMachine(nodes[lost])
				if _, err := w.update(nodes[2], "42", set(0, "late", "2")); err == nil {
					t.Fatal("a write has succeeded with two replicas")
				}
				w.wantInspected(nodes[2])
				w.wantListed(nodes[2])
			})
		})
	}
}

// After its restart, the leader cannot tell whether its last write was committed, and cannot commit it without the lost follower.
func TestAnOperatorIsRefusedOnlyAKeyThatIsInDoubt(t *testing.T) {
	withLots(t, threeDisks(), func(t *testing.T, w lots) {
		w.setMinInSync(3)
		nodes, last := w.replicas("42"), w.neighborOf("42")
		w.must(w.write(nodes[0], w.owner("42"), set(0, "bid", "1")))
		w.Kill(nodes[1])
		if _, err := w.write(nodes[0], w.owner(last), set(0, "bid", "2")); fsm.KindOf(err) != fsm.UnknownOutcome {
			t.Fatalf("a write without the follower: %v", err)
		}
		w.Start(nodes[0], w.Kill(nodes[0]))
		pass(5 * time.Second)

		w.wantInspected(nodes[2])
		w.wantListed(nodes[2])
		if got, err := w.inspect(nodes[2], last); err == nil || !strings.Contains(err.Error(), "waiting for its replica on "+nodes[1]) {
			t.Errorf("an operator reads %+v: %v", got, err)
		}

		w.setMinInSync(2) // as the error advises
		pass(5 * time.Second)
		if got, err := w.inspect(nodes[2], last); err != nil || valuesOf(got.State()) != "bid=2" {
			t.Errorf("with two replicas, an operator reads %+v: %v", got, err)
		}
	})
}

func TestAnOperatorNeitherAwaitsNorSeesAPendingWrite(t *testing.T) {
	withLots(t, threeDisks(), func(t *testing.T, w lots) {
		owner, leader := w.owner("42"), w.replicas("42")[0]
		w.must(w.write(leader, owner, set(0, "bid", "1")))

		replicate := make(chan struct{})
		w.Nodes()[leader].Transfer.Store(new(func(int) { <-replicate }))
		var wg sync.WaitGroup
		wg.Go(func() {
			change := durablekeys.Change{Revision: 1, Values: []durablekeys.Value{{Name: "bid"}, {Name: "late", JSON: []byte("2")}}}
			w.must(w.write(leader, owner, change))
		})
		synctest.Wait()

		w.wantInspected(leader)
		close(replicate)
		wg.Wait()
	})
}
