package store_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// same reports whether all nodes answer the same for every key, and what was written last.
func same(w *storetest.World, written map[string]string) bool {
	for _, n := range w.Nodes() {
		for key, value := range written {
			v, err := n.Store.Get(context.Background(), "carts", key)
			if err != nil || string(v.Value) != value || value == "" && v.Revision != 0 {
				return false
			}
		}
	}
	return true
}

// TestMulti writes and deletes at every node, while one is down, is back, and another joins. All nodes answer the same in the end.
func TestMulti(t *testing.T) {
	inWorld(t, 4, fsm.Keyspace{Name: "carts", Shards: shards, Replicas: 3, Replication: fsm.Multi}, func(t *testing.T, w *storetest.World) {
		written := map[string]string{}
		write := func(names ...string) {
			t.Helper()
			for i := range 60 {
				n, key := w.Nodes()[names[i%len(names)]].Store, fmt.Sprint("k", i)
				var err error
				if written[key] = fmt.Sprint(names, i); i%7 == 0 {
					written[key] = ""
					_, err = n.Delete(t.Context(), "carts", key, nil)
				} else {
					_, err = n.Put(t.Context(), "carts", key, []byte(written[key]), 0, nil)
				}
				if err != nil {
					t.Fatalf("%s: %v", key, err)
				}
				time.Sleep(time.Millisecond) //archtest:ok virtual time
			}
		}
		equal := func() bool { return same(w, written) }
		write("n1", "n2", "n3", "n4")
		w.Until("all answer the same", equal)
		old := w.Kill("n2")
		write("n1", "n3")
		w.Start("n2", old)
		w.Until("n2 has what it missed", equal)
		w.Start("n5", &storetest.Disk{})
		write("n5", "n2")
		w.Until("n5 has its part", func() bool {
			s := w.State()
			return slices.ContainsFunc(s.ReplicasOf("carts"), func(r fsm.Replicas) bool {
				return slices.ContainsFunc(r.InSync, func(n uint64) bool { return s.NodeWith(n) == "n5" })
			})
		})
		w.Until("all answer the same again", equal)
		for _, name := range []string{"n1", "n2", "n3", "n4", "n5"} { // the logs were shortened all the time
			w.Start(name, w.Kill(name))
		}
		w.Until("all answer the same after a restart", equal)
		list, more, err := w.Nodes()["n4"].Store.List(t.Context(), "carts", "k1", "", 5)
		if err != nil || !more || len(list) != 5 || list[0].Key != "k1" || list[1].Key != "k10" {
			t.Errorf("a list has %v, %t: %v", list, more, err)
		}
	})
}

// TestMultiOffers checks what a keyspace to which all replicas write refuses, and that values expire everywhere.
func TestMultiOffers(t *testing.T) {
	inWorld(t, 3, fsm.Keyspace{Name: "carts", Shards: shards, Replication: fsm.Multi}, func(t *testing.T, w *storetest.World) {
		s := w.Nodes()["n1"].Store
		for what, f := range map[string]func() (store.Value, error){
			"a conditional put":    func() (store.Value, error) { return s.Put(t.Context(), "carts", "k", nil, 0, new(uint64)) },
			"a conditional delete": func() (store.Value, error) { return s.Delete(t.Context(), "carts", "k", new(uint64(7))) },
			"a read with an age": func() (store.Value, error) {
				v, _, err := s.GetWeak(t.Context(), "carts", "k", time.Second)
				return v, err
			},
		} {
			if _, err := f(); fsm.KindOf(err) != fsm.NotOffered {
				t.Errorf("%s: %v", what, err)
			}
		}
		if _, err := s.Put(t.Context(), "carts", "k", []byte("v"), time.Minute, nil); err != nil {
			t.Fatal(err)
		}
		w.Until("all have the value", func() bool { return same(w, map[string]string{"k": "v"}) })
		k, _ := w.State().Keyspaces.Get("carts")
		w.Until("no node is behind", func() bool { return len(s.Behind(t.Context(), k.ID)) == 0 })
		time.Sleep(time.Minute) //archtest:ok virtual time
		if !same(w, map[string]string{"k": ""}) {
			t.Error("a value has not expired everywhere")
		}
	})
}

// A replaced node is back within the hour, but cannot hand over its writes yet. It is given up only after another hour's absence.
func TestMultiKeepsANodeThatHasReturned(t *testing.T) {
	inWorld(t, 3, fsm.Keyspace{Name: "carts", Shards: shards, Replicas: 2, Replication: fsm.Multi}, func(t *testing.T, w *storetest.World) {
		n3, _ := w.State().Nodes.Get("n3")
		disk, _ := w.State().StoreOn("n3")
		inSync := func() int {
			return len(slices.DeleteFunc(w.State().ReplicasOf("carts"), func(r fsm.Replicas) bool { return !slices.Contains(r.InSync, disk.Number) }))
		}
		w.Until("n3 has shards", func() bool { return inSync() > 0 })
		w.Kill("n3")
		w.Must(fsm.DrainNode{Node: "n3", Drain: true})
		<-time.After(2 * time.Minute)
		before := inSync()
		w.Hide("shard-serves", "") // a probe would end the lag
		<-time.After(time.Second)

		for _, n := range w.Nodes() {
			n.Lag.Store(w.State())
		}
		w.Must(fsm.RegisterNode{Node: fsm.Node{Name: "n3", Incarnation: n3.Incarnation + 1}})
		for _, n := range w.Nodes() {
			n.Skew.Store(int64(time.Hour))
		}
		<-time.After(10 * time.Second)
		if before == 0 || inSync() != before {
			t.Fatal("n3 was given up although it had returned")
		}

		for _, n := range w.Nodes() {
			n.Lag.Store(nil)
		}
		w.Must(fsm.NodeDown{Node: "n3", Incarnation: n3.Incarnation + 1, Term: fsmtest.Term})
		w.Until("n3 is given up", func() bool { return inSync() == 0 })
	})
}
