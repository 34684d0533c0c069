package sharding_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/sharding/ownership/shardload"
)

// send has a proxy's counter count 24 requests a second from now on. 40% are for the shard that hot returns for the time
// since the start, and the others for any.
func (f *loadedFleet) send(rng *rand.Rand, hot func(time.Duration) int) {
	k, began := f.keyspace(), time.Now()
	counter := shardload.NewCounter(k, 0)
	var at time.Duration

	f.mu.Lock()
	defer f.mu.Unlock()
	f.counted = func() shardload.Load {
		for ; at < time.Since(began); at += time.Second / 24 {
			shard := rng.IntN(k.Shards)
			if rng.Float64() < 0.4 {
				shard = hot(at)
			}
			counter.Add(shard, at)
		}
		return shardload.Sum(k, map[string]shardload.Report{"n1": counter.Report(shardload.Window, at)})
	}
}

// mostMovesInFiveMinutes lets some minutes pass.
func (f *loadedFleet) mostMovesInFiveMinutes(minutes int) (most int) {
	var last [5]int
	for n := range minutes {
		last[n%5] = f.run(time.Minute)
		most = max(most, last[0]+last[1]+last[2]+last[3]+last[4])
	}
	return most
}

func TestAChangingHotKeyMovesFewShards(t *testing.T) {
	tier.Require(t, tier.CI)
	const shards, minutes = 256, 60
	for seed := range tier.Seeds(8, 8, 400) {
		rng := rand.New(rand.NewPCG(uint64(seed), 107))
		size := 2 + seed%4
		t.Run(fmt.Sprintf("seed=%d,size=%d", seed, size), func(t *testing.T) {
			withLoadedFleet(t, shards, size, func(f *loadedFleet) {
				hot := make([]int, minutes+2)
				for n := range hot {
					hot[n] = rng.IntN(shards)
				}
				offset := time.Duration(rng.Int64N(int64(time.Minute)))
				f.send(rng, func(at time.Duration) int { return hot[(at+offset)/time.Minute] })

				most := f.mostMovesInFiveMinutes(minutes)
				t.Logf("at most %d shards moved in five minutes", most)
				if most > shards/10 {
					t.Error("that is over a tenth")
				}
			})
		})
	}
}

func TestShortLoadsOfOneOwnerMoveNothing(t *testing.T) {
	for name, hot := range map[string][]int{"successive keys": {0, 1, 2, 3, 4, 5}, "a key that returns": {0, 1, 0, 2, 3, 4}} {
		t.Run(name, func(t *testing.T) {
			withLoadedFleet(t, 256, 3, func(f *loadedFleet) {
				own := f.shardsOf("i01")
				f.send(rand.New(rand.NewPCG(1, 107)), func(at time.Duration) int { return own[hot[int(at/time.Minute)%len(hot)]] })
				f.wantNoMoves("for "+name, 20*time.Minute)
			})
		})
	}
}

func TestALastingHotKeyIsRelieved(t *testing.T) {
	withLoadedFleet(t, 256, 3, func(f *loadedFleet) {
		hot := f.shardsOf("i01")[0]
		f.send(rand.New(rand.NewPCG(1, 107)), func(time.Duration) int { return hot })

		f.run(untilRelief)
		if got := f.shardsOf("i01"); len(got) > 20 || !slices.Contains(got, hot) {
			t.Errorf("the owner of shard %d has %v", hot, got)
		}
		f.wantNoMoves("afterwards", 20*time.Minute)
	})
}

func TestAHotKeysPauseMovesNothingBack(t *testing.T) {
	withLoadedFleet(t, 64, 3, func(f *loadedFleet) {
		f.heatUp()
		hot := f.load.Rates

		f.setRates(evenRates(64, 1))
		f.wantNoMoves("in the pause", 210*time.Second)
		f.setRates(hot)
		f.wantNoMoves("after it", untilRelief)
	})
}

func TestAProxyThatIsSometimesSilentOnlyDelaysTheRelief(t *testing.T) {
	withLoadedFleet(t, 32, 2, func(f *loadedFleet) {
		f.heatTwoShards()
		moved := 0
		for range 6 {
			f.report(func(l *shardload.Load) { l.Silent = []string{"n2"} })
			moved += f.run(20 * time.Second)
			f.report(func(l *shardload.Load) { l.Silent = nil })
			moved += f.run(50 * time.Second)
		}
		if moved != 1 {
			t.Errorf("%d shards moved", moved)
		}
	})
}
