package store_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

const shards = 16

var orders = fsm.Keyspace{Name: "orders", Shards: shards}

// inWorld runs a test in virtual time, with a keyspace on up to four nodes: n1, n2 and so on.
func inWorld(t *testing.T, nodes int, k fsm.Keyspace, test func(*testing.T, *storetest.World)) {
	synctest.Test(t, func(t *testing.T) {
		w := storetest.New(t, nil, []string{"n1", "n2", "n3", "n4"}[:nodes]...)
		defer w.Close()
		w.Must(fsm.PutKeyspace{Keyspace: k})
		test(t, w)
	})
}

func putWithin(t *testing.T, limit time.Duration, n *storetest.Node, keyspace, key, value string) error {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	_, err := n.Store.Put(ctx, keyspace, key, []byte(value), 0, nil)
	return err
}

// putAll writes "secret" to a number of keys.
func putAll(t *testing.T, w *storetest.World, node, keyspace string, keys int) {
	t.Helper()
	for n := range keys {
		w.Until("a write to "+keyspace, func() bool { // its leader may not know yet who is in sync
			return putWithin(t, 5*time.Second, w.Nodes()[node], keyspace, fmt.Sprint(n), "secret") == nil
		})
	}
}

// settled reports whether all shards are where they should be, and a node leads some.
func settled(w *storetest.World, keyspace, node string) bool {
	s := w.State()
	leads := slices.ContainsFunc(s.ReplicasOf(keyspace), func(r fsm.Replicas) bool { return s.NodeWith(r.Leader) == node })
	return leads && !slices.ContainsFunc(s.ReplicasOf(keyspace), func(r fsm.Replicas) bool {
		if len(r.InSync) != len(r.Target) || s.NodeWith(r.Leader) != r.Target[0] {
			return true
		}
		return slices.ContainsFunc(r.InSync, func(n uint64) bool { return !slices.Contains(r.Target, s.NodeWith(n)) })
	})
}

// TestStoreFollowsTheFleet writes while a node joins, one dies and one comes back. Every
// acknowledged value is read in the end.
func TestStoreFollowsTheFleet(t *testing.T) {
	inWorld(t, 3, orders, func(t *testing.T, w *storetest.World) {
		written := map[string]string{}
		write := func(from string, n int) {
			for i := range n {
				key, value := fmt.Sprintf("k%d", i), fmt.Sprintf("%s %d %d", from, i, len(written))
				if err := putWithin(t, 5*time.Second, w.Nodes()[from], "orders", key, value); err != nil {
					t.Fatalf("%s: %v", key, err)
				}
				written[key] = value
			}
		}
		check := func() {
			t.Helper()
			for name, n := range w.Nodes() {
				for key, value := range written {
					ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
					v, err := n.Store.Get(ctx, "orders", key)
					cancel()
					if err != nil || string(v.Value) != value {
						t.Fatalf("%s reads %q of %s: %v; want %q", name, v.Value, key, err, value)
					}
				}
			}
		}
		write("n1", 200)
		check()
		w.Start("n4", &storetest.Disk{})
		write("n2", 100)
		w.Until("the shards are on n4", func() bool { return settled(w, "orders", "n4") })
		check()
		old := w.Kill("n4")
		write("n3", 150)
		check()
		w.Start("n4", old)
		w.Until("n4 is back", func() bool { return settled(w, "orders", "n4") })
		check()
		for _, name := range []string{"n1", "n2", "n3", "n4"} { // the logs were shortened all the time
			write("n4", 50)
			w.Start(name, w.Kill(name))
			w.Until(name+" is back", func() bool { return settled(w, "orders", name) })
		}
		disks := map[string]*storetest.Disk{}
		for _, name := range []string{"n1", "n2", "n3", "n4"} {
			disks[name] = w.Kill(name)
		}
		for name, d := range disks {
			w.Start(name, d)
		}
		w.Until("all are back", func() bool { return settled(w, "orders", "n1") })
		check()
	})
}

// TestHandOver ends a node in order: others lead its shards before, and its writes go on.
func TestHandOver(t *testing.T) {
	inWorld(t, 3, orders, func(t *testing.T, w *storetest.World) {
		w.Until("the shards are there", func() bool { return settled(w, "orders", "n1") })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		w.Nodes()["n1"].Store.HandOver(ctx)
		if ctx.Err() != nil {
			t.Error("the shards were not handed over in time")
		}
		for n, row := range w.State().ReplicasOf("orders") {
			if w.State().NodeWith(row.Leader) == "n1" {
				t.Errorf("n1 still leads shard %d", n)
			}
		}
	})
}

// TestWeakReads reads from each replica, and finds what was written before the age that it says.
func TestWeakReads(t *testing.T) {
	inWorld(t, 4, orders, func(t *testing.T, w *storetest.World) {
		local := 0 // answers of replicas that do not lead
		for n := range 20 {
			w.Must(fsm.RegisterNode{Node: fsm.Node{Name: "elsewhere", Incarnation: uint64(n + 1)}}) // no store looks at that
			began := time.Now()
			if _, err := w.Nodes()["n1"].Store.Put(t.Context(), "orders", "k", []byte(fmt.Sprint(n)), 0, nil); err != nil {
				t.Fatal(err)
			}
			for name, node := range w.Nodes() {
				v, age, err := node.Store.GetWeak(t.Context(), "orders", "k", time.Duration(n)*100*time.Millisecond)
				if age > 0 {
					local++
				}
				if err != nil || age < time.Since(began) && string(v.Value) != fmt.Sprint(n) {
					t.Errorf("%s reads %q, up to date %s ago: %v; want %d", name, v.Value, age, err, n)
				}
			}
			time.Sleep(time.Duration(n) * 10 * time.Millisecond) //archtest:ok virtual time
		}
		if local == 0 {
			t.Error("no replica has answered by itself")
		}
	})
}

// TestInMemory keeps a keyspace off the disks. Its values survive each node, and not all of them at once. A cache, which has
// one replica, begins anew on another node.
func TestInMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"n1", "n2", "n3"}
		w := storetest.New(t, nil, names...)
		defer w.Close()
		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "carts", Shards: shards, InMemory: true}})
		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "cache", Shards: shards, InMemory: true, Replicas: 1}})
		values := func(node, keyspace string) int {
			t.Helper()
			list, _, err := w.Nodes()[node].Store.List(t.Context(), keyspace, "", "", 1000)
			if err != nil {
				t.Fatal(err)
			}
			return len(list)
		}
		putAll(t, w, "n1", "carts", 100)
		putAll(t, w, "n1", "cache", 100)
		for _, name := range names { // a rolling restart
			w.Start(name, w.Kill(name))
			w.Until(name+" is ready", w.Nodes()[name].Store.CaughtUp)
			if n := values(name, "carts"); n != 100 {
				t.Errorf("%d values are left after the restart of %s", n, name)
			}
		}
		if n := values("n1", "cache"); n != 0 {
			t.Errorf("%d values have survived their processes", n)
		}
		disk := w.Kill("n1")
		putAll(t, w, "n2", "cache", 100)
		putAll(t, w, "n2", "carts", 100)
		w.Start("n1", disk)
		w.Until("n1 is back", func() bool { return settled(w, "carts", "n1") })
		disks := map[string]*storetest.Disk{}
		for _, name := range names {
			disks[name] = w.Kill(name)
		}
		for name, d := range disks {
			first, last := d.Bounds()
			for at := first; at <= last; at++ {
				if record, err := d.Read(at); err != nil || bytes.Contains(record, []byte("secret")) {
					t.Fatalf("%s has a value on its disk, or cannot be read: %v", name, err)
				}
			}
			w.Start(name, d)
		}
		w.Until("all are back", func() bool {
			return settled(w, "carts", "n1") && !slices.ContainsFunc(w.State().ReplicasOf("carts"), func(r fsm.Replicas) bool { return len(r.InSync) < 3 })
		})
		if n := values("n3", "carts"); n != 0 {
			t.Errorf("%d values have survived all processes", n)
		}
		putAll(t, w, "n1", "carts", 100)
	})
}
