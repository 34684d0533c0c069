package store_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// TestRecoverInMemory recovers a keyspace from its last replica, which was out of sync: its values stay.
func TestRecoverInMemory(t *testing.T) {
	for _, inMemory := range []bool{false, true} {
		inWorld(t, 3, fsm.Keyspace{Name: "carts", Shards: shards, InMemory: inMemory}, func(t *testing.T, w *storetest.World) {
			putAll(t, w, "n1", "carts", 50)
			w.Until("all", func() bool { return settled(w, "carts", "n1") })
			time.Sleep(time.Second) //archtest:ok virtual time
			st := w.State()
			s1, _ := st.StoreOn("n1")
			s3, _ := st.StoreOn("n3")
			var changes []fsm.ReplicaChange
			for n, r := range st.ReplicasOf("carts") {
				c := fsm.ReplicaChange{Shard: n, Version: r.Version, Drop: s3.Number}
				if r.Leader == s3.Number {
					c.Lead = s1.Number
				}
				changes = append(changes, c)
			}
			w.Must(fsm.ChangeReplicas{Keyspace: "carts", Term: fsmtest.Term, Changes: changes})
			w.Kill("n1")
			w.Kill("n2")
			for n, r := range w.State().ReplicasOf("carts") {
				if slices.Contains(r.InSync, s3.Number) {
					t.Fatalf("shard %d: n3 is in sync", n)
				}
			}
			time.Sleep(time.Second) //archtest:ok virtual time
			n, err := w.Nodes()["n3"].Store.Recover(t.Context(), "carts", true)
			time.Sleep(time.Second) //archtest:ok virtual time
			list, _, err2 := w.Nodes()["n3"].Store.List(t.Context(), "carts", "", "", 1000)
			t.Logf("inMemory=%v: recovered %d shards: %v; values left: %d of 50: %v", inMemory, n.Shards, err, len(list), err2)
			if len(list) != 50 {
				t.Errorf("inMemory=%v: recover has deleted the values of the process that lives", inMemory)
			}
		})
	}
}

// TestNewLeaderLives loses all replicas of a shard in memory: it begins anew on a node that is up.
func TestNewLeaderLives(t *testing.T) {
	tier.Require(t, tier.CI)
	inWorld(t, 3, fsm.Keyspace{Name: "carts", Shards: shards, InMemory: true}, func(t *testing.T, w *storetest.World) {
		putAll(t, w, "n1", "carts", 50)
		w.Until("all", func() bool { return settled(w, "carts", "n1") })
		w.Kill("n1") // for ever
		w.Until("n1 is out", func() bool {
			s1, _ := w.State().StoreOn("n1")
			for n := range 50 {
				_ = putWithin(t, time.Second, w.Nodes()["n2"], "carts", fmt.Sprint(n), "v")
			}
			return !slices.ContainsFunc(w.State().ReplicasOf("carts"), func(r fsm.Replicas) bool { return slices.Contains(r.InSync, s1.Number) })
		})
		d2, d3 := w.Kill("n2"), w.Kill("n3")
		w.Start("n2", d2)
		w.Start("n3", d3)
		time.Sleep(5 * time.Minute) //archtest:ok virtual time
		dead := 0
		for _, r := range w.State().ReplicasOf("carts") {
			if w.State().NodeWith(r.Leader) == "n1" {
				dead++
				if dead == 1 {
					t.Logf("%+v", r)
				}
			}
		}
		if dead > 0 {
			t.Errorf("%d of %d shards are led by n1, which is dead for five minutes and has none of them", dead, shards)
		}
	})
}

// TestCutOffCache writes to a cache on a node that is cut off, after another one has taken over: nothing is acknowledged.
func TestCutOffCache(t *testing.T) {
	inWorld(t, 2, fsm.Keyspace{Name: "cache", Shards: shards, InMemory: true, Replicas: 1}, func(t *testing.T, w *storetest.World) {
		w.Until("all", func() bool { return settled(w, "cache", "n1") && settled(w, "cache", "n2") })
		time.Sleep(time.Second) //archtest:ok virtual time
		n1 := w.Nodes()["n1"]
		n1.Cut.Store(w.State())
		row, _ := w.State().Nodes.Get("n1")
		w.Must(fsm.NodeDown{Node: "n1", Incarnation: row.Incarnation, Term: fsmtest.Term})
		time.Sleep(30 * time.Second) //archtest:ok virtual time
		both := 0
		for n := range 50 {
			got := 0
			for _, node := range []string{"n1", "n2"} {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				_, err := w.Nodes()[node].Store.Put(ctx, "cache", fmt.Sprint(n), []byte(node), 0, new(uint64))
				cancel()
				if err == nil {
					got++
				}
			}
			if got == 2 {
				both++
			}
		}
		if both > 0 {
			t.Errorf("%d of 50 keys were created twice: on n1, which is cut off, and on n2", both)
		}
	})
}
