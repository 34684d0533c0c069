package sharding_test

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/sharding"
)

// detection is how long the default check takes to find that an instance does not respond.
const detection = 9 * time.Second

// pass lets virtual time pass.
func pass(d time.Duration) {
	time.Sleep(d) //archtest:ok virtual time
}

// hangingFleet has the owners i1, i2 and i3, and a coordinator that runs in virtual time. It is their witness.
type hangingFleet struct {
	*fleet
	stop func()

	mu       sync.Mutex
	isSilent map[string]bool
	// answer replaces the result of checking a silent instance.
	answer func() (by string, err error)
}

func startHangingFleet(t *testing.T, k fsm.Keyspace) *hangingFleet {
	k.Shards = 6
	f := &hangingFleet{fleet: newFleet(t, k), isSilent: map[string]bool{}}
	f.Must(
		fsm.PutTemplate{Template: fsm.Template{Name: "checked", Driver: "process", Command: fsm.SampleCommand, HealthCheck: &fsm.HealthCheck{Type: fsm.CheckHTTP}}},
		fsm.PutGroup{Group: fsm.Group{Name: "workers", Template: "checked", MaxSize: 10}},
		fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "users", Owners: "workers", Shards: 3}},
	)
	for _, id := range []string{"i1", "i2", "i3"} {
		f.Run("workers", id, "n1", fsmtest.Address, fsm.Healthy)
	}

	f.lead(t)
	t.Cleanup(func() { f.stop() })
	pass(time.Minute)
	return f
}

func (f *hangingFleet) lead(t *testing.T) {
	c := sharding.NewCoordinator(f, slog.New(slog.DiscardHandler))
	c.RevokeFromHungOwners(f)

	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := c.Run(ctx, fsmtest.Term); err != nil {
			t.Error(err)
		}
	})
	f.stop = func() {
		cancel()
		running.Wait()
	}
}

func (f *hangingFleet) Ask(_ context.Context, i *fsm.Instance, c fsm.HealthCheck) (by string, err error) {
	f.mu.Lock()
	isSilent, answer := f.isSilent[i.ID], f.answer
	f.mu.Unlock()

	switch {
	case !isSilent:
		return "n2", nil
	case answer != nil:
		return answer()
	}
	pass(c.Timeout.Std())
	return "n2", context.DeadlineExceeded
}

func (f *hangingFleet) silence(id string, isSilent bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.isSilent[id] = isSilent
}

func (f *hangingFleet) reportUnhealthy(id, reason string) {
	f.Must(fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: id, State: fsm.Running, Health: fsm.Unhealthy, HealthReason: reason}}})
}

// hang returns when the instance's node has reported it.
func (f *hangingFleet) hang(id string) {
	f.silence(id, true)
	pass(detection)
	f.reportUnhealthy(id, fsm.HealthTimeout)
}

// owned counts an instance's shards in both keyspaces. Each begins with 3.
func (f *hangingFleet) owned(id string) int {
	mine, err := f.State().ShardsOfInstance(id, nil)
	if err != nil {
		f.t.Fatalf("%v", err)
	}
	return len(mine.Shards)
}

// pinAway has an instance asked to release a shard.
func (f *hangingFleet) pinAway(from, to string) (shard int) {
	for n, s := range f.State().ShardsOf("orders") {
		if s.Owner == from {
			shard = n
		}
	}
	f.Must(fsm.PinShard{Keyspace: "orders", Shard: shard, Instance: to})
	pass(time.Second)
	return shard
}

func TestAHungOwnerLosesItsShardsAtOnce(t *testing.T) {
	const none, all = 0, 3
	hangs := func(_ *testing.T, f *hangingFleet) { f.hang("i1") }
	answers := func(by string, err error) func(*testing.T, *hangingFleet) {
		return func(_ *testing.T, f *hangingFleet) {
			f.answer = func() (string, error) { return by, err }
			f.hang("i1")
		}
	}
	stopsAfter := func(d time.Duration, state fsm.InstanceState) func(*testing.T, *hangingFleet) {
		return func(_ *testing.T, f *hangingFleet) {
			f.hang("i1")
			pass(d)
			f.Must(fsm.StopInstances{Instances: []string{"i1"}})
			f.Report("i1", state, "")
		}
	}

	for name, tt := range map[string]struct {
		keyspace fsm.Keyspace
		story    func(*testing.T, *hangingFleet)
		keeps    int
	}{
		"it hangs":                            {story: hangs, keeps: none},
		"on a ring":                           {keyspace: fsm.Keyspace{Placement: fsm.Ring}, story: hangs, keeps: none},
		"it drains during the second check":   {story: stopsAfter(500*time.Millisecond, fsm.Draining), keeps: none},
		"it gets its stop signal during that": {story: stopsAfter(500*time.Millisecond, fsm.Stopping), keeps: all},
		"one keyspace is frozen":              {keyspace: fsm.Keyspace{Frozen: true}, story: hangs, keeps: 2},
		"one keyspace has a raised timeout":   {keyspace: fsm.Keyspace{ReleaseTimeout: fsm.Duration(31 * time.Second)}, story: hangs, keeps: all},
		"the second node gets a response":     {story: answers("n2", nil), keeps: all},
		"the second node gets an error":       {story: answers("n2", errors.New("status 500")), keeps: all},
		"there is no second node":             {story: answers("", context.DeadlineExceeded), keeps: all},

		"its own node gets an error": {keeps: all, story: func(_ *testing.T, f *hangingFleet) {
			f.silence("i1", true)
			f.reportUnhealthy("i1", "")
		}},
		"the others hang too, but count as healthy": {keeps: all, story: func(_ *testing.T, f *hangingFleet) {
			f.silence("i2", true)
			f.silence("i3", true)
			f.hang("i1")
		}},
		"a second owner times out": {keeps: all, story: func(_ *testing.T, f *hangingFleet) {
			f.hang("i1")
			f.reportUnhealthy("i3", fsm.HealthTimeout)
		}},
		"it was asked to release a shard": {keeps: all, story: func(_ *testing.T, f *hangingFleet) {
			f.pinAway("i1", "i2")
			pass(10 * time.Second)
			f.hang("i1")
		}},
		"it was asked, and that was cancelled": {keeps: all, story: func(_ *testing.T, f *hangingFleet) {
			f.Must(fsm.PinShard{Keyspace: "orders", Shard: f.pinAway("i1", "i2"), Instance: "i1"})
			f.hang("i1")
		}},
		"it was asked long ago": {keeps: none, story: func(_ *testing.T, f *hangingFleet) {
			f.Must(fsm.PinShard{Keyspace: "orders", Shard: f.pinAway("i1", "i2"), Instance: "i1"})
			pass(10 * time.Second)
			f.hang("i1")
		}},
		"a reshard has begun": {keeps: all, story: func(_ *testing.T, f *hangingFleet) {
			f.Must(sharding.BeginReshard(f.keyspace(), fsm.Layout{Strategy: fsm.ByHash, Shards: 7}))
			pass(10 * time.Second)
			f.hang("i1")
		}},
		"the leader is new": {keeps: all, story: func(t *testing.T, f *hangingFleet) {
			f.stop()
			f.lead(t)
			f.hang("i1")
		}},
		"it loads the shards of a hung owner": {keeps: 5, story: func(_ *testing.T, f *hangingFleet) {
			f.hang("i3")
			pass(2 * time.Second)
			f.Report("i3", fsm.Failed, "")
			f.hang("i1")
		}},
		"its replacement is the only other instance": {keeps: none, story: func(_ *testing.T, f *hangingFleet) {
			f.Report("i2", fsm.Failed, "")
			f.Report("i3", fsm.Failed, "")
			pass(time.Minute)
			f.hang("i1")
			pass(20 * time.Second)
			f.Run("workers", "i4", "n1", fsmtest.Address, fsm.Healthy)
			f.Drain("i1", "")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := startHangingFleet(t, tt.keyspace)
				tt.story(t, f)

				pass(3 * time.Second)
				if got := f.owned("i1"); got != tt.keeps {
					t.Errorf("it has %d shards, want %d", got, tt.keeps)
				}
			})
		})
	}
}

func TestALateRevocationMissesAnOwnerThatHasRecovered(t *testing.T) {
	f := newFleet(t, fsm.Keyspace{Shards: 1})
	f.Run("workers", "i1", "n1", fsmtest.Address, fsm.Healthy)
	f.settle()
	f.Run("workers", "i2", "n1", fsmtest.Address, fsm.Healthy)
	f.Report("i1", fsm.Running, fsm.Unhealthy)
	i, _ := f.State().Instances.Get("i1")
	plan := fsm.ShardPlan{Epoch: f.State().ShardsOf("orders")[0].Epoch, To: "i2", Revoke: true, OwnerRevision: i.Revision}

	f.Report("i1", fsm.Running, fsm.Healthy)
	f.Must(fsm.PlanShards{Term: fsmtest.Term, Keyspace: "orders", Plans: []fsm.ShardPlan{plan}})
	if shard := f.State().ShardsOf("orders")[0]; shard.Owner != "i1" || shard.Next != "" {
		t.Errorf("the shard is %+v", shard)
	}
}

func TestALateRevocationMissesAShardThatWasInUseAgain(t *testing.T) {
	f := newFleet(t, fsm.Keyspace{Shards: 1})
	f.Run("workers", "i1", "n1", fsmtest.Address, fsm.Healthy)
	f.settle()
	f.Run("workers", "i2", "n1", fsmtest.Address, fsm.Healthy)
	apply := func(plan fsm.ShardPlan) fsm.Shard {
		plan.Epoch = f.State().ShardsOf("orders")[0].Epoch
		f.Must(fsm.PlanShards{Term: fsmtest.Term, Keyspace: "orders", Plans: []fsm.ShardPlan{plan}})
		return f.State().ShardsOf("orders")[0]
	}

	asked := apply(fsm.ShardPlan{To: "i2"}).Asked
	apply(fsm.ShardPlan{To: "i1"})
	if shard := apply(fsm.ShardPlan{To: "i2", Revoke: true, Asked: asked}); shard.Owner != "i1" || shard.Next != "" {
		t.Errorf("after the cancellation, the shard is %+v", shard)
	}

	asked = apply(fsm.ShardPlan{To: "i2"}).Asked
	if shard := apply(fsm.ShardPlan{To: "i2", Revoke: true, Asked: asked}); shard.Owner != "i2" {
		t.Errorf("in the same ask, the shard is %+v", shard)
	}
}

// An owner blocks for up to 25 s whenever it is asked to release a shard. Meanwhile its node reports it, the move may be
// cancelled, the reconciler may drain it, and the leader may change.
func TestAnOwnerThatSavesLosesNoShard(t *testing.T) {
	for seed := range uint64(50) {
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			f := startHangingFleet(t, fsm.Keyspace{})
			shard := f.pinAway("i1", "i2")
			f.silence("i1", true)

			const ticks = 50 // of half a second
			reportAt, cancelAt, drainAt, electAt := 14+rng.IntN(10), rng.IntN(20), 20+rng.IntN(ticks), rng.IntN(4*ticks)
			for tick := range ticks {
				pass(500 * time.Millisecond)
				if tick == reportAt {
					f.reportUnhealthy("i1", fsm.HealthTimeout)
				}
				if tick == cancelAt {
					f.Must(fsm.PinShard{Keyspace: "orders", Shard: shard, Instance: "i1"})
				}
				if tick == drainAt {
					f.Drain("i1", "")
				}
				if tick == electAt {
					f.stop()
					f.lead(t)
				}

				if f.owned("i1") < 3 {
					t.Fatalf("seed %d: it has lost a shard after %d ticks", seed, tick)
				}
			}
		})
	}
}
