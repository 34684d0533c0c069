package store_test

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
	"github.com/pacelinehq/paceline/sharding"
)

const lotsData = "lots-data"

// lots is a world whose group "lots" has durable keys, and two instances on a node without a store.
type lots struct {
	*storetest.World
	t *testing.T
}

func withLots(t *testing.T, disks []*storetest.Disk, test func(*testing.T, lots)) {
	withLotsAt(t, fsm.NewestLevel, disks, test)
}

func withLotsAt(t *testing.T, level int, disks []*storetest.Disk, test func(*testing.T, lots)) {
	synctest.Test(t, func(t *testing.T) {
		w := lots{storetest.NewAt(t, level, nil), t}
		defer w.Close()

		for n, disk := range disks {
			disk.SpareLog = cmp.Or(disk.SpareLog, 64*mib)
			w.Start(fmt.Sprint("n", n+1), disk)
		}
		w.Node(fsm.Node{Name: "worker"})
		w.Template()
		w.Must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}))
		w.Must(fsm.ApplyDescriptions{
			Groups:    []fsm.PutGroup{lotsGroup(true)},
			Keyspaces: []fsm.PutKeyspace{{Keyspace: fsm.Keyspace{Name: "lots", Shards: 4}}, {Keyspace: fsm.Keyspace{Name: lotsData, Shards: 4}}},
		})
		w.Run("lots", "i1", "worker", "127.0.0.1:1", fsm.Healthy)
		w.Run("lots", "i2", "worker", "127.0.0.1:2", fsm.Healthy)

		w.Until("the data has settled", func() bool { return settled(w.World, lotsData, "n1") })
		pass(2 * time.Second)
		test(t, w)
	})
}

func lotsGroup(isDurable bool) fsm.PutGroup {
	service := &fsm.Service{Hosts: []string{"lots.test"}}
	if isDurable {
		service.RouteByShard = &fsm.ShardRoute{Key: "path:1", Durable: true}
	}
	return fsm.PutGroup{Group: fsm.Group{Name: "lots", Template: "web", MaxSize: 2, Desired: 2, Service: service}}
}

func threeDisks() []*storetest.Disk { return []*storetest.Disk{{}, {}, {}} }

func (w lots) keyspace(name string) *fsm.Keyspace {
	k, _ := w.State().Keyspaces.Get(name)
	return k
}

// owner waits until a key has one.
func (w lots) owner(key string) (c durablekeys.Caller) {
	w.Until("the key has an owner", func() bool {
		n, _ := sharding.ShardOf(w.keyspace("lots"), key)
		shard, _ := w.State().ShardAt("lots", n)
		c = durablekeys.Caller{Group: "lots", Instance: shard.Owner, Key: key, Epoch: shard.Epoch}
		return shard.Owner != ""
	})
	return c
}

// move gives a key a new epoch, and returns its owner then. That may be the same instance.
func (w lots) move(key string) durablekeys.Caller {
	k := w.keyspace("lots")
	n, _ := sharding.ShardOf(k, key)
	w.Must(fsm.ReleaseShards{Keyspace: "lots", Shards: []fsm.ReleasedShard{{Shard: n, Epoch: w.owner(key).Epoch, Generation: k.Generation}}})
	return w.owner(key)
}

// replicas returns the nodes that have a key in sync, its leader first.
func (w lots) replicas(key string) []string {
	st := w.State()
	n, _ := sharding.ShardOf(w.keyspace(lotsData), entries.HeadName(key))
	row, _ := st.ReplicasAt(lotsData, n)

	nodes := []string{st.NodeWith(row.Leader)}
	for _, number := range row.InSync {
		if number != row.Leader {
			nodes = append(nodes, st.NodeWith(number))
		}
	}
	return nodes
}

func (w lots) context() context.Context {
	ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Second)
	w.t.Cleanup(cancel)
	return ctx
}

func (w lots) read(node string, c durablekeys.Caller) (durablekeys.State, error) {
	return w.Nodes()[node].Store.DurableKeys().Read(w.context(), c, durablekeys.Query{})
}

func (w lots) write(node string, c durablekeys.Caller, change durablekeys.Change) (durablekeys.State, error) {
	return w.Nodes()[node].Store.DurableKeys().Write(w.context(), c, change)
}

// update writes to a key at its present revision.
func (w lots) update(node, key string, change durablekeys.Change) (durablekeys.State, error) {
	c := w.owner(key)
	state, err := w.read(node, c)
	if err != nil {
		return state, err
	}

	change.Revision = state.Revision
	return w.write(node, c, change)
}

func (w lots) must(state durablekeys.State, err error) durablekeys.State {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
	return state
}

func set(revision uint64, name, json string) durablekeys.Change {
	return durablekeys.Change{Revision: revision, Values: []durablekeys.Value{{Name: name, JSON: []byte(json)}}}
}

func valuesOf(s durablekeys.State) string {
	var parts []string
	for _, v := range s.Values {
		parts = append(parts, v.Name+"="+string(v.JSON))
	}
	return strings.Join(parts, " ")
}

// wantFenced checks through every node that a caller can neither read nor write at a revision.
func (w lots) wantFenced(c durablekeys.Caller, revision uint64) {
	w.t.Helper()
	for node := range w.Nodes() {
		if _, err := w.read(node, c); fsm.KindOf(err) != durablekeys.Moved {
			w.t.Errorf("a read of %+v through %s: %v", c, node, err)
		}
		if _, err := w.write(node, c, set(revision, "bid", "666")); fsm.KindOf(err) != durablekeys.Moved {
			w.t.Errorf("a write of %+v through %s: %v", c, node, err)
		}
	}
}

func TestDurableFenceHoldsThroughChanges(t *testing.T) {
	keys := []string{"42", "}a{", "{x}y", "\xff%", strings.Repeat("%", durablekeys.MaxKey)}
	events := map[string]func(lots){
		"nothing":       func(lots) {},
		"leader change": func(w lots) { w.Kill(w.replicas("42")[0]) },
		"power cut": func(w lots) {
			for node, disk := range w.CutPower() {
				w.Start(node, disk)
			}
		},
		"split": func(w lots) {
			if _, err := w.Nodes()["n1"].Store.Split(w.context(), lotsData, 64); err != nil {
				w.t.Fatal(err)
			}
		},
		"reshard of the data": func(w lots) { w.Reshard(lotsData, fsm.Layout{Shards: 7}) },
		"reshard of the map":  func(w lots) { w.Reshard("lots", fsm.Layout{Shards: 7}) },
	}

	for name, event := range events {
		t.Run(name, func(t *testing.T) {
			withLots(t, threeDisks(), func(t *testing.T, w lots) {
				var old []durablekeys.Caller
				for n, key := range keys {
					old = append(old, w.owner(key))
					w.must(w.write("n1", old[n], set(0, "bid", strconv.Itoa(n))))
					w.move(key)
				}

				event(w)
				pass(3 * time.Second)
				for n, key := range keys {
					w.wantFenced(old[n], 1)
					node := slices.Sorted(maps.Keys(w.Nodes()))[n%len(w.Nodes())]
					if got := w.must(w.read(node, w.owner(key))); got.Revision != 1 || valuesOf(got) != fmt.Sprint("bid=", n) {
						t.Errorf("%.10q has %+v", key, got)
					}
					w.must(w.write(node, w.owner(key), set(1, "bid", "7")))
				}
			})
		})
	}
}

func TestDurableFenceRefusesAllButTheOwner(t *testing.T) {
	withLots(t, threeDisks(), func(t *testing.T, w lots) {
		owner := w.owner("42")
		other, future, foreign := owner, owner, owner
		other.Instance = map[string]string{"i1": "i2", "i2": "i1"}[owner.Instance]
		future.Epoch++
		foreign.Group = "other"
		for _, c := range []durablekeys.Caller{other, future, foreign} {
			w.wantFenced(c, 0)
		}

		w.must(w.write("n1", owner, set(0, "bid", "1")))
		w.Must(lotsGroup(false))
		w.wantFenced(owner, 1)
		if got, err := w.Nodes()["n2"].Store.DurableKeys().Inspect(w.context(), "lots", "42", durablekeys.Query{}); err != nil || got.Count != 1 {
			t.Errorf("an operator has read %+v, %v", got, err)
		}
	})
}

func TestDurableLeaderThatIsBehindAdmitsTheNewOwner(t *testing.T) {
	withLots(t, threeDisks(), func(t *testing.T, w lots) {
		old, before := w.owner("42"), w.State()
		owner := w.move("42")
		pass(time.Second)

		nodes := w.replicas("42")
		w.Nodes()[nodes[0]].Lag.Store(before)
		w.must(w.write(nodes[1], owner, set(0, "bid", "1")))
		w.wantFenced(old, 1)
	})
}

func TestDurableLeaderThatIsCutOffAdmitsNobody(t *testing.T) {
	withLots(t, threeDisks(), func(t *testing.T, w lots) {
		old, nodes := w.owner("42"), w.replicas("42")
		w.must(w.write(nodes[0], old, set(0, "bid", "1")))
		w.Nodes()[nodes[0]].Cut.Store(w.State())
		owner := w.move("42")
		w.Until("another node leads", func() bool { return w.replicas("42")[0] != nodes[0] })
		w.must(w.read(nodes[1], owner))

		if _, err := w.read(nodes[0], old); err == nil {
			t.Error("the old owner has read")
		}
		if _, err := w.write(nodes[0], old, set(1, "bid", "666")); err == nil {
			t.Error("the old owner has written")
		}
		if got := w.must(w.read(nodes[1], owner)); valuesOf(got) != "bid=1" {
			t.Errorf("the key has %+v", got)
		}
	})
}

func TestDurableWriteToAHungLeaderEndsWhenThatIsDropped(t *testing.T) {
	withLots(t, threeDisks(), func(t *testing.T, w lots) {
		owner, nodes := w.owner("42"), w.replicas("42")
		w.must(w.write(nodes[1], owner, set(0, "bid", "1")))

		w.Nodes()[nodes[0]].Handle("shard-keys", func(ctx context.Context, _ []byte) ([]byte, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		})
		outcome := make(chan error, 1)
		go func() {
			_, err := w.write(nodes[1], owner, set(1, "bid", "2"))
			outcome <- err
		}()
		pass(time.Second)
		if len(outcome) > 0 {
			t.Fatalf("the write has ended although its leader is only slow: %v", <-outcome)
		}

		w.Nodes()[nodes[0]].Cut.Store(w.State())
		w.Until("another node leads", func() bool { return w.replicas("42")[0] != nodes[0] })
		pass(100 * time.Millisecond)
		if len(outcome) == 0 {
			t.Fatal("the write still waits")
		}
		if err := <-outcome; fsm.KindOf(err) != fsm.UnknownOutcome {
			t.Errorf("the write has ended with %v", err)
		}
	})
}

func TestDurableReadSeesTheOldOwnersPendingWrite(t *testing.T) {
	withLots(t, threeDisks(), func(t *testing.T, w lots) {
		old, leader := w.owner("42"), w.replicas("42")[0]
		w.must(w.write(leader, old, set(0, "bid", "1")))

		replicate := make(chan struct{})
		w.Nodes()[leader].Transfer.Store(new(func(int) { <-replicate }))
		var wg sync.WaitGroup
		wg.Go(func() { w.must(w.write(leader, old, set(1, "late", "2"))) })
		synctest.Wait()
		owner := w.move("42")

		var got durablekeys.State
		isRead := make(chan struct{})
		wg.Go(func() {
			defer close(isRead)
			got = w.must(w.read(leader, owner))
		})
		synctest.Wait()
		select {
		case <-isRead:
			t.Error("the read has not waited for the commit")
		default:
		}

		close(replicate)
		wg.Wait()
		if got.Revision != 2 || valuesOf(got) != "bid=1 late=2" {
			t.Errorf("the new owner has read %+v", got)
		}
	})
}

// A follower may hold a write of the last leader that the new one lacks. It must have dropped that before a read counts.
func TestDurableReadWaitsUntilFollowersObeyTheLeader(t *testing.T) {
	withLots(t, threeDisks(), func(t *testing.T, w lots) {
		owner, nodes := w.owner("42"), w.replicas("42")
		w.must(w.write(nodes[0], owner, set(0, "bid", "1")))
		pass(2 * time.Second)

		replicate := make(chan struct{})
		w.Nodes()[nodes[1]].Transfer.Store(new(func(int) { <-replicate }))
		n, _ := sharding.ShardOf(w.keyspace(lotsData), entries.HeadName("42"))
		row, _ := w.State().ReplicasAt(lotsData, n)
		next, _ := w.State().StoreOn(nodes[1])
		w.Must(fsm.ChangeReplicas{Keyspace: lotsData, By: row.Leader, Changes: []fsm.ReplicaChange{{Shard: n, Version: row.Version, Lead: next.Number}}})
		synctest.Wait()

		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if _, err := w.Nodes()[nodes[1]].Store.DurableKeys().Read(ctx, owner, durablekeys.Query{}); err == nil {
			t.Error("a leader that no follower has heard of has responded")
		}

		close(replicate)
		w.must(w.read(nodes[1], owner))
	})
}

func TestDurableHotKeyLosesNoUpdate(t *testing.T) {
	withLots(t, threeDisks(), func(t *testing.T, w lots) {
		const writers, each = 6, 20
		owner := w.owner("42")

		var wg sync.WaitGroup
		for n := range writers {
			node := fmt.Sprint("n", n%3+1)
			wg.Go(func() {
				for done := 0; done < each; {
					state := w.must(w.read(node, owner))
					if uint64(len(state.Values)) != state.Revision {
						t.Errorf("revision %d has %d values", state.Revision, len(state.Values))
					}

					_, err := w.write(node, owner, set(state.Revision, fmt.Sprint(len(state.Values)), "1"))
					if err == nil {
						done++
					} else if fsm.KindOf(err) != fsm.StaleRevision {
						t.Error(err)
						return
					}
				}
			})
		}
		wg.Wait()

		if got := w.must(w.read("n1", owner)); len(got.Values) != writers*each {
			t.Errorf("%d of %d values are there", len(got.Values), writers*each)
		}
	})
}

func TestDurableRecoveryRenewsEpochs(t *testing.T) {
	withLots(t, threeDisks(), func(t *testing.T, w lots) {
		old := w.owner("42")
		w.must(w.write("n1", old, set(0, "bid", "1")))
		w.CutPower()
		for _, node := range []string{"n4", "n5"} {
			w.Start(node, &storetest.Disk{})
		}

		if _, err := w.Nodes()["n4"].Store.Recover(w.context(), lotsData, true); err != nil {
			t.Fatal(err)
		}
		pass(5 * time.Second)
		w.wantFenced(old, 0)
		w.must(w.write("n4", w.owner("42"), set(0, "bid", "2")))
	})
}

func TestDurableDataRefusesOtherWrites(t *testing.T) {
	withLots(t, threeDisks(), func(t *testing.T, w lots) {
		w.must(w.update("n1", "42", set(0, "bid", "1")))
		s, ctx, head := w.Nodes()["n2"].Store, w.context(), entries.HeadName("42")

		if _, err := s.Put(ctx, lotsData, head, nil, 0, nil); fsm.KindOf(err) != fsm.Conflict {
			t.Fatalf("put: %v", err)
		}

		errs := map[string]error{
			"import": s.PutMany(ctx, lotsData, []store.Put{{Key: head}}, nil)[0],
			"redis":  s.Do(ctx, lotsData, store.Command{Key: head, Text: "DEL"})[0].Err,
			"flush":  s.Do(ctx, lotsData, store.Command{Text: "FLUSHDB"})[0].Err,
		}
		_, errs["binary"] = s.PutBinary(ctx, lotsData, head, nil, 0, nil)
		_, errs["delete"] = s.Delete(ctx, lotsData, head, nil)
		for name, err := range errs {
			if fsm.KindOf(err) != fsm.Conflict {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func TestDurableKeysAreListed(t *testing.T) {
	withLots(t, threeDisks(), func(t *testing.T, w lots) {
		want := []string{"a", "a/1", "ab", "a}", "a\xff"}
		for _, key := range append(want, "b", "aEmptied") {
			w.must(w.update("n1", key, set(0, "bid", "1")))
		}
		w.must(w.update("n1", "aEmptied", durablekeys.Change{Values: []durablekeys.Value{{Name: "bid"}}}))

		var got []string
		for after, hasMore := "", true; hasMore; {
			page, more, err := w.Nodes()["n2"].Store.DurableKeys().List(w.context(), "lots", "a", after, 2)
			if err != nil {
				t.Fatal(err)
			}
			for _, key := range page {
				got, after = append(got, key.Key), key.Key
			}
			hasMore = more
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("listed %q", got)
		}
	})
}
