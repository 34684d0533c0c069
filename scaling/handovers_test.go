package scaling_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// shardedWorld adds the keyspace "rooms" to a world. Its planner lags, and its owners take their time to release.
type shardedWorld struct {
	*world
	coordinator *shardCoordinator
	rng         *rand.Rand
	owners      []string // by shard
	// handovers counts the changes of owner, and most is the largest number of shards that one instance has had.
	handovers, most int
}

func newShardedWorld(w *world, rng *rand.Rand, k fsm.Keyspace) *shardedWorld {
	k.Name, k.Owners = "rooms", "web"
	w.must(w.t, fsm.PutKeyspace{Keyspace: k})

	s := &shardedWorld{world: w, coordinator: newShardCoordinator(w), rng: rng, owners: make([]string, k.Shards)}
	s.settle()
	s.handovers, s.most = 0, 0
	return s
}

// moveShards plans, and releases about half of what is asked for. It reports whether there was anything to do.
func (w *shardedWorld) moveShards() bool {
	isMoving := w.coordinator.pass()
	w.countHandovers()

	release := fsm.ReleaseShards{Keyspace: "rooms"}
	for n, shard := range w.State().ShardsOf("rooms") {
		isMoving = isMoving || shard.Next != ""
		if shard.Next != "" && w.rng.IntN(2) == 0 {
			release.Shards = append(release.Shards, fsm.ReleasedShard{Shard: n, Epoch: shard.Epoch})
		}
	}
	w.must(w.t, release)
	w.countHandovers()
	return isMoving
}

func (w *shardedWorld) countHandovers() {
	for n, shard := range w.State().ShardsOf("rooms") {
		if shard.Owner != "" && shard.Owner != w.owners[n] {
			w.owners[n] = shard.Owner
			w.handovers++
		}
	}
	w.most = max(w.most, slices.Max(w.shares()))
}

// shares returns the numbers of shards of the owners.
func (w *shardedWorld) shares() (list []int) {
	has := map[string]int{}
	for _, id := range w.owners {
		has[id]++
	}
	for _, n := range has {
		list = append(list, n)
	}
	return list
}

func (w *shardedWorld) settle() {
	for range 100 {
		if !w.moveShards() {
			return
		}
	}
	w.t.Fatal("the shards do not settle")
}

// playUntil lets seconds pass, in each of which one node may be slow to stop its instances.
func (w *shardedWorld) playUntil(isDone func() bool) {
	for range 3000 {
		w.hanging = []string{"", "n1", "n2", "n3"}[w.rng.IntN(4)]
		w.tick()
		if w.rng.IntN(4) > 0 {
			w.moveShards()
		}
		if isDone() {
			w.settle()
			return
		}
	}
	w.t.Fatalf("it does not end: %s", w.explain(0))
}

func (w *shardedWorld) hasRolledOut() bool { return w.rollout().State.Terminal() }

func (w *shardedWorld) wantBalanced(size int) {
	w.t.Helper()
	shares := w.shares()
	if len(shares) != min(size, len(w.owners)) || slices.Max(shares)-slices.Min(shares) > 1 {
		w.t.Errorf("%d instances have the shares %v", size, shares)
	}
}

func TestADeployHandsEachShardOverOnce(t *testing.T) {
	for seed := range tier.Seeds(6, 20, 5000) {
		rng := rand.New(rand.NewPCG(uint64(seed), 70))
		size := 1 + rng.IntN(9)
		shards := []int{1, 5, 10, 48, 90, 256}[rng.IntN(6)]
		bake := []time.Duration{time.Millisecond, 500 * time.Millisecond, 3 * time.Second, 10 * time.Second}[rng.IntN(4)]
		u := []fsm.Update{{}, {}, {}, canarySteps, blueGreen}[seed%5]
		u.MaxSurge, u.Bake = new(1+rng.IntN(size)), new(fsm.Duration(bake))
		if seed%5 == 0 {
			u = fsm.Update{} // the defaults
		}

		t.Run(fmt.Sprintf("seed=%d,size=%d,shards=%d,surge=%d,bake=%s", seed, size, shards, u.Surge(size), u.BakeOrDefault()), func(t *testing.T) {
			w := newShardedWorld(newWorld(t, size, u, func(w *world) { w.hasService = true }), rng, fsm.Keyspace{Shards: shards})
			w.deploy(good)
			w.playUntil(w.hasRolledOut)

			w.serving(map[int]int{w.group().Version: size})
			w.wantBalanced(size)
			if share := (shards + size - 1) / size; w.handovers != shards || w.most > share {
				t.Errorf("%d handovers, and an instance had %d shards; want %d and at most %d", w.handovers, w.most, shards, share)
			}
		})
	}
}

func TestAVersionThatFailsInItsBakeGetsNoShards(t *testing.T) {
	w := newShardedWorld(newWorld(t, 4, fsm.Update{}), rand.New(rand.NewPCG(1, 70)), fsm.Keyspace{Shards: 48})
	w.deploy(diesLate)
	w.playUntil(w.hasRolledOut)

	if w.rollout().State != fsm.RolloutRolledBack || w.handovers != 0 {
		t.Errorf("the rollout is %s after %d handovers", w.rollout().State, w.handovers)
	}
}

func TestWithoutASurgeOldInstancesShareTheShardsOfAStoppedOne(t *testing.T) {
	u := fsm.Update{MaxSurge: new(0), MaxUnavailable: 1}
	w := newShardedWorld(newWorld(t, 5, u), rand.New(rand.NewPCG(1, 70)), fsm.Keyspace{Shards: 100})
	w.deploy(good)
	w.playUntil(w.hasRolledOut)

	w.wantBalanced(5)
	if w.most > 25 {
		t.Errorf("an instance had %d of 100 shards, although four always served", w.most)
	}
}

func TestARingGivesNoShardBackToTheOldVersion(t *testing.T) {
	w := newShardedWorld(newWorld(t, 6, fsm.Update{}), rand.New(rand.NewPCG(1, 70)), fsm.Keyspace{Shards: 256, Placement: fsm.Ring})
	first := slices.Clone(w.owners)
	w.deploy(good)
	w.playUntil(func() bool {
		for n, id := range w.owners {
			if i, exists := w.State().Instances.Get(id); exists && i.Version != w.group().Version && id != first[n] {
				t.Fatalf("shard %d went to the old instance %s", n, id)
			}
		}
		return w.hasRolledOut()
	})
}

func TestAPausedRolloutBalancesOverBothVersions(t *testing.T) {
	w := newShardedWorld(newWorld(t, 4, fsm.Update{MaxSurge: new(1)}), rand.New(rand.NewPCG(1, 70)), fsm.Keyspace{Shards: 60})
	w.deploy(good)
	w.run(4 * time.Second)
	w.must(t, fsm.PauseRollout{Group: "web"})
	w.settle()

	w.wantBalanced(5)
}
