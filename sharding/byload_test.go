package sharding_test

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/ownership/shardload"
)

// untilRelief is how long a load must last before its owner is sure to be relieved.
const untilRelief = 5 * time.Minute

// loadedFleet is a fleet whose keyspace is placed by load, with a coordinator and proxies in virtual time.
type loadedFleet struct {
	*fleet
	t       *testing.T
	stop    func() // ends the coordinator's term
	started int    // instances so far

	mu    sync.Mutex
	load  shardload.Load // what the proxies report
	noise *rand.Rand     // nil for exact rates
	// counted, if set, replaces load.
	counted func() shardload.Load
}

func withLoadedFleet(t *testing.T, shards, size int, play func(*loadedFleet)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := &loadedFleet{fleet: newFleet(t, fsm.Keyspace{Shards: shards, Placement: fsm.ByLoad}), t: t, load: shardload.Load{Span: time.Minute}}
		g, _ := f.State().Groups.Get("workers")
		routed := *g
		routed.Service = &fsm.Service{RouteByShard: &fsm.ShardRoute{Keyspace: "orders", Key: "path:1"}}
		f.Must(fsm.PutGroup{Group: routed})

		for range size {
			f.add()
		}
		f.elect()
		defer func() { f.stop() }()
		f.run(time.Minute)
		play(f)
	})
}

// elect replaces the coordinator by one that knows nothing.
func (f *loadedFleet) elect() {
	if f.stop != nil {
		f.stop()
	}

	ctx, cancel := context.WithCancel(f.t.Context())
	c := sharding.NewCoordinator(f, slog.New(slog.DiscardHandler))
	c.PlaceByLoad(f)
	var wg sync.WaitGroup
	wg.Go(func() { _ = c.Run(ctx, fsmtest.Term) })
	f.stop = func() {
		cancel()
		wg.Wait()
	}
}

// ShardLoads implements [shardload.Source].
func (f *loadedFleet) ShardLoads(context.Context, *fsm.State, time.Duration, []string) map[string]shardload.Load {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.counted != nil {
		return map[string]shardload.Load{"orders": f.counted()}
	}

	load := f.load
	load.Rates = maps.Clone(load.Rates)
	if f.noise != nil {
		for _, n := range slices.Sorted(maps.Keys(load.Rates)) {
			count := load.Rates[n] * load.Span.Seconds()
			load.Rates[n] = max(0, math.Round(count+f.noise.NormFloat64()*math.Sqrt(count))) / load.Span.Seconds()
		}
	}
	return map[string]shardload.Load{"orders": load}
}

func (f *loadedFleet) report(change func(*shardload.Load)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(&f.load)
}

func (f *loadedFleet) setRates(rates map[int]float64) {
	f.report(func(l *shardload.Load) { l.Rates = rates })
}

// add starts a healthy instance.
func (f *loadedFleet) add() string {
	f.started++
	id := fmt.Sprintf("i%02d", f.started)
	f.Run("workers", id, "n1", "10.0.0.1:80", fsm.Healthy)
	return id
}

// run lets time pass, in which owners release what they are asked for. It returns the number of handovers.
func (f *loadedFleet) run(d time.Duration) (handovers int) {
	for range d / (5 * time.Second) {
		synctest.Sleep(5 * time.Second)
		handovers += f.release()
	}
	return handovers
}

func (f *loadedFleet) ownerOf(shard int) string { return f.State().ShardsOf("orders")[shard].Owner }

func (f *loadedFleet) shardsOf(id string) (list []int) {
	for n, shard := range f.State().ShardsOf("orders") {
		if shard.Owner == id {
			list = append(list, n)
		}
	}
	return list
}

// heatUp gives shard 0 half of all requests, and all other shards one a second. It returns the shard's owner once that has no other.
func (f *loadedFleet) heatUp() string {
	f.t.Helper()
	rates := evenRates(f.keyspace().Shards, 1)
	rates[0] = float64(len(rates))
	hot := f.ownerOf(0)
	others := len(f.shardsOf(hot)) - 1

	f.setRates(rates)
	if moved := f.run(untilRelief); moved != others || !slices.Equal(f.shardsOf(hot), []int{0}) {
		f.t.Fatalf("after %d handovers the hot owner has %v; want %d and only shard 0", moved, f.shardsOf(hot), others)
	}
	return hot
}

// heatTwoShards sends all requests to two shards of the first instance, and returns them.
func (f *loadedFleet) heatTwoShards() []int {
	hot := f.shardsOf("i01")[:2]
	f.setRates(map[int]float64{hot[0]: 100, hot[1]: 100})
	return hot
}

func (f *loadedFleet) wantNoMoves(when string, d time.Duration) {
	f.t.Helper()
	if moved := f.run(d); moved > 0 {
		f.t.Errorf("%d shards moved %s", moved, when)
	}
}

func (f *loadedFleet) wantEqualCounts(owners int) {
	f.t.Helper()
	counts := slices.Collect(maps.Values(f.counts()))
	if len(counts) != min(owners, f.keyspace().Shards) || slices.Max(counts)-slices.Min(counts) > 1 {
		f.t.Errorf("%d owners have %v", owners, f.counts())
	}
}

// wantRelieved checks the promise of the placement for every owner, and returns the greatest load as a multiple of the mean.
func (f *loadedFleet) wantRelieved(owners int) (most float64) {
	f.t.Helper()
	mean := f.load.Total() / float64(owners)
	for id := range f.counts() {
		load, lightest := 0.0, math.Inf(1)
		for _, n := range f.shardsOf(id) {
			if rate := f.load.Rates[n]; rate > 0 {
				load += rate
				lightest = min(lightest, rate)
			}
		}
		if load > max(1.25*mean, mean+lightest)*(1+1e-9) {
			f.t.Errorf("%s has %.1f requests/s; the mean is %.1f, and its lightest shard has %.1f", id, load, mean, lightest)
		}
		most = max(most, load/mean)
	}
	return most
}

func evenRates(shards int, rate float64) map[int]float64 {
	rates := map[int]float64{}
	for n := range shards {
		rates[n] = rate
	}
	return rates
}

// skewedRates draws rates that add up to a total. Some shards have none.
func (f *loadedFleet) skewedRates(rng *rand.Rand, total float64) map[int]float64 {
	shards := f.keyspace().Shards
	order := rng.Perm(shards)
	if rng.IntN(3) == 0 {
		slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(f.ownerOf(a), f.ownerOf(b)) }) // the hot ones share an owner
	}

	exponent, hot := 0.5+1.5*rng.Float64(), 1+rng.IntN(4)
	weight := []func(rank int) float64{
		func(rank int) float64 { return math.Pow(float64(rank+1), -exponent) },
		func(int) float64 { return math.Exp(2 * rng.NormFloat64()) },
		func(rank int) float64 { return 1 + float64(shards*max(0, min(1, hot-rank))) },
	}[rng.IntN(3)]

	rates, sum := map[int]float64{}, 0.0
	for rank, n := range order[:shards-rng.IntN(shards/2+1)] {
		rates[n] = weight(rank)
		sum += rates[n]
	}
	for n := range rates {
		rates[n] *= total / sum
	}
	return rates
}

// Whatever the skew, and whichever instances come and go, no owner stays busy, and a steady load moves nothing more.
func TestPlacementByLoad(t *testing.T) {
	for seed := range tier.Seeds(6, 30, 3000) {
		rng := rand.New(rand.NewPCG(uint64(seed), 97))
		size, shards := 2+rng.IntN(11), []int{3, 8, 16, 64, 256}[rng.IntN(5)]
		t.Run(fmt.Sprintf("seed=%d,size=%d,shards=%d", seed, size, shards), func(t *testing.T) {
			withLoadedFleet(t, shards, size, func(f *loadedFleet) {
				for step := range 4 {
					switch kind := rng.IntN(4); {
					case step == 0 || kind == 0:
						f.setRates(f.skewedRates(rng, 2000*float64(size)))
					case kind == 1 || size < 3:
						f.add()
						size++
					default:
						f.Drain(f.ownerOf(rng.IntN(shards)), fsm.Healthy)
						size--
					}

					moved := f.run(untilRelief)
					most := f.wantRelieved(size)
					f.t.Logf("%d owners: %d handovers, and the busiest has %.2f times the mean", size, moved, most)
					if len(f.counts()) != min(size, shards) {
						f.t.Errorf("%d instances have %v", size, f.counts())
					}
					f.wantNoMoves("under a steady load", untilRelief)
				}
			})
		})
	}
}

func TestChanceMovesNoShard(t *testing.T) {
	for _, rate := range []float64{0.05, 0.2, 5} { // 3, 12 and 300 requests for a shard in each minute
		for _, shards := range []int{9, 32} {
			withLoadedFleet(t, shards, 8, func(f *loadedFleet) {
				f.report(func(l *shardload.Load) {
					l.Rates, f.noise = evenRates(shards, rate), rand.New(rand.NewPCG(1, 97))
				})
				f.wantNoMoves(fmt.Sprintf("of %d with %v requests/s each", shards, rate), time.Hour)
			})
		}
	}
}

func TestALoadNearTheLimitMovesShardsOnce(t *testing.T) {
	withLoadedFleet(t, 256, 4, func(f *loadedFleet) {
		first := f.shardsOf("i01")
		grow := func(factor float64) {
			rates := evenRates(256, 100)
			for _, n := range first {
				rates[n] *= factor
			}
			f.setRates(rates)
		}

		grow(1.3)
		f.wantNoMoves("at 1.21 times the mean", untilRelief)
		grow(1.4)
		if moved := f.run(untilRelief); moved == 0 || moved > 12 {
			f.t.Errorf("%d shards moved at 1.27 times the mean", moved)
		}
		grow(1.5)
		f.wantNoMoves("when the load grew a little more", untilRelief)
	})
}

func TestOneOfTwoHotShardsLeaves(t *testing.T) {
	withLoadedFleet(t, 32, 2, func(f *loadedFleet) {
		both := f.shardsOf("i01")[:2]
		rates := evenRates(32, 1)
		rates[both[0]], rates[both[1]] = 90, 100
		f.setRates(rates)

		if moved := f.run(untilRelief); moved != 1 || f.ownerOf(both[0]) != "i02" {
			f.t.Errorf("%d shards moved, and the cooler of the two is with %s", moved, f.ownerOf(both[0]))
		}
	})
}

func TestTheHottestShardStaysAlthoughItsMoveWouldSuffice(t *testing.T) {
	withLoadedFleet(t, 32, 2, func(f *loadedFleet) {
		own := f.shardsOf("i01")
		rates := map[int]float64{own[0]: 15}
		for _, n := range own[1:] {
			rates[n] = 1
		}
		f.setRates(rates)

		f.run(untilRelief)
		f.wantRelieved(2)
		if f.ownerOf(own[0]) != "i01" {
			f.t.Error("the hottest shard has moved")
		}
	})
}

func TestPinnedAndFrozenShardsStayWithABusyOwner(t *testing.T) {
	withLoadedFleet(t, 16, 2, func(f *loadedFleet) {
		own := f.shardsOf("i01")
		f.Must(fsm.PinShard{Keyspace: "orders", Shard: own[1], Instance: "i01"})
		k := *f.keyspace()
		k.Frozen = true
		f.Must(fsm.PutKeyspace{Keyspace: k})

		rates := evenRates(16, 1)
		rates[own[0]] = 100
		rates[own[1]] = 80 // a plan that counted on moving it would leave the others
		f.setRates(rates)
		f.wantNoMoves("in a frozen keyspace", untilRelief)

		k.Frozen = false
		f.Must(fsm.PutKeyspace{Keyspace: k})
		moved := f.run(untilRelief)
		if got := f.shardsOf("i01"); moved != len(own)-2 || !slices.Equal(got, own[:2]) {
			f.t.Errorf("after %d handovers the busy owner has %v, want %v", moved, got, own[:2])
		}
	})
}

func TestIncompleteCountsRelieveNobody(t *testing.T) {
	for name, spoil := range map[string]func(*shardload.Load){
		"a silent proxy": func(l *shardload.Load) { l.Silent = []string{"n2"} },
		"a new proxy":    func(l *shardload.Load) { l.Span = 20 * time.Second },
	} {
		withLoadedFleet(t, 32, 4, func(f *loadedFleet) {
			f.report(spoil)
			f.heatTwoShards()
			f.wantNoMoves("with "+name, untilRelief)

			f.report(func(l *shardload.Load) { l.Silent, l.Span = nil, time.Minute })
			if moved := f.run(untilRelief); moved != 1 {
				f.t.Errorf("%d shards moved once the counts were complete", moved)
			}
		})
	}
}

func TestNobodyIsRelievedWhileInstancesAreReplaced(t *testing.T) {
	withLoadedFleet(t, 32, 2, func(f *loadedFleet) {
		f.Must(fsm.SetDesired{Group: "workers", To: 2}, fsm.DrainNode{Node: "n1", Drain: true})
		hot := f.heatTwoShards()
		f.wantNoMoves("between owners that are about to stop", untilRelief)

		f.Node(fsm.Node{Name: "n2", Incarnation: 1})
		moved := 0
		for _, old := range []string{"i02", "i01"} {
			f.Run("workers", old+"-new", "n2", "10.0.0.2:80", fsm.Healthy)
			f.wantNoMoves("to a replacement before its turn", time.Minute)
			f.Drain(old, fsm.Healthy)
			moved += f.run(time.Minute)
		}
		if moved != 32 || f.ownerOf(hot[0]) == f.ownerOf(hot[1]) {
			f.t.Errorf("%d handovers, and the hot shards are with %s and %s", moved, f.ownerOf(hot[0]), f.ownerOf(hot[1]))
		}
	})
}

func TestAHotOwnerStaysRelievedUntilALongQuiet(t *testing.T) {
	withLoadedFleet(t, 32, 4, func(f *loadedFleet) {
		f.heatUp()
		f.elect()
		f.wantNoMoves("under a new leader", time.Minute)

		f.report(func(l *shardload.Load) { l.Rates, l.Silent = nil, []string{"n1"} })
		f.elect()
		f.wantNoMoves("without counts", time.Minute)

		f.report(func(l *shardload.Load) { l.Rates, l.Silent = map[int]float64{0: 5}, nil })
		f.run(time.Minute)
		f.setRates(map[int]float64{5: 0.1})
		f.wantNoMoves("in a pause between bursts", 50*time.Minute)

		f.run(15 * time.Minute)
		f.wantEqualCounts(4)
	})
}

func TestAHotOwnerGetsNoShardsWhenTheGroupChanges(t *testing.T) {
	withLoadedFleet(t, 64, 4, func(f *loadedFleet) {
		hot := f.heatUp()
		rates := maps.Clone(f.load.Rates)
		maps.DeleteFunc(rates, func(n int, _ float64) bool { return n%2 == 1 })
		f.setRates(rates)
		f.run(time.Minute)

		added := f.add()
		if moved, got := f.run(2*time.Minute), len(f.shardsOf(added)); moved != got || got < 14 {
			f.t.Errorf("a new instance has %d shards after %d handovers", got, moved)
		}

		had := len(f.shardsOf(added))
		f.Drain(added, fsm.Healthy)
		if moved := f.run(untilRelief); moved != had || len(f.shardsOf(hot)) != 1 {
			f.t.Errorf("%d handovers for %d shards, and the hot owner has %v", moved, had, f.shardsOf(hot))
		}
	})
}

func TestAHotOwnerGetsNoShardsBetweenItsBursts(t *testing.T) {
	withLoadedFleet(t, 64, 8, func(f *loadedFleet) {
		f.heatUp()
		for _, rate := range []float64{0.1, 64, 0.1} {
			rates := evenRates(64, 1)
			rates[0] = rate
			f.setRates(rates)
			f.wantNoMoves(fmt.Sprintf("at %v requests/s for the hot shard", rate), untilRelief)
		}
	})
}

func TestWithoutRequestsLoadIsLikeBalanced(t *testing.T) {
	for _, silent := range [][]string{nil, {"n2"}} {
		for _, shards := range []int{1, 5, 256} {
			withLoadedFleet(t, shards, 1, func(f *loadedFleet) {
				f.report(func(l *shardload.Load) { l.Silent = silent })
				f.run(time.Minute)

				for size := 2; size <= 7; size++ {
					f.add()
					if moved := f.run(time.Minute); moved != shards/size {
						f.t.Errorf("%d of %d shards moved to instance %d", moved, shards, size)
					}
					f.wantEqualCounts(size)
				}
				for size := 6; size >= 1; size-- {
					had := len(f.shardsOf(f.ownerOf(0)))
					f.Drain(f.ownerOf(0), fsm.Healthy)
					if moved := f.run(time.Minute); moved != had {
						f.t.Errorf("%d shards moved from an instance that had %d", moved, had)
					}
					f.wantEqualCounts(size)
				}
			})
		}
	}
}

func TestNobodyIsRelievedJustAfterAMove(t *testing.T) {
	withLoadedFleet(t, 32, 2, func(f *loadedFleet) {
		f.heatTwoShards()
		f.run(225 * time.Second)
		f.Must(fsm.PinShard{Keyspace: "orders", Shard: f.shardsOf("i02")[0], Instance: "i01"})
		f.run(5 * time.Second)

		f.wantNoMoves("while the rates may be distorted", 25*time.Second)
		if moved := f.run(30 * time.Second); moved != 1 {
			f.t.Errorf("%d shards moved afterwards", moved)
		}
	})
}
