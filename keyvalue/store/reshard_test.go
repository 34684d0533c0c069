package store_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

func byHash(shards int) fsm.Layout { return fsm.Layout{Strategy: fsm.ByHash, Shards: shards} }

func byRange(splits ...string) fsm.Layout {
	return fsm.Layout{Strategy: fsm.ByRange, Splits: splits, Shards: len(splits) + 1}
}

func byDirectory(entries map[string]int) fsm.Layout {
	return fsm.Layout{Strategy: fsm.ByDirectory, Shards: 16, Directory: entries}
}

// tour goes through every strategy, up and down, with shards that are kept and renumbered.
var tour = []fsm.Layout{
	byHash(32), byHash(16), byRange("k2", "k5"), byRange("k1", "k2", "k5"), byRange("k1", "k2", "k7"), byRange("k2", "k7"),
	byDirectory(map[string]int{"k1*": 3}), byDirectory(map[string]int{"k1*": 4, "k20": 4}), byHash(1), byHash(16),
}

func ordersIn(w *storetest.World) *fsm.Keyspace {
	k, _ := w.State().Keyspaces.Get("orders")
	return k
}

func beginReshard(t *testing.T, w *storetest.World, to fsm.Layout) {
	t.Helper()
	w.Until("the reshard begins", func() bool {
		_, err := w.Nodes()["n3"].Store.BeginReshard(t.Context(), ordersIn(w), to)
		if err != nil && fsm.KindOf(err) != fsm.Unavailable && fsm.KindOf(err) != fsm.StaleRevision {
			t.Fatal(err)
		}
		return err == nil
	})
}

func awaitSwitch(t *testing.T, w *storetest.World, to fsm.Layout) {
	t.Helper()
	w.Until("the reshard ends", func() bool { return !ordersIn(w).IsResharding() })
	if k := ordersIn(w); !k.Layout().Equal(to) || w.State().Keyspaces.Len() != 1 {
		t.Fatalf("the layout is %+v after %+v, with %d keyspaces", k.Layout(), k.Reshard, w.State().Keyspaces.Len())
	}
}

func reshard(t *testing.T, w *storetest.World, to fsm.Layout) {
	t.Helper()
	beginReshard(t, w, to)
	awaitSwitch(t, w, to)
}

// owner writes, deletes and reads one key, and fails the test unless it reads what it wrote, with the same revision.
func owner(ctx context.Context, t *testing.T, s *store.Store, key string, mayFail bool) {
	var last store.Value
	highest := uint64(0)
	for n := 0; ctx.Err() == nil; n++ {
		time.Sleep(time.Duration(10+n%7*20) * time.Millisecond) //archtest:ok virtual time
		do, stop := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
		got, err := s.Get(do, "orders", key)
		if err != nil || got.Revision != last.Revision || string(got.Value) != string(last.Value) {
			t.Errorf("%s is %+v, want %+v: %v", key, got, last, err)
			stop()
			return
		}

		var written store.Value
		if n%3 == 2 && last.Revision != 0 {
			written, err = s.Delete(do, "orders", key, &last.Revision)
			last = store.Value{}
		} else {
			written, err = s.Put(do, "orders", key, fmt.Append(nil, n), 0, &last.Revision)
			last = store.Value{Revision: written.Revision, Value: fmt.Append(nil, n)}
		}

		if err != nil && mayFail { // the outcome is unknown until a later write has been committed
			for err != nil && async.Sleep(do, 50*time.Millisecond) {
				written, err = s.Put(do, "orders", key, nil, 0, nil)
			}
			last = store.Value{Revision: written.Revision}
		}
		stop()
		if err != nil || written.Revision <= highest {
			t.Errorf("a write of %s has the revision %d after %d: %v", key, written.Revision, highest, err)
			return
		}
		highest = written.Revision
	}
}

// underLoad runs a test beside clients at n3, and beside keys that nobody changes.
func underLoad(t *testing.T, k fsm.Keyspace, mayFail bool, test func(*testing.T, *storetest.World)) {
	inWorld(t, 4, k, func(t *testing.T, w *storetest.World) {
		w.Until("the shards are there", func() bool { return settled(w, "orders", "n3") })
		s := w.Nodes()["n3"].Store
		resting := fill(t, s, 60)

		ctx, cancel := context.WithCancel(t.Context())
		var clients sync.WaitGroup
		for n := range 9 {
			clients.Go(func() { owner(ctx, t, s, fmt.Sprint("k", n, "-busy"), mayFail) })
		}
		func() {
			defer clients.Wait()
			defer cancel()
			test(t, w)
		}()

		verify(t, s, resting)
		awaitOneLayout(t, w)
	})
}

// fill writes keys of which some expire in a day, and some are so large that a shard takes several pages.
func fill(t *testing.T, s *store.Store, keys int) map[string]store.Value {
	values := map[string]store.Value{}
	for n := range keys {
		key, value := fmt.Sprint("k", n), strings.Repeat("v", 1+n%12/11*150<<10)
		_, err := s.Put(t.Context(), "orders", key, []byte(value), time.Duration(n%2)*24*time.Hour, nil)
		if err != nil {
			t.Fatal(err)
		}
		values[key], _ = s.Get(t.Context(), "orders", key)
	}
	return values
}

func verify(t *testing.T, s *store.Store, want map[string]store.Value) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	for key, old := range want {
		got, err := s.Get(ctx, "orders", key)
		if err != nil || got.Revision != old.Revision || !got.Expires.Equal(old.Expires) || len(got.Value) != len(old.Value) {
			t.Errorf("%s has the revision %d, expires at %v and has %d bytes; want %d, %v and %d: %v",
				key, got.Revision, got.Expires, len(got.Value), old.Revision, old.Expires, len(old.Value), err)
		}
	}

	list, _, err := s.List(ctx, "orders", "", "", 1000)
	resting := 0
	for _, v := range list {
		if !strings.HasSuffix(v.Key, "-busy") {
			resting++
		}
	}
	if err != nil || resting != len(want) {
		t.Errorf("the list has %d keys, want %d: %v", resting, len(want), err)
	}
}

// awaitOneLayout waits until the nodes hold nothing but the replicas of the present layout.
func awaitOneLayout(t *testing.T, w *storetest.World) {
	t.Helper()
	w.Until("no other layout is left", func() bool {
		usage, err := w.Nodes()["n3"].Store.Usage(t.Context(), "orders")
		held := int64(0)
		for _, n := range usage.Nodes {
			held += n.Bytes - n.Tombstones
		}
		return err == nil && held == usage.Bytes*int64(ordersIn(w).Replicas)
	})
}

// TestReshardFailsNoRequest also has conditional writes, as of locks, succeed with revisions from before a switch.
func TestReshardFailsNoRequest(t *testing.T) {
	for _, inMemory := range []bool{false, true} {
		underLoad(t, fsm.Keyspace{Name: "orders", Shards: shards, InMemory: inMemory}, false, func(t *testing.T, w *storetest.World) {
			for _, to := range tour {
				reshard(t, w, to)
			}

			if _, err := w.Nodes()["n2"].Store.Split(t.Context(), "orders", 32); err != nil {
				t.Fatal(err)
			}
			reshard(t, w, byHash(16))
		})
	}
}

func TestReshardSurvivesKills(t *testing.T) {
	tier.Require(t, tier.CI)
	for seed := range uint64(3) {
		underLoad(t, orders, true, func(t *testing.T, w *storetest.World) {
			random := rand.New(rand.NewPCG(seed, 0))
			for _, to := range tour {
				beginReshard(t, w, to)
				time.Sleep(time.Duration(random.IntN(500)) * time.Millisecond) //archtest:ok virtual time

				victim := []string{"n1", "n2", "n4"}[random.IntN(3)]
				disk := w.Kill(victim)
				time.Sleep(time.Duration(random.IntN(1500)) * time.Millisecond) //archtest:ok virtual time
				w.Start(victim, disk)
				awaitSwitch(t, w, to)
			}
		})
	}
}

// delaySwitch has the leader's proposals to switch wait for a function.
func delaySwitch(w *storetest.World, wait func()) {
	delay := func(c fsm.Command) {
		if _, isSwitch := c.(fsm.SwitchLayout); isSwitch {
			wait()
		}
	}
	w.Nodes()["n1"].Delay.Store(&delay)
}

func TestLateSwitchIsRefused(t *testing.T) {
	underLoad(t, orders, false, func(t *testing.T, w *storetest.World) {
		attempts := 0
		delaySwitch(w, func() {
			attempts++
			if attempts == 1 {
				time.Sleep(3 * time.Second) //archtest:ok virtual time
			}
		})

		reshard(t, w, byRange("k5"))
		if attempts != 2 {
			t.Errorf("there were %d attempts to switch, want 2", attempts)
		}
	})
}

// A switch is refused if the row of one shard changes at the wrong moment. The other shards are still held then.
func TestWritesGoOnAfterARefusedSwitch(t *testing.T) {
	underLoad(t, orders, false, func(t *testing.T, w *storetest.World) {
		refused := make(chan struct{})
		delaySwitch(w, sync.OnceFunc(func() {
			row, _ := w.State().ReplicasAt("orders", 0)
			w.Must(fsm.ChangeReplicas{Keyspace: "orders", By: row.Leader, Changes: []fsm.ReplicaChange{{Shard: 0, Version: row.Version}}})
			close(refused)
		}))
		beginReshard(t, w, byRange("k5"))
		<-refused

		began := time.Now() // in virtual time
		for n := range 20 {
			if _, err := w.Nodes()["n3"].Store.Put(t.Context(), "orders", fmt.Sprint("k", n, "-late-busy"), nil, 0, nil); err != nil {
				t.Fatal(err)
			}
		}
		if waited := time.Since(began); waited > 200*time.Millisecond || !ordersIn(w).IsResharding() {
			t.Errorf("writes waited for %s; the reshard is %s", waited, ordersIn(w).Reshard.State)
		}
		awaitSwitch(t, w, byRange("k5"))
	})
}

func TestAbortLeavesNothing(t *testing.T) {
	underLoad(t, orders, false, func(t *testing.T, w *storetest.World) {
		delaySwitch(w, func() { w.Must(fsm.AbortReshard{Keyspace: "orders"}) })
		beginReshard(t, w, byRange("k5"))
		awaitSwitch(t, w, byHash(shards))
		time.Sleep(3 * time.Second) //archtest:ok virtual time
	})
}

func TestKeptShardsAreNotCopied(t *testing.T) {
	inWorld(t, 3, *orders.WithLayout(byRange("k2", "k5")), func(t *testing.T, w *storetest.World) {
		s := w.Nodes()["n3"].Store
		values := fill(t, s, 60)
		before := w.State().ReplicasOf("orders")

		to := byRange("k1", "k2", "k5")
		estimate, err := s.EstimateReshard(t.Context(), ordersIn(w), to)
		reshard(t, w, to)

		const belowK2 = 12 // k0, k1 and k10 to k19
		if err != nil || estimate.Keys != belowK2 || ordersIn(w).Reshard.Keys != belowK2 {
			t.Errorf("%+v was expected, and %d keys were copied: %v", estimate, ordersIn(w).Reshard.Keys, err)
		}
		if after := w.State().ReplicasOf("orders"); after[2].Epoch != before[1].Epoch || after[3].Epoch != before[2].Epoch {
			t.Errorf("the kept shards have other epochs: %+v, then %+v", before, after)
		}
		verify(t, s, values)
	})
}

func TestReshardNeedsMemory(t *testing.T) {
	skipWithEveryValue(t)
	synctest.Test(t, func(t *testing.T) {
		w := storetest.New(t, nil)
		defer w.Close()
		for _, name := range []string{"n1", "n2", "n3"} {
			w.Start(name, &storetest.Disk{MemoryLimit: 1400 << 10})
		}
		w.Must(fsm.PutKeyspace{Keyspace: orders})
		s := w.Nodes()["n3"].Store
		values := fill(t, s, 60)

		to := byRange()
		if _, err := s.BeginReshard(t.Context(), ordersIn(w), to); !store.IsOutOfMemory(err) || ordersIn(w).Reshard != nil {
			t.Fatalf("a reshard that does not fit: %v", err)
		}

		w.Must(fsm.BeginReshard{Keyspace: "orders", To: to, IfRevision: ordersIn(w).Revision}) // as if the keys had come later
		awaitSwitch(t, w, byHash(shards))
		if reason := ordersIn(w).Reshard.Reason; !strings.Contains(reason, "memory limit") {
			t.Errorf("it was aborted because %q", reason)
		}
		verify(t, s, values)
		awaitOneLayout(t, w)
	})
}

// stallSwitch keeps a reshard from switching until the returned function is called.
func stallSwitch(t *testing.T, w *storetest.World) (resume func()) {
	ctx, resume := context.WithCancel(t.Context())
	delaySwitch(w, func() { <-ctx.Done() })
	return resume
}

func TestReshardFollowsNewReplicas(t *testing.T) {
	inWorld(t, 3, fsm.Keyspace{Name: "orders", Shards: shards, Replicas: 1}, func(t *testing.T, w *storetest.World) {
		values := fill(t, w.Nodes()["n3"].Store, 10)
		beginReshard(t, w, byRange("k5"))
		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Replicas: 3, MinInSync: 3}})

		awaitSwitch(t, w, byRange("k5"))
		verify(t, w.Nodes()["n3"].Store, values)
	})
}

func TestReshardEndsWithItsLastReplica(t *testing.T) {
	tier.Require(t, tier.CI)
	inWorld(t, 3, fsm.Keyspace{Name: "orders", Shards: shards, Replicas: 1}, func(t *testing.T, w *storetest.World) {
		resume := stallSwitch(t, w)
		defer resume()
		beginReshard(t, w, byHash(32))
		time.Sleep(3 * time.Second) //archtest:ok virtual time; the holds end

		w.Kill("n2")
		resume()
		time.Sleep(5 * time.Minute) //archtest:ok virtual time
		awaitSwitch(t, w, byHash(shards))
	})
}

// marker marks the key that a command names, or reports whether it has changed since.
type marker struct{ marks *sync.Map }

func (m marker) Apply(tx *store.Tx, key string) []byte {
	if since, isMarked := m.marks.Load(key); isMarked {
		return fmt.Append(nil, tx.HasChanged(key, since.(store.Mark)))
	}

	mark, _ := tx.Mark(key)
	m.marks.Store(key, mark)
	return nil
}

func TestMarkOutlivesNoCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := storetest.New(t, marker{&sync.Map{}}, "n1", "n2", "n3")
		defer w.Close()
		w.Must(fsm.PutKeyspace{Keyspace: orders})
		s := w.Nodes()["n3"].Store

		s.Do(t.Context(), "orders", store.Command{Key: "0", Text: "0", Reads: true})
		putAll(t, w, "n3", "orders", 1)
		if _, err := s.Delete(t.Context(), "orders", "0", nil); err != nil {
			t.Fatal(err)
		}
		reshard(t, w, byRange())

		if got := s.Do(t.Context(), "orders", store.Command{Key: "0", Text: "0", Reads: true})[0]; string(got.Text) != "true" {
			t.Errorf("the key has changed: %s, %v", got.Text, got.Err)
		}
	})
}

func TestProgressIsIncompleteWhileANodeIsDown(t *testing.T) {
	inWorld(t, 3, fsm.Keyspace{Name: "orders", Shards: shards, Replicas: 1}, func(t *testing.T, w *storetest.World) {
		const keys = 60
		s := w.Nodes()["n3"].Store
		fill(t, s, keys)
		defer stallSwitch(t, w)()
		beginReshard(t, w, byHash(32))

		progress := func() store.ReshardProgress {
			p, _ := s.ReshardProgress(t.Context(), w.State(), ordersIn(w))
			return p
		}
		w.Until("all is copied", func() bool { return progress().Copied == keys })
		if p := progress(); p.IsIncomplete || p.Keys != keys {
			t.Errorf("with all nodes: %+v", p)
		}

		w.Kill("n2")
		if p := progress(); !p.IsIncomplete {
			t.Errorf("without n2: %+v", p)
		}
	})
}

func TestOnlyALastingObstacleIsReported(t *testing.T) {
	inWorld(t, 3, fsm.Keyspace{Name: "orders", Shards: shards, Replicas: 1}, func(t *testing.T, w *storetest.World) {
		s := w.Nodes()["n3"].Store
		fill(t, s, 60)
		defer stallSwitch(t, w)()
		beginReshard(t, w, byHash(32))
		w.Kill("n2")

		progress := func() store.ReshardProgress {
			p, _ := s.ReshardProgress(t.Context(), w.State(), ordersIn(w))
			return p
		}
		if p := progress(); !p.IsIncomplete || p.IsCaughtUp || p.Obstacle != "" {
			t.Errorf("at the start: %+v", p)
		}
		w.Until("the obstacle is reported", func() bool { return progress().Obstacle != "" })
	})
}
