package sharding_test

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/sharding"
)

// releasingFleet has one instance with the three shards of a keyspace, whose first shard is about to be divided.
func releasingFleet(t *testing.T) (f *fleet, before []fsm.Shard) {
	f = newFleet(t, fsm.Keyspace{Strategy: fsm.ByRange, Splits: []string{"m", "t"}})
	f.Run("workers", "i1", "n1", "10.0.0.1:80", fsm.Healthy)
	f.settle()
	before = f.State().ShardsOf("orders")

	to := f.keyspace().CompleteLayout(fsm.Layout{Splits: []string{"f", "m", "t"}})
	f.Must(sharding.BeginReshard(f.keyspace(), to))
	return f, before
}

func (f *fleet) states() (list []string) {
	for _, v := range f.State().ViewShards(f.keyspace()) {
		list = append(list, v.State)
	}
	return list
}

func (f *fleet) expectStates(want ...string) {
	if got := f.states(); !slices.Equal(got, want) {
		f.t.Fatalf("the shards are %v, want %v", got, want)
	}
}

func (f *fleet) releaseAs(shard int, epoch, generation uint64) {
	f.Must(fsm.ReleaseShards{Keyspace: "orders", Owner: "i1", Shards: []fsm.ReleasedShard{{Shard: shard, Epoch: epoch, Generation: generation}}})
}

func (f *fleet) switchLayout() error {
	_, err := f.Propose(context.Background(), fsm.SwitchLayout{Keyspace: "orders", Generation: f.keyspace().Reshard.Generation})
	return err
}

const owned, releasing, unowned = fsm.ShardOwned, fsm.ShardReleasing, fsm.ShardUnowned

func TestOwnersReleaseBeforeTheSwitch(t *testing.T) {
	f, before := releasingFleet(t)
	f.expectStates(releasing, owned, owned)
	if err := f.switchLayout(); fsm.KindOf(err) != fsm.StaleRevision {
		t.Fatalf("a switch before the release: %v", err)
	}

	f.releaseAs(0, before[0].Epoch, 0)
	released := f.State().ShardsOf("orders")[0]
	f.Must(fsm.PlanShards{Term: fsmtest.Term, Keyspace: "orders", Plans: []fsm.ShardPlan{{Epoch: released.Epoch, To: "i1"}}})
	f.expectStates(unowned, owned, owned)
	if f.plan() != 0 {
		t.Error("the released shard is planned")
	}

	if err := f.switchLayout(); err != nil {
		t.Fatal(err)
	}
	f.expectStates(unowned, unowned, owned, owned)
	for n, s := range f.State().ShardsOf("orders") {
		if (n < 2 && s.Epoch <= released.Epoch) || (n >= 2 && s.Epoch != before[n-1].Epoch) {
			t.Errorf("shard %d has the epoch %d after %+v", n, s.Epoch, before)
		}
	}
	f.settle()
	f.expectStates(owned, owned, owned, owned)
}

// The old shard 2 has the same owner and epoch as the one that has its number now.
func TestLateCommandsMissRenumberedShards(t *testing.T) {
	f, before := releasingFleet(t)
	f.releaseAs(0, before[0].Epoch, 0)
	if err := f.switchLayout(); err != nil {
		t.Fatal(err)
	}

	f.Run("workers", "i2", "n1", "10.0.0.1:80", fsm.Healthy)
	f.releaseAs(2, before[2].Epoch, 0)
	f.releaseAs(9, before[2].Epoch, 0)
	f.Must(fsm.PlanShards{Term: fsmtest.Term, Keyspace: "orders", Plans: []fsm.ShardPlan{{Shard: 2, Epoch: before[2].Epoch, To: "i2"}}})
	f.expectStates(unowned, unowned, owned, owned)

	f.releaseAs(2, before[1].Epoch, f.keyspace().Generation)
	f.expectStates(unowned, unowned, unowned, owned)
}

func TestAbortHandsShardsOutAgain(t *testing.T) {
	f, before := releasingFleet(t)
	f.releaseAs(0, before[0].Epoch, 0)
	f.Must(fsm.AbortReshard{Keyspace: "orders"})
	if err := f.switchLayout(); fsm.KindOf(err) != fsm.StaleRevision {
		t.Fatalf("a switch after the abort: %v", err)
	}

	f.settle()
	f.expectStates(owned, owned, owned)
}

func TestCoordinatorSwitchesAfterTheReleaseOrItsTimeout(t *testing.T) {
	for _, releases := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			f, before := releasingFleet(t)
			timeout := f.keyspace().ReleaseTimeout.Std()
			time.Sleep(time.Hour) //archtest:ok virtual time: there is no leader, so the owner's time begins later

			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go func() { _ = sharding.NewCoordinator(f, slog.New(slog.DiscardHandler)).Run(ctx, fsmtest.Term) }()
			time.Sleep(timeout / 2) //archtest:ok virtual time
			f.expectStates(releasing, owned, owned)

			if releases {
				f.releaseAs(0, before[0].Epoch, 0)
			} else {
				time.Sleep(timeout / 2) //archtest:ok virtual time
			}
			time.Sleep(time.Second) //archtest:ok virtual time
			f.expectStates(owned, owned, owned, owned)
		})
	}
}

// Whoever restores the snapshot has had newer owners, in another layout.
func TestRestoreBringsBackAReshardWithHigherEpochs(t *testing.T) {
	f, before := releasingFleet(t)
	saved := f.State()
	f.releaseAs(0, before[0].Epoch, 0)
	if err := f.switchLayout(); err != nil {
		t.Fatal(err)
	}
	f.settle()
	newest := slices.MaxFunc(f.State().ShardsOf("orders"), func(a, b fsm.Shard) int { return cmp.Compare(a.Epoch, b.Epoch) })

	for cmd := range saved.RestoreCommands() {
		f.Must(cmd)
	}
	f.expectStates(unowned, unowned, unowned)
	if err := f.switchLayout(); err != nil {
		t.Fatal(err)
	}
	f.settle()
	for n, s := range f.State().ShardsOf("orders") {
		if s.Owner != "i1" || s.Epoch <= newest.Epoch {
			t.Errorf("shard %d is %+v after the epoch %d", n, s, newest.Epoch)
		}
	}
}

func TestReshardReservesItsShards(t *testing.T) {
	f := newFleet(t, fsm.Keyspace{Shards: 16})
	for _, name := range []string{"a", "b", "c"} {
		f.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: name, Owners: "workers", Shards: fsm.HashSlots}})
	}
	small := fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "small", Owners: "workers", Shards: 16}}
	grow := sharding.BeginReshard(f.keyspace(), fsm.Layout{Strategy: fsm.ByHash, Shards: fsm.HashSlots})

	f.Must(small)
	if _, err := f.Propose(t.Context(), grow); fsm.KindOf(err) != fsm.Exhausted {
		t.Errorf("a reshard beyond the limit: %v", err)
	}
	f.Must(fsm.DeleteKeyspace{Keyspace: "small"}, grow)
	if _, err := f.Propose(t.Context(), small); fsm.KindOf(err) != fsm.Exhausted {
		t.Errorf("a keyspace that takes the reshard's shards: %v", err)
	}
}
